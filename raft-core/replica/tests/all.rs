//! All integration tests of this crate are one program: it is linked once, and its tests wait side
//! by side.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "only the library must be pure"
)]

mod layers;
mod replica;

//! The integration tests of this crate form one binary, so that it is linked once and the tests can
//! wait concurrently.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "only the library must be pure"
)]

mod kv;
#[cfg(unix)]
mod released;
#[cfg(all(feature = "server", unix))]
mod server;

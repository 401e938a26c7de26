//! All integration tests of this crate are one program: it is linked once, and its tests wait side by side.

#[cfg(feature = "kv")]
mod kv;
mod replica;

//! The integration tests of this crate form one binary, so that it is linked once and the tests can
//! wait concurrently. See also `slow.rs`.

mod common;
mod examples;
mod key;
mod node;
mod readme;
#[cfg(unix)]
mod released;
mod state_file;
mod windows;

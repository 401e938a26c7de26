//! The integration tests of this crate form one binary, so that it is linked once and the tests can wait concurrently. See also `slow.rs`.

mod common;
#[cfg(feature = "cli")]
mod demo;
mod examples;
mod exec;
mod key;
mod linux_only;
#[cfg(feature = "cli")]
mod messages;
mod node;
#[cfg(feature = "cli")]
mod operator;
mod readme;
#[cfg(feature = "cli")]
mod released;
mod state_file;
mod threats;
mod troubleshooting;
mod tutorial;
mod windows;

//! All integration tests of this crate are one program: it is linked once, and its tests wait side by side.

mod common;
#[cfg(feature = "cli")]
mod demo;
mod examples;
mod exec;
mod frame;
mod key;
mod node;
#[cfg(feature = "cli")]
mod operator;
mod readme;
#[cfg(feature = "cli")]
mod released;
mod store;
mod threats;
mod troubleshooting;
mod tutorial;

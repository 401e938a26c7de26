//! The integration tests of the binary form one program, so that it is linked once and the tests
//! can wait concurrently.

mod common;
mod demo;
mod exec;
mod linux_only;
mod messages;
mod node;
mod operator;
mod readme;
mod released;
mod threats;
mod troubleshooting;
mod tutorial;

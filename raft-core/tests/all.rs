//! All integration tests of this crate form one binary, so that it is linked only once and all
//! tests run in parallel.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "only the library must be pure"
)]

mod allocations;
mod common;
mod contract;
mod examples;
mod links;
mod log;
mod node;
mod readme;
mod rules;
mod udp;

use testkit::seeded;

//! The fixtures of [`testkit`], and clusters inside the test process.

#[allow(unused_imports, reason = "each test binary uses a part of it")]
pub(crate) use test_nodes::cluster::{self, ELECTION_TIMEOUT, LEASE_SECONDS, options};
pub(crate) use testkit::*;

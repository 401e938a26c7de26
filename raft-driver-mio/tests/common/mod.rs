//! Adds the driver to [`testkit`]. These helpers run nodes as processes ([`hosts`]) or inside the test process ([`cluster`]).
#![allow(dead_code, reason = "each set of features uses a part of it")]

#[cfg(feature = "cli")]
pub(crate) mod hosts;

#[allow(unused_imports, reason = "each set of features uses a part of it")]
pub(crate) use test_nodes::cluster::{self, ELECTION_TIMEOUT, LEASE_SECONDS, options};
pub(crate) use testkit::*;

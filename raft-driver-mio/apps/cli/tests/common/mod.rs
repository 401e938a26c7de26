//! Adds the binary to [`testkit`]. These helpers run nodes as processes ([`hosts`]) or inside the
//! test process ([`cluster`]).
#![allow(dead_code, reason = "only the tests for Linux use all of it")]

pub(crate) mod hosts;

pub(crate) use test_nodes::cluster::{self, ELECTION_TIMEOUT, LEASE_SECONDS};
pub(crate) use testkit::*;

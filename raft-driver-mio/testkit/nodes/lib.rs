//! Runs nodes of the mio driver inside a test's process, for the tests of the driver and of its
//! applications.
#![allow(missing_docs, reason = "only our own tests use it")]

pub mod cluster;
pub mod impostor;
pub mod linearizable;
pub mod replay;
pub mod visits;

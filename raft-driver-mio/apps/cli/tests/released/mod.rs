//! The binary opens the data directories and backups of earlier releases.

mod directories;
mod marks;

pub(crate) use testkit::released::*;

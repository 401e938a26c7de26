//! All tests form one binary, which saves build time.

mod cluster;
mod kills;
mod sql;

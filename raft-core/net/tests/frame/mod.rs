//! Datagrams through the public interface: their bytes, their freshness, and the reasons to drop
//! them.

mod drops;
mod format;
mod freshness;
pub(crate) mod nodes;
mod reports;

//! Datagrams through the public interface: their bytes, their freshness, and the reasons to drop them.

mod format;
mod freshness;
pub(crate) mod nodes;
mod questions;
mod refusals;

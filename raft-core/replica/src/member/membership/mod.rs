//! The members of the cluster, their addresses and their incarnations.

pub(super) mod changes;
pub(super) mod directory;
pub(super) mod healer;
pub(super) mod incarnations;
pub(super) mod record;

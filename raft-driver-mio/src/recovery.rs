//! Recovers a cluster from what a disaster has left. If that is a backup, use
//! [`restore`](crate::restore).
//!
//! | to | use |
//! |---|---|
//! | continue from one member after losing a majority | [`recover()`] |
//! | practise that on a copy | [`rehearse_recovery`] |
//! | write a backup from a database whose data directories are lost | [`salvage`] |
//! | debug a command that stops every member, or continue from before it | [`History`] |

pub use raft_replica::member::{HistoryEntry, ReplayError, ReplayWarning, Survivor};

pub use crate::replicate::{History, Replay, recover, rehearse_recovery, salvage};

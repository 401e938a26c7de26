//! What a leader tells its followers about the voters, so that every member can give a true
//! [verdict](crate::member::verdict).
//!
//! It travels in the [trailer](super::trailer) of each heartbeat. The format is postcard, so the
//! order of variants and fields is fixed.

use serde::{Deserialize, Serialize};

/// How many voters an assessment names. It counts all of them, so the limit only shortens the
/// explanation.
pub(crate) const MAX_IMPAIRMENTS: usize = 4;

/// Why a leader does not count on a voter. Not a stable interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Impairment {
    /// It does not respond to heartbeats, or too late to keep a leader in office.
    Unresponsive,
    /// It has not applied what was committed a moment ago.
    Behind,
    /// It does not hear another voter on which the leader counts, or only too late.
    MissesVoters,
    /// Its disk has no free space for more entries.
    DiskFull,
    /// It can append to its log, but cannot replace a file, so it would fail at the next election.
    CannotVote,
    /// It is stopping, or accepts no entries for another reason, including any that only a later
    /// release reports.
    #[serde(other)]
    Other,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Assessment {
    /// By how many the voters without a doubt exceed a majority.
    pub(crate) spare: u8,
    /// The first of the other voters, by their slots in the membership.
    pub(crate) impairments: [Option<(u8, Impairment)>; MAX_IMPAIRMENTS],
}

//! The reasons why entries are not committed, in an operator's words.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The likely reason why a cluster commits nothing, or why a member takes no entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// No leader has been known for a while.
    NoLeader,
    /// Heartbeats arrive, but entries and requests do not.
    NoStream,
    /// Short datagrams arrive, but long ones do not.
    SmallMtu,
    /// A disk has no room for more entries.
    DiskFull,
    /// A member lacks entries that it had confirmed.
    EntriesLost,
    /// Entries wait for another reason, also one that only a later release knows.
    #[serde(other)]
    Stalled,
}

impl Cause {
    /// The operator's next step.
    pub fn remedy(self) -> &'static str {
        match self {
            Cause::NoLeader => {
                "see that most voters run and reach each other, and that not all are paused; if most have lost their disks, see raft recover"
            }
            Cause::NoStream => {
                "let all UDP pass both ways between the members, also QUIC and packets of 1280 bytes"
            }
            Cause::SmallMtu => "raise the MTU between the members to at least 1280",
            Cause::DiskFull => "free the disk, or delete data",
            Cause::EntriesLost => "start the voters that are down, and replace that member",
            Cause::Stalled => {
                "look for a slow disk or network, or a member that still receives a snapshot"
            }
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Cause::NoLeader => "no leader is known",
            Cause::NoStream => "heartbeats arrive, but no stream",
            Cause::SmallMtu => "the MTU is too small for streams",
            Cause::DiskFull => "a disk is full",
            Cause::EntriesLost => "a member has lost entries",
            Cause::Stalled => "entries wait, and are not written",
        })
    }
}

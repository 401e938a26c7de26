//! The reasons why entries are not committed, in an operator's words.

use std::fmt;

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use super::condition::describe_waiting_copy;

/// The likely reason why a cluster commits nothing, or why a member accepts no entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cause {
    /// No leader has been known for a while.
    NoLeader,
    /// Heartbeats arrive, but the streams that carry entries and requests do not work.
    NoStream,
    /// Short datagrams arrive, but long ones do not.
    SmallMtu,
    /// A disk has no free space for more entries.
    DiskFull,
    /// A member has lost entries that it had acknowledged.
    EntriesLost,
    /// A stream breaks whenever a request or an entry is sent, as it does if the transport cannot
    /// carry a packet of that size.
    StreamBreaks = 6,
    /// No leader is known, and too many voters have empty or refused disks to elect one.
    MajorityLost = 7,
    /// A follower does not catch up, because the leader has no space for the entries that are
    /// written meanwhile.
    LeaderDiskTooSmall = 8,
    /// Entries are not committed for another reason, including any that only a later release
    /// reports.
    #[serde(other)]
    Stalled = 5,
}

impl Cause {
    /// The [remedy](Cause::remedy) on a node that may already use TCP.
    pub fn remedy_for(self, has_tcp: bool) -> &'static str {
        match self {
            Cause::NoStream if has_tcp => {
                "check that all members listen for TCP, and that their proxies accept several connections from each peer; raise the \
                 election timeout if the round trip exceeds it"
            }
            _ => self.remedy(),
        }
    }

    /// The same in a cluster that may have a waiting copy. Its data is intact, so the usual advice
    /// for a cluster without a leader, a recovery, would risk writes for nothing.
    pub(crate) fn remedy_beside(self, waiting_copy: Option<NodeId>, has_tcp: bool) -> String {
        match (self, waiting_copy) {
            (Cause::NoLeader, Some(id)) => describe_waiting_copy(id),
            _ => self.remedy_for(has_tcp).to_owned(),
        }
    }

    /// The operator's next step.
    pub fn remedy(self) -> &'static str {
        match self {
            Cause::NoLeader => {
                "check that a majority of the voters are running and can reach each other, and that not all are paused; if a \
                 majority have lost their disks, see raft_driver_mio::recover"
            }
            Cause::NoStream => {
                "allow all UDP in both directions between the members, including QUIC and packets of 1280 bytes, or set Settings::tcp \
                 on all nodes; raise the election timeout if the round trip exceeds it"
            }
            Cause::SmallMtu => "raise the MTU between the members to at least 1280",
            Cause::DiskFull => {
                "free disk space or inodes, or raise the quota; deleting data in small parts also \
                 helps, unless the majority needs a full node that has fallen behind"
            }
            Cause::EntriesLost => "start the voters that are down, and replace that member",
            Cause::StreamBreaks => {
                "check the network; a custom transport must carry packets of `Limits::largest_packet` bytes"
            }
            Cause::MajorityLost => {
                "unless their disks can be brought back, stop all nodes, and run raft_driver_mio::recover on the one with the newest data"
            }
            Cause::LeaderDiskTooSmall => {
                "enlarge the disks, or pause writes until that member has caught up"
            }
            Cause::Stalled => {
                "look for a slow disk or network, or a member that is still receiving a snapshot"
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
            Cause::MajorityLost => "too many voters have empty or refused disks",
            Cause::LeaderDiskTooSmall => {
                "the leader's disk is too small for it to catch up under this load"
            }
            Cause::EntriesLost => "a member has lost entries",
            Cause::StreamBreaks => "a stream breaks whenever it carries commands",
            Cause::Stalled => "entries wait, and are not written",
        })
    }
}

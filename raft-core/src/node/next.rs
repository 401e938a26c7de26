//! What a node tells its driver, and the limits that the driver gives it.

use core::fmt;
use core::time::Duration;

use super::{Data, MAX_ADDRESS, Packet, Record, SnapshotPoint};
use crate::action::Leadership;
use crate::membership::ChangeRefusal;
use crate::report::Report;
use crate::types::{LogIndex, NodeId};
use crate::words::in_words;

/// What the driver of a [`Node`](crate::Node) must do next. `T` is a ticket. Only a
/// [`Report`](Next::Report) may be ignored.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[must_use = "execute everything that `next` returns, in order"]
pub enum Next<T> {
    /// Store this record after the earlier ones. It need not be durable yet.
    Write(Record),
    /// Replace all stored records with this one, atomically: a crash must leave either the old
    /// records or the new one.
    Rewrite(Record),
    /// Make all records so far durable, then call [`synced`](crate::Node::synced). The loop may
    /// continue meanwhile.
    Sync,
    /// Send a packet. The network may lose, duplicate, reorder and delay it.
    Send {
        /// The receiver, whose address is [`Node::address`](crate::Node::address).
        to: NodeId,
        /// The packet.
        packet: Packet,
    },
    /// Apply a committed command to the state. After a restart, the commands since the last
    /// snapshot are applied again, unless they are [already applied](crate::Node::already_applied).
    Apply {
        /// The index of its entry, which is the same on all nodes.
        index: LogIndex,
        /// The bytes that were proposed.
        command: Data,
        /// The ticket, if this node proposed the command and has not returned the ticket yet.
        ticket: Option<T>,
    },
    /// Replace the state with this one. It comes when a member starts, joins, or catches up by a
    /// snapshot.
    Load(Data),
    /// Capture the state before you apply or load anything else. Pass it to
    /// [`snapshot`](crate::Node::snapshot), now or later.
    Snapshot(SnapshotPoint),
    /// Answer this read from the current state, or report that this membership change is committed.
    Ready(T),
    /// A proposal, read or membership change has failed.
    Failed(T, Failure),
    /// An event to log or count.
    Report(NodeReport),
    /// Wait for input for at most this long. Pass any input to the node, and call
    /// [`next`](crate::Node::next) again.
    Wait(Duration),
}

/// Why a request failed. A proposal can have an effect only after [`Unknown`](Failure::Unknown).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Failure {
    /// This node is not the leader. Retry on the leader, if one is known, or else later.
    NotLeader(Option<NodeId>),
    /// The node has too many requests, is waiting for its disk, is transferring leadership, or
    /// could not confirm a read in time. Retry later.
    Unavailable,
    /// The command is longer than [`Limits::packet_bytes`], or the address is longer than
    /// [`MAX_ADDRESS`].
    TooLarge,
    /// The membership change was refused.
    Refused(ChangeRefusal),
    /// Another entry was committed in its place, so it is safe to retry.
    Lost,
    /// The request may have been committed, or may be committed later. If you retry it, it can take
    /// effect twice.
    Unknown,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::NotLeader(Some(leader)) => {
                write!(f, "this node does not lead: ask node {leader}")
            }
            Failure::NotLeader(None) => f.write_str("this node knows no leader: try again"),
            Failure::Unavailable => {
                f.write_str("this node cannot serve the request now: try again")
            }
            Failure::TooLarge => {
                write!(
                    f,
                    "the command exceeds packet_bytes, or the address exceeds {MAX_ADDRESS} bytes"
                )
            }
            Failure::Refused(reason) => reason.fmt(f),
            Failure::Lost => f.write_str("a new leader has discarded the request: try again"),
            Failure::Unknown => {
                f.write_str("the outcome is unknown: the request may or may not take effect")
            }
        }
    }
}

impl core::error::Error for Failure {}

/// An event of a [`Node`](crate::Node), for logs and metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NodeReport {
    /// The leadership or the [lease](crate::Node::lease) has changed. A leader reports this with
    /// every round of heartbeats.
    Leadership(Leadership),
    /// A report of the algorithm, such as a new role or a message that it has dropped.
    Raft(Report),
    /// A packet was dropped before it reached the algorithm.
    Dropped {
        /// The sender.
        from: NodeId,
        /// The reason.
        reason: PacketRefusal,
    },
    /// A state that was passed to [`snapshot`](crate::Node::snapshot) is obsolete. The node has
    /// received a newer one since it asked, or has been restarted, or the [`SnapshotPoint`] was
    /// used before.
    SnapshotDiscarded,
    /// [`Node::members`](crate::Node::members) or an address has changed. This comes in the order
    /// of the log, among the commands: for each committed change, and for the snapshot with which
    /// the node starts or catches up. So a restart repeats the changes since that snapshot.
    Membership {
        /// The entry of the change, or the last entry of the snapshot.
        index: LogIndex,
    },
}

in_words! {
    /// Why a node dropped a packet.
    #[non_exhaustive]
    PacketRefusal {
        OtherCluster => "its sender belongs to another cluster, which was bootstrapped at another time, by another release, or with other voters or another state",
        Stale => "it is late or repeated",
        Impossible => "no correct node would have sent it",
        NotLeader => "it asks for a read index, and this node does not lead",
        Busy => "this node is waiting for its disk, or has too many packets or reads",
    }
}

/// The limits of a [`Node`](crate::Node). The members need not agree on them, but a command that
/// one has accepted travels whole.
///
/// Two further limits follow from these. A follower has at most three packets' worth of entries or
/// chunks in flight, or an eighth of `snapshot_bytes` if that is more. A leader refuses commands
/// while those that it has not applied take `snapshot_bytes`, or three packets if that is more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Limits {
    /// The most bytes of commands or of a state in one packet, and so the length of the longest
    /// command. The encoding adds at most 400 bytes, and another 300 per member to the first packet
    /// of a snapshot. At most 1 GiB. Default: 1 MiB.
    pub packet_bytes: usize,
    /// A snapshot replaces the stored entries once they take this much memory, or as much as the
    /// previous state if that was larger. About twice that amount stays in memory for followers
    /// that lag, and up to ten times while one receives a snapshot, unless you call
    /// [`trim_log`](crate::Node::trim_log). Default: 16 MiB.
    pub snapshot_bytes: usize,
    /// How long a request may wait for a leader, a majority or a new member before it fails.
    /// Default: 10 s.
    pub request_timeout: Duration,
    /// Whether a leader with a valid [`Lease`](crate::Lease) confirms reads alone. This saves a
    /// round trip, but a wrong clock can then cause a stale read. Default: `false`.
    pub lease_reads: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            packet_bytes: 1 << 20,
            snapshot_bytes: 16 << 20,
            request_timeout: Duration::from_secs(10),
            lease_reads: false,
        }
    }
}

impl Limits {
    /// The length of an entry must fit into its prefix.
    pub(super) const MAX_PACKET_BYTES: usize = 1 << 30;
    /// A longer timeout could overflow the clock.
    const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3_600);

    /// With fewer packets in flight, a link would idle while each one is synced. More would
    /// overflow a short send queue.
    const PACKETS_IN_FLIGHT: usize = 3;
    /// Small packets need a longer window to fill a link with a long round trip.
    const SNAPSHOT_BYTES_PER_WINDOW: usize = 8;

    /// The most bytes of entries or chunks that are on their way to one follower.
    pub(super) fn in_flight_bytes(&self) -> usize {
        let packets = self.packet_bytes.saturating_mul(Self::PACKETS_IN_FLIGHT);
        packets.max(self.snapshot_bytes / Self::SNAPSHOT_BYTES_PER_WINDOW)
    }

    /// The bytes of commands that a leader holds before it has applied them.
    #[inline]
    pub(super) fn backlog_bytes(&self) -> usize {
        self.in_flight_bytes().max(self.snapshot_bytes)
    }

    pub(super) fn clamped(self) -> Self {
        Limits {
            packet_bytes: self.packet_bytes.clamp(1, Self::MAX_PACKET_BYTES),
            snapshot_bytes: self.snapshot_bytes.max(1),
            request_timeout: self.request_timeout.min(Self::MAX_TIMEOUT),
            lease_reads: self.lease_reads,
        }
    }
}

//! The input of the state machine: messages, expired timers and requests from the driver.

use alloc::boxed::Box;
use core::time::Duration;

use crate::membership::{Change, Membership};
use crate::message::Message;
use crate::types::{LogIndex, LogPosition, NodeId, Term};

/// An input for [`Raft::step`](crate::Raft::step), which accepts events in any order, from any
/// sender and with any field values.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Event {
    /// A message arrived. The driver must have authenticated `from`. It keeps the content of any
    /// entries until it executes the [`Append`](crate::log::LogAction::Append) of this step.
    Receive {
        /// The node that sent the message.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A timer set by [`TimerAction::Set`](crate::TimerAction::Set) expired. A late or duplicated
    /// event is safe, but an early one can break a lease. The event is ignored unless its number is
    /// that of the timer's latest deadline.
    TimerFired {
        /// The timer.
        timer: Timer,
        /// The number that the timer was set with.
        number: u64,
    },
    /// Transfer leadership to another voter (thesis section 3.10). A node that is not the leader,
    /// or has no suitable target, reports a refusal and changes nothing. Call
    /// [`Raft::transfer_target`](crate::Raft::transfer_target) to check in advance.
    ///
    /// The first action of the step gives up the lease, and `TimeoutNow` may be sent only in a
    /// later step. So a process that wants to exit must keep running its loop until no action is
    /// pending and the node has stepped down.
    ///
    /// With a log, the leader first brings the target up to date, for at most one election timeout.
    /// Meanwhile it keeps its lease and rejects proposals. If the target does not catch up in time,
    /// the leader reports a refusal and stays in office. An application that has stopped its work
    /// for the transfer must not resume it before that report.
    TransferLeadership {
        /// The successor. `None` selects the voter that responded last or, with a log, the most
        /// up-to-date one.
        to: Option<NodeId>,
        /// Whether all work that this node or an earlier leader started as leader has stopped. If
        /// not, the leader waits for T - L (the election timeout minus the lease length) before it
        /// sends `TimeoutNow`, to give the work time to stop.
        stopped: bool,
    },
    /// Append new entries to the log and replicate them. Section 5.3: "The leader appends the
    /// command to its log as a new entry, then issues AppendEntries RPCs in parallel". A refusal is
    /// reported and changes nothing.
    Propose {
        /// The number of entries.
        count: u32,
    },
    /// Change the membership (thesis chapter 4). A refusal is reported and changes nothing. Call
    /// [`Raft::check_change`](crate::Raft::check_change) to check in advance.
    ChangeMembers {
        /// The change.
        change: Change,
        /// If set, the change is refused unless this is still the position of the latest membership
        /// change ([`Membership::entry`]). This keeps two operators from interleaving their changes
        /// by accident.
        since: Option<LogPosition>,
    },
    /// The driver is about to delete the entries up to and including a committed one, because a
    /// snapshot covers them.
    Compacted {
        /// The last entry to delete.
        through: LogIndex,
    },
    /// The driver has received a complete snapshot, as requested by
    /// [`LogAction::FetchSnapshot`](crate::log::LogAction::FetchSnapshot). The snapshot must be
    /// durable by the end of the [`InstallSnapshot`](crate::log::LogAction::InstallSnapshot) that
    /// this event may cause.
    SnapshotReceived {
        /// The last entry in the snapshot.
        position: LogPosition,
        /// The members as of this entry ([`State::members_at`](crate::state::State::members_at)).
        members: Box<Membership>,
    },
    /// The last entry of an external log changed. An application that does its own replication
    /// reports this, so that only a voter with an up-to-date log can win an election (section
    /// 5.4.1). The entry must be durable. A node that replicates a [`Log`](crate::log::Log) ignores
    /// this event.
    LogTailMoved(LogPosition),
    /// Keep voting, but do not campaign until [`Event::Resume`] or a restart. Use it for
    /// maintenance. A leader stays in office, so transfer its leadership first. With a log, a
    /// paused node may still have to [stand in](crate::state::State::stands_in) when no other voter
    /// can be elected.
    Pause,
    /// Undo [`Event::Pause`].
    Resume,
    /// Raise the term, unless it is already that high. Use it when a cluster replaces an earlier
    /// one whose terms served as fencing tokens.
    ///
    /// The node behaves as if a message had carried the term, so leases do not overlap: a leader
    /// steps down and refuses votes for one election timeout, and a follower keeps refusing them
    /// for the rest of its own. Give this to every member, because a majority that has not seen the
    /// term can still elect a leader in a lower one.
    RaiseTerm {
        /// The lowest acceptable term. Values above `u64::MAX / 4` are clamped to that limit.
        at_least: Term,
    },
    /// An entry is committed, for example because another member has a snapshot that includes it. A
    /// node whose log does not have that entry ignores this.
    LearnCommit {
        /// The entry.
        position: LogPosition,
        /// The entry was committed in this term or an earlier one, and the node raises its term to
        /// it. If that is unknown, only a leader commits the entry, and only if it is from an
        /// earlier term than its own.
        term: Option<Term>,
    },
    /// There is a hint that a peer has failed, such as a closed connection. If that peer is the
    /// leader, this follower stops waiting for it, and an election begins once a majority has.
    ///
    /// The hint may be false, so it must not shorten a lease. It is ignored unless
    /// [`Options::lease`](crate::Options::lease) is zero, and also if the node may have
    /// acknowledged a lease in this term, even before a restart. A false hint costs at most an
    /// election. [`Node::suspect`](crate::Node::suspect) also limits how often that happens.
    Suspect {
        /// The peer.
        peer: NodeId,
    },
    /// Send a follower the commit index now, instead of with the next entries or heartbeats. Only a
    /// leader does so, and only if it has sent that follower its whole log.
    NotifyCommit {
        /// The follower.
        follower: NodeId,
    },
    /// Forget what a follower has acknowledged, so that the leader probes its log as it does at the
    /// start of a term. Use it after [`Report::EntriesLost`](crate::Report::EntriesLost), to send
    /// those entries again. A node that is not the leader ignores this.
    ForgetProgress {
        /// The follower.
        follower: NodeId,
    },
    /// Extend the leader's waits for a follower's disk, until the next such event or a restart. The
    /// leader then steps down later when its entries are not acknowledged, and gives a learner more
    /// time to catch up. Safety does not depend on this.
    ExpectSyncTime {
        /// The extension, which is rounded down to heartbeat intervals. It is zero at first.
        time: Duration,
    },
}

impl Event {
    /// Whether the event needs the content of entries to accompany it.
    #[inline]
    pub(crate) fn has_entries(&self) -> bool {
        if let Event::Receive { message, .. } = self {
            return matches!(message, Message::AppendEntries(request) if request.entries.count > 0);
        }
        matches!(self, Event::Propose { count } if *count > 0)
    }
}

/// The three timers of a node. Their purpose depends on the role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Timer {
    /// For a follower, the current [part](crate::state::Part) of its election timeout. For a
    /// candidate or pre-candidate, the election timeout. For a leader, check-quorum or the deadline
    /// of a leadership transfer.
    Election,
    /// The leader's next round of heartbeats.
    Heartbeat,
    /// The next retry of `RequestVote`, `RequestPreVote` or `TimeoutNow`. For a follower, the next
    /// probe of a leader that has been silent for T/2.
    Repeat,
}

impl Timer {
    /// All timers, in the order of [`Timer::index`].
    pub const ALL: [Timer; 3] = [Timer::Election, Timer::Heartbeat, Timer::Repeat];

    /// The position of this timer in [`Timer::ALL`], for use as an array index.
    pub const fn index(self) -> usize {
        self as usize
    }
}

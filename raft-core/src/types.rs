//! The types of the paper's Figure 2: ids, terms, log positions, durable state.

use core::fmt;
use core::time::Duration;

/// The maximum number of members, chosen so that a set of them fits into 64 bits.
pub(crate) const MAX_MEMBERS: usize = 64;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
        #[cfg_attr(feature = "serde", serde(transparent))]
        pub struct $name(
            /// The number itself.
            pub u64,
        );

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// The id of a node, which can be any number. A node that has lost its durable state must
    /// rejoin with a new id (see [`HardState`]). There is no default value, because two nodes could
    /// end up sharing it.
    NodeId
}

number! {
    /// A Raft term (paper section 5.1): a logical clock that numbers elections. In term 0 there are
    /// no votes and no leaders. A node in [`Term::MAX`] cannot campaign, so a term never overflows.
    #[derive(Default)]
    Term
}

impl Term {
    /// The last term. No election can follow it.
    pub const MAX: Term = Term(u64::MAX);

    /// The term after this one, or `None` after [`Term::MAX`].
    #[must_use]
    pub const fn next(self) -> Option<Term> {
        match self.0.checked_add(1) {
            Some(next) => Some(Term(next)),
            None => None,
        }
    }
}

number! {
    /// The index of a log entry. The first entry has index 1, and 0 denotes the position before it.
    #[derive(Default)]
    LogIndex
}

impl LogIndex {
    /// The index after this one. Saturates.
    #[must_use]
    pub(crate) const fn next(self) -> LogIndex {
        LogIndex(self.0.saturating_add(1))
    }

    /// The index before this one. Saturates.
    #[must_use]
    pub(crate) const fn previous(self) -> LogIndex {
        LogIndex(self.0.saturating_sub(1))
    }
}

number! {
    /// The sequence number of a round, which is one broadcast of heartbeats. Each leader counts
    /// from 1 in its term. A follower that has seen no round in its term is at 0.
    #[derive(Default)]
    Round
}

/// The position of a log entry, usually of the last one.
///
/// Its order *is* the rule of section 5.4.1: "If the logs have last entries with
/// different terms, then the log with the later term is more up-to-date. If the
/// logs end with the same term, then whichever log is longer is more up-to-date."
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct LogPosition {
    /// The term of the entry. It is the first field because the order depends on it.
    pub term: Term,
    /// The entry's index.
    pub index: LogIndex,
}

/// The state that a node must make durable before it acts on it: Figure 2's "Persistent state on
/// all servers" without the log, plus the time for which the node must refuse votes after a
/// restart.
///
/// There is no default. A node reads it from its disk, and only a first boot starts with
/// [`HardState::first_boot`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct HardState {
    /// "Latest term server has seen (initialized to 0 on first boot, increases monotonically)."
    pub current_term: Term,
    /// "CandidateId that received vote in current term (or null if none)."
    pub voted_for: Option<NodeId>,
    /// The longest election timeout that a leader's lease may currently depend on. By acknowledging
    /// a heartbeat, a node promises not to vote for this long. After a restart it refuses votes for
    /// this time or for its configured election timeout, whichever is longer. Zero if the node has
    /// never run, or runs plain Raft.
    pub election_timeout: Duration,
}

impl HardState {
    /// The state of a node that has never run: term 0 (Figure 2's "initialized to 0 on first
    /// boot"), no vote and no stored timeout.
    ///
    /// Use it only for a first boot that an operator has requested. A voter that restarts with this
    /// state has forgotten its vote and could vote twice in a term, which could elect two leaders.
    /// A node that has lost its disk must rejoin with a new [`NodeId`].
    #[must_use]
    pub const fn first_boot() -> Self {
        HardState {
            current_term: Term(0),
            voted_for: None,
            election_timeout: Duration::ZERO,
        }
    }
}

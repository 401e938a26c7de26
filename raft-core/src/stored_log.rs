//! The description of a stored log from which a node is restored, and the checks that reject
//! inconsistent storage.

use core::fmt;
use core::time::Duration;

use crate::config::{Config, Protocol};
use crate::log::{Entries, Log};
use crate::log_error::LogError;
use crate::membership::{Change, Membership};
use crate::types::{HardState, LogPosition, NodeId, Term};

/// The metadata of the log on a driver's disk, for restoring a node. Create it at the position
/// where the log starts, then append each stored entry in order.
///
/// ```
/// use raft_core::log::{Entries, StoredLog};
/// use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};
///
/// let mut log = StoredLog::new(Membership::new(&[1, 2, 3].map(NodeId))?);
/// log.append(Entries { term: Term(1), count: 2 }, None)?;
/// log.append(Entries { term: Term(4), count: 1 }, None)?;
/// assert_eq!(log.last(), LogPosition { term: Term(4), index: LogIndex(3) });
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredLog {
    pub(crate) log: Log,
    pub(crate) members: Membership,
    pub(crate) snapshot: Option<(LogPosition, Membership)>,
    pub(crate) commit: LogPosition,
}

impl StoredLog {
    /// The empty log of an initial member. All initial members must be given the same list.
    pub fn new(members: Membership) -> Self {
        Self::behind(LogPosition::default(), members)
    }

    /// The empty log of a node that joins a cluster. It learns the members from its first snapshot.
    pub fn joining() -> Self {
        StoredLog {
            log: Log::behind(LogPosition::default(), false),
            members: Membership::unknown(),
            snapshot: None,
            commit: LogPosition::default(),
        }
    }

    /// A log that starts after the compacted entry at `position`, with the membership as of that
    /// entry ([`State::members_at`](crate::state::State::members_at)).
    pub fn behind(position: LogPosition, members: Membership) -> Self {
        StoredLog {
            log: Log::behind(position, true),
            members,
            snapshot: None,
            commit: LogPosition::default(),
        }
    }

    /// Appends stored entries. A membership change must be appended as a single entry.
    ///
    /// # Errors
    ///
    /// [`LogError`] if these entries cannot follow the earlier ones in a valid log.
    pub fn append(&mut self, entries: Entries, change: Option<Change>) -> Result<(), LogError> {
        self.log.append(entries, change, &mut self.members)
    }

    /// Adds the newest complete snapshot, which the driver has loaded into its state machine.
    /// `position` is its last entry, and `members` is the membership as of that entry. The log may
    /// end before the snapshot does.
    ///
    /// # Errors
    ///
    /// [`LogError::Gap`] if entries are missing between the snapshot and the start of the log.
    pub fn with_snapshot(
        mut self,
        position: LogPosition,
        members: Membership,
    ) -> Result<Self, LogError> {
        let base = self.log.base();
        if position.index < base.index {
            let snapshot = position;
            return Err(LogError::Gap { snapshot, base });
        }
        self.snapshot = Some((position, members));
        Ok(self)
    }

    /// Adds the position of a [`Commit`](crate::log::LogAction::Commit) that was executed before
    /// the restart. If the log holds this entry, the node emits that commit again immediately.
    /// Without this hint, a restarted follower of a new leader can apply nothing until it has that
    /// leader's whole log.
    #[must_use]
    pub fn with_commit(mut self, position: LogPosition) -> Self {
        self.commit = position;
        self
    }

    /// The last entry, or the last compacted one if the log is empty.
    pub fn last(&self) -> LogPosition {
        self.log.last()
    }
}

/// Checks that the stored state is valid for this configuration.
pub(crate) fn check_hard_state(
    config: &Config,
    hard_state: &HardState,
) -> Result<(), RestoreError> {
    if let (Term(0), Some(voted_for)) = (hard_state.current_term, hard_state.voted_for) {
        return Err(RestoreError::VoteInTermZero { voted_for });
    }
    let value = hard_state.election_timeout;
    if value > Config::MAX_ELECTION_TIMEOUT {
        return Err(RestoreError::ElectionTimeout { value });
    }
    if config.protocol == Protocol::Plain && !value.is_zero() {
        return Err(RestoreError::PromiseInPlainRaft { value });
    }
    Ok(())
}

/// Why a node cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestoreError {
    /// The node is not a voter of its cluster.
    NotAVoter {
        /// The node.
        id: NodeId,
    },
    /// The state records a vote in term 0, which has no elections.
    VoteInTermZero {
        /// The recorded vote.
        voted_for: NodeId,
    },
    /// The log's last entry has a higher term than the hard state.
    LogAhead {
        /// The last entry.
        last: LogPosition,
    },
    /// The log is invalid.
    Log(LogError),
    /// The recorded election timeout is longer than [`Config::MAX_ELECTION_TIMEOUT`].
    ElectionTimeout {
        /// The recorded election timeout.
        value: Duration,
    },
    /// The state was written under [`Protocol::Standard`]. A leader's lease may depend on this node
    /// refusing votes after the restart, which plain Raft would not do.
    PromiseInPlainRaft {
        /// The recorded election timeout.
        value: Duration,
    },
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            RestoreError::NotAVoter { id } => {
                write!(f, "voters: the list does not include this node ({id})")
            }
            RestoreError::VoteInTermZero { voted_for } => write!(
                f,
                "voted_for: the state has a vote for node {voted_for} in term 0, which has no elections"
            ),
            RestoreError::LogAhead { last } => write!(
                f,
                "log: it ends with an entry of term {}, which is later than the term of the state: \
                 the state is missing or older than the log",
                last.term
            ),
            RestoreError::Log(error) => error.fmt(f),
            RestoreError::ElectionTimeout { value } => {
                let most = Config::MAX_ELECTION_TIMEOUT;
                write!(
                    f,
                    "election_timeout: the stored {value:?} is longer than {most:?}"
                )
            }
            RestoreError::PromiseInPlainRaft { value } => write!(
                f,
                "election_timeout: the state holds a promise of {value:?} not to vote, which plain \
                 Raft would break: start plain Raft with a new state"
            ),
        }
    }
}

impl core::error::Error for RestoreError {}

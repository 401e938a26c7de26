//! All logs that have existed in a run.
//!
//! Only the leader of a term appends entries of that term, and it never removes one. So the logs
//! form a tree with one branch for each term, and a position names a whole log. The tree needs
//! memory only for each term and each membership change.

use std::collections::BTreeMap;

use raft_core::log::Change;
use raft_core::{LogIndex, LogPosition, Membership, NodeId, Term};
use serde::{Deserialize, Serialize};

/// A log, named by its last entry.
pub(super) type Log = LogPosition;

pub(super) const EMPTY: Log = Log {
    term: Term(0),
    index: LogIndex(0),
};

/// A set of nodes, with one bit for each id.
///
/// It omits the ids from 64 on, which can only be those of learners that do not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeSet(pub(super) u64);

impl NodeSet {
    pub(super) fn iter(self) -> impl Iterator<Item = NodeId> {
        let ids = 0..u64::from(u64::BITS - self.0.leading_zeros());
        ids.filter(move |id| self.0 >> id & 1 == 1).map(NodeId)
    }

    pub(super) fn is_majority_of(self, voters: NodeSet) -> bool {
        2 * (self.0 & voters.0).count_ones() > voters.0.count_ones()
    }

    pub(super) fn is_similar_to(self, other: NodeSet) -> bool {
        (self.0 ^ other.0).count_ones() <= 1
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Self {
        let ids = ids.into_iter().filter(|id| id.0 < u64::BITS.into());
        NodeSet(ids.fold(0, |set, id| set | 1 << id.0))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Members {
    pub(super) voters: NodeSet,
    pub(super) learners: NodeSet,
}

impl Members {
    pub(super) fn of(membership: &Membership) -> Members {
        Members {
            voters: membership.voters().collect(),
            learners: membership.learners().collect(),
        }
    }

    pub(super) fn after(self, change: Change) -> Members {
        let NodeSet(node) = [change.id()].into_iter().collect();
        let voters = self.voters.0;
        let learners = self.learners.0;
        let (voters, learners) = match change {
            Change::AddLearner(_) => (voters, learners | node),
            Change::Promote(_) => (voters | node, learners & !node),
            Change::Remove(_) => (voters & !node, learners & !node),
            Change::Demote(_) => (voters & !node, learners | node),
        };
        Members {
            voters: NodeSet(voters),
            learners: NodeSet(learners),
        }
    }
}

/// A membership change, or the initial members.
#[derive(Clone, Copy, Debug)]
pub(super) struct Config {
    pub(super) entry: Log,
    pub(super) members: Members,
    /// The leader's commit index when it appended the change.
    pub(super) prerequisite: Log,
}

/// A term that was won.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Branch {
    pub(super) winner: NodeId,
    pub(super) first_log: Log,
    pub(super) latest_log: Log,
    /// The longest log that an `AppendEntries` has reached, and the highest commit index in one.
    pub(super) sent: Option<Log>,
    pub(super) sent_commit: LogIndex,
    /// The configuration of `first_log`, and then the changes of this term.
    #[serde(skip)]
    pub(super) configs: Vec<Config>,
}

#[derive(Clone, Debug)]
pub(super) struct Logs {
    initial: Config,
    pub(super) branches: BTreeMap<Term, Branch>,
}

impl Logs {
    pub(super) fn new(members: Members) -> Logs {
        Logs {
            initial: Config {
                entry: EMPTY,
                members,
                prerequisite: EMPTY,
            },
            branches: BTreeMap::new(),
        }
    }

    pub(super) fn winner(&self, term: Term) -> Option<NodeId> {
        Some(self.branches.get(&term)?.winner)
    }

    /// The log, and then its longest prefix of each earlier term. The last one is empty.
    pub(super) fn ends_of_terms(&self, log: Log) -> impl Iterator<Item = Log> + '_ {
        core::iter::successors(Some(log), |position| {
            Some(self.branches.get(&position.term)?.first_log)
        })
    }

    /// The prefix of the log that ends at this index, if the log is that long.
    pub(super) fn at(&self, log: Log, index: LogIndex) -> Option<Log> {
        if index == EMPTY.index {
            return Some(EMPTY);
        }
        let reaching = self
            .ends_of_terms(log)
            .take_while(|position| position.index >= index);
        reaching.last().map(|position| Log { index, ..position })
    }

    pub(super) fn is_prefix(&self, prefix: Log, log: Log) -> bool {
        prefix == log || self.at(log, prefix.index) == Some(prefix)
    }

    /// The longest prefix of both logs.
    pub(super) fn common(&self, mut one: Log, mut other: Log) -> Log {
        while one.term != other.term {
            let earlier = self.ends_of_terms(one.max(other)).nth(1);
            one = one.min(other);
            other = earlier.unwrap_or(EMPTY);
        }
        one.min(other)
    }

    /// The latest configuration in the log.
    pub(super) fn config(&self, log: Log) -> &Config {
        let branch = self.branches.get(&log.term).into_iter();
        let mut configs = branch.flat_map(|branch| &branch.configs);
        let latest = configs.rfind(|config| config.entry.index <= log.index);
        latest.unwrap_or(&self.initial)
    }

    /// The membership changes in the log, latest first.
    pub(super) fn changes(&self, log: Log) -> impl Iterator<Item = &Config> {
        let earlier = |config: &&Config| Some(self.config(config.prerequisite));
        core::iter::successors(Some(self.config(log)), earlier)
            .take_while(|config| config.entry != EMPTY)
    }
}

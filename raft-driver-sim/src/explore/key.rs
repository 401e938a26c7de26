//! The key of a local state: the parts that determine a node's future behaviour, as plain data in
//! which node ids can be permuted. The search treats local states with equal keys as the same
//! state.

use raft_core::config::Protocol;
use raft_core::log::{Append, LogAction};
use raft_core::state::{Cause, Leader, MemberSet, Part, Progress, Role, SendMode};
use raft_core::{Action, LogIndex, LogPosition, Message, NodeId, Raft, Term, Timer};
use rand_core::Rng;
use serde::Serialize;

use super::bounds::Bounds;
use super::facts::Commits;
use super::log::{Entry, Log, appends};
use super::step::change_renamed;

/// By acknowledging a leader's round, a voter promises to refuse votes until part one of its
/// election timeout ends. Leases depend on this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(super) struct Promise {
    pub(super) leader: u8,
    pub(super) term: u64,
    /// The newest round that the voter acknowledged.
    pub(super) round: u64,
}

/// The lease of a former leader that saw a higher term or crashed. Its application may still be
/// running under this lease. The lease ends with part one of the node's own election timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct Lease {
    pub(super) term: u64,
    /// The round that a majority acknowledged.
    pub(super) round: u64,
    /// A bit mask of the voters that acknowledged the round, including the leader.
    pub(super) voters: u8,
}

/// Identifies a local state. Two nodes with equal keys behave identically from now on, for every
/// input within the bounds.
///
/// The key omits these parts of a state, because no input within the bounds depends on them:
/// - the sequence numbers of timers, because a stale number has no effect;
/// - a leader's `last_to_answer`, which selects the target of a transfer that names none, whereas
///   the search always names one;
/// - a leader's `armed_at`, which decides whether a running timer is reset, whereas here a timer
///   may fire at any time;
/// - the rounds that voters acknowledged, when no further round can be confirmed (in plain Raft and
///   during a transfer);
/// - the nonce of the pre-vote request (see [`Local::event`](super::local::Local::event));
/// - the disk, which is checked to equal the hard state after every step.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct Key {
    pub(super) me: u8,
    pub(super) term: u64,
    pub(super) voted_for: Option<u8>,
    pub(super) leader: Option<u8>,
    pub(super) round: u64,
    pub(super) role: KeyRole,
    pub(super) paused: bool,
    /// Whether the node has turned its leases off, and whether it would act on a hint.
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    waives_lease: bool,
    #[serde(skip_serializing_if = "core::ops::Not::not")]
    is_unleased: bool,
    /// A bit mask of the armed timers, by `Timer::index`.
    pub(super) armed: u8,
    /// Sorted, so that equal sets compare equal.
    pub(super) promises: Vec<Promise>,
    pub(super) lease: Option<Lease>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) log: Option<Box<KeyLog>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) commits: Commits,
}

/// The log of a node. The key leaves out what a leader will send next to a follower: see
/// [`ranges`](super::ranges).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct KeyLog {
    pub(super) base: LogPosition,
    pub(super) entries: Vec<Entry>,
    /// The snapshot, if it extends beyond the base of the log.
    snapshot: Option<LogPosition>,
    /// The last entry that was reported as committed.
    pub(super) commit: LogIndex,
    /// The actions that wait for a slow log.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waiting: Vec<Action>,
    /// The last of their commits that this node has counted as a leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    counted: Option<LogPosition>,
    /// A bit mask of the voters.
    pub(super) voters: u8,
    /// The last entry known to match the current leader's log, and the highest commit index
    /// received from that leader.
    pub(super) leader: (LogIndex, LogIndex),
    /// What a leader knows about each node's log, indexed by node.
    pub(super) followers: Vec<Follower>,
    /// The target of a transfer that waits for its log to catch up.
    successor: Option<u8>,
}

/// A leader's knowledge of a follower's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub(super) struct Follower {
    /// The last entry that the follower is known to have. Zero if it cannot affect the next commit,
    /// a liveness check or a transfer.
    matched: LogIndex,
    /// The next entry to send, and the send mode. `None` if liveness is not checked.
    next: Option<(LogIndex, SendMode)>,
}

/// A role. Sets of voters are bit masks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) enum KeyRole {
    Follower {
        part_one: bool,
    },
    PreCandidate {
        granted: u8,
        stood_back: bool,
    },
    Candidate {
        granted: u8,
        transfer: bool,
        stopped: bool,
    },
    Leader {
        answered: Vec<u64>,
        confirmed: u64,
        transfer: Option<u8>,
    },
}

/// A node id as a byte.
pub(super) fn number(id: NodeId) -> u8 {
    u8::try_from(id.0).unwrap_or(u8::MAX)
}

/// Whether a set of nodes contains a majority of the voters.
pub(super) const fn is_majority(nodes: u8, voters: u8) -> bool {
    (nodes & voters).count_ones() * 2 > voters.count_ones()
}

fn mask(contains: impl Fn(usize) -> bool) -> u8 {
    let members = (0..8).filter(|index| contains(*index));
    members.fold(0, |mask, index| mask | 1 << index)
}

impl Key {
    pub(super) fn new(
        raft: &Raft<impl Rng>,
        promises: &[Promise],
        lease: Option<Lease>,
        log: Option<&Log>,
        commits: Commits,
    ) -> Key {
        let state = raft.state();
        let voters = |set: MemberSet| mask(|index| set.contains(index));
        let role = match state.role() {
            Role::Follower(follower) => KeyRole::Follower {
                part_one: follower.part == Part::LeaderAlive,
            },
            Role::PreCandidate(role) => KeyRole::PreCandidate {
                granted: voters(role.granted),
                stood_back: role.stood_back,
            },
            Role::Candidate(role) => KeyRole::Candidate {
                granted: voters(role.granted),
                transfer: role.cause != Cause::Timeout,
                stopped: role.cause == Cause::Transfer { stopped: true },
            },
            Role::Leader(leader) => {
                let confirms = raft.config().protocol() == Protocol::Standard;
                let counts = (confirms && leader.transfer.is_none())
                    || log.is_some_and(|log| log.counts_acks && !confirms);
                let answered = leader.answered.iter().filter(|_| counts);
                KeyRole::Leader {
                    answered: answered.map(|round| round.0).collect(),
                    confirmed: leader.confirmed.0,
                    transfer: leader.transfer.map(|transfer| number(transfer.to)),
                }
            }
        };
        let armed = |timer: &&Timer| raft.armed(**timer).is_some();
        let timers = Timer::ALL.iter().filter(armed);
        Key {
            me: number(raft.config().id()),
            term: state.current_term().0,
            voted_for: state.voted_for().map(number),
            leader: state.leader().map(number),
            round: state.round().0,
            role,
            paused: state.paused(),
            waives_lease: raft.config().protocol() == Protocol::Standard
                && raft.config().lease().is_none(),
            is_unleased: state.is_unleased(),
            armed: timers.fold(0, |mask, timer| mask | 1 << timer.index()),
            promises: promises.to_vec(),
            lease,
            log: log.map(|log| Box::new(KeyLog::new(raft, log))),
            commits,
        }
    }

    /// The same state with each node `i` renamed to `image[i]`.
    pub(super) fn renamed(&self, image: &[u8]) -> Key {
        let rename = |node: &mut u8| *node = image[usize::from(*node)];
        let rename_all = |set: &mut u8| {
            let before = *set;
            let members = (0..image.len()).filter(|index| before & 1 << index != 0);
            *set = members.fold(0, |mask, index| mask | 1 << image[index]);
        };
        let mut key = self.clone();
        rename(&mut key.me);
        key.voted_for.iter_mut().for_each(rename);
        key.leader.iter_mut().for_each(rename);
        match &mut key.role {
            KeyRole::Follower { .. } => {}
            KeyRole::PreCandidate { granted, .. } | KeyRole::Candidate { granted, .. } => {
                rename_all(granted);
            }
            KeyRole::Leader {
                answered, transfer, ..
            } => {
                for (index, round) in answered.clone().into_iter().enumerate() {
                    answered[usize::from(image[index])] = round;
                }
                transfer.iter_mut().for_each(rename);
            }
        }
        for promise in &mut key.promises {
            rename(&mut promise.leader);
        }
        key.promises.sort_unstable();
        if let Some(lease) = &mut key.lease {
            rename_all(&mut lease.voters);
        }
        if let Some(log) = &mut key.log {
            for entry in &mut log.entries {
                entry.change = entry.change.map(|change| change_renamed(change, image));
            }
            for action in &mut log.waiting {
                match action {
                    Action::Log(LogAction::Append(append)) => {
                        append.change = append.change.map(|change| change_renamed(change, image));
                    }
                    Action::Send { to, .. } => *to = NodeId(image[to.0 as usize].into()),
                    _ => {}
                }
            }
            rename_all(&mut log.voters);
            log.successor.iter_mut().for_each(rename);
            for (index, follower) in log.followers.clone().into_iter().enumerate() {
                log.followers[usize::from(image[index])] = follower;
            }
        }
        key
    }

    /// The lease that the node holds as a leader, or held as a former one.
    pub(super) fn held_lease(&self) -> Option<Lease> {
        match &self.role {
            KeyRole::Leader {
                answered,
                confirmed: round @ 1..,
                transfer: None,
            } if !self.waives_lease => Some(Lease {
                term: self.term,
                round: *round,
                voters: mask(|voter| answered.get(voter).is_some_and(|latest| latest >= round)),
            }),
            _ => self.lease,
        }
    }

    /// The voters in the node's current membership.
    pub(super) fn voters(&self, nodes: usize) -> u8 {
        let all = mask(|node| node < nodes);
        self.log.as_ref().map_or(all, |log| log.voters)
    }

    /// Whether the node leads, also during a transfer.
    pub(super) fn leads(&self) -> bool {
        matches!(self.role, KeyRole::Leader { .. })
    }
}

impl Key {
    /// Whether `piece` can be skipped, because another piece of the same message is certain to have
    /// the same effect.
    pub(super) fn ignores(&self, piece: &Message, whole: &Message) -> bool {
        let (Message::AppendEntries(piece), Message::AppendEntries(whole)) = (piece, whole) else {
            return false;
        };
        let known = self.log.as_ref().map_or(LogIndex(0), |log| log.leader.1);
        piece.leader_commit < known.min(whole.leader_commit)
    }

    /// Whether an acknowledgement of entry `through` by node `from`, in this term, can still
    /// contribute to a commit.
    pub(super) fn counts(&self, from: u8, through: LogIndex, bounds: &Bounds) -> bool {
        let Some(log) = &self.log else {
            return false;
        };
        match &self.role {
            KeyRole::Leader { .. } if bounds.changes > 1 => true,
            KeyRole::Leader { .. } => {
                let Some(follower) = log.followers.get(usize::from(from)) else {
                    return false;
                };
                let own_term = log
                    .term_in_memory(through.0)
                    .is_none_or(|term| term.0 == self.term);
                match follower.next {
                    None if bounds.transfers_leadership() => through > follower.matched,
                    None => own_term && through > log.commit.max(follower.matched),
                    Some((_, SendMode::Stream)) => through > follower.matched,
                    Some(_) => through >= follower.matched,
                }
            }
            // It may still win this term.
            KeyRole::Candidate { .. } => true,
            _ => false,
        }
    }
}

impl KeyLog {
    /// The term of an entry once all pending writes have completed.
    pub(super) fn term_in_memory(&self, index: u64) -> Option<Term> {
        let appends = self.waiting.iter().rev().filter_map(appends);
        let covers = |append: &&Append| index > append.after.0;
        match { appends }.find(covers) {
            Some(append) => {
                let last = append.after.0 + u64::from(append.entries.count);
                (index <= last).then_some(append.entries.term)
            }
            None => self.term_at(index),
        }
    }

    fn new(raft: &Raft<impl Rng>, log: &Log) -> KeyLog {
        let state = raft.state();
        let positions = state.log();
        let leader = positions.map(|log| (log.verified(), log.leader_commit()));
        let leads = state.leader() == Some(raft.config().id());
        KeyLog {
            base: log.base,
            entries: log.entries.clone(),
            snapshot: Some(log.snapshot).filter(|snapshot| snapshot.index > log.base.index),
            commit: log.committed,
            waiting: log.waiting.clone(),
            counted: log.counted,
            voters: state
                .membership()
                .voters()
                .fold(0, |mask, id| mask | 1 << id.0),
            // A leader receives no entries from another leader in its own term.
            leader: leader.filter(|_| !leads).unwrap_or_default(),
            followers: match state.role() {
                Role::Leader(leader) => followers(leader, raft, log),
                _ => Vec::new(),
            },
            successor: match state.role() {
                Role::Leader(leader) => {
                    let pending = leader
                        .replication
                        .as_ref()
                        .and_then(|replication| replication.pending_transfer);
                    pending.map(|(transfer, _)| number(transfer.to))
                }
                _ => None,
            },
        }
    }
}

fn followers(leader: &Leader, raft: &Raft<impl Rng>, log: &Log) -> Vec<Follower> {
    let Some(replication) = &leader.replication else {
        return Vec::new();
    };
    let commit = raft.state().commit();
    let own = raft.state().membership().slot_of(raft.config().id());
    let follower = |(slot, progress): (usize, &Progress)| {
        let Progress {
            matched,
            next,
            mode,
            ..
        } = *progress;
        let matters = log.exact
            || log.transfers_leadership
            || (matched > commit && matched >= replication.first);
        if own == Some(slot) {
            Follower::default()
        } else {
            Follower {
                matched: if matters { matched } else { Default::default() },
                next: log.exact.then_some((next, mode)),
            }
        }
    };
    let progress = replication.progress.iter();
    progress.enumerate().map(follower).collect()
}

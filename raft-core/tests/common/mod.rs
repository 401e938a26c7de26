//! Shared by the tests: a node that is easy to drive into a role, filters for its actions, short
//! names for messages, and a simulated cluster.
#![allow(dead_code, unused_imports, reason = "each test uses a part of it")]

use core::time::Duration;

use raft_core::LogIndex;
pub(crate) use raft_core::Timer::{self, Election, Heartbeat, Repeat};
pub(crate) use raft_core::config::Protocol;
use raft_core::log::StoredLog;
pub(crate) use raft_core::message::Round;
pub(crate) use raft_core::report::{DropReason, LostReason, NoCampaignReason, RefusalReason};
pub(crate) use raft_core::state::Role;
pub(crate) use raft_core::state::RoleKind::{self, Candidate, Follower, Leader, PreCandidate};
pub(crate) use raft_core::{
    Action, Actions, Config, Event, HardState, Leadership, LogPosition, Membership, Message,
    NodeId, Options, Raft, Report, Term, TimerAction, TransitionReason,
};

mod actions;
mod cluster;
mod messages;

pub(crate) use actions::*;
pub(crate) use cluster::Cluster;
pub(crate) use messages::*;
pub(crate) use testkit::split_mix::{self, SplitMix64};

/// T, the default election timeout.
pub(crate) const T: Duration = Duration::from_millis(500);
/// The default heartbeat interval.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(50);
/// The default check-quorum timeout.
pub(crate) const QUORUM_WINDOW: Duration = Duration::from_millis(1_025);

/// Voters 1 to `n`.
pub(crate) fn members(n: u64) -> Membership {
    let voters: Vec<NodeId> = (1..=n).map(NodeId).collect();
    Membership::new(&voters).unwrap()
}

/// Plain Raft, with the default durations.
pub(crate) fn plain() -> Options {
    Options {
        protocol: Protocol::Plain,
        ..Options::default()
    }
}

/// Default options and plain Raft.
pub(crate) fn both_protocols() -> [Options; 2] {
    [Options::default(), plain()]
}

/// A voter that never campaigns.
pub(crate) fn witness() -> Options {
    Options {
        witness: true,
        ..Options::default()
    }
}

pub(crate) fn log(term: u64, index: u64) -> LogPosition {
    LogPosition {
        term: Term(term),
        index: LogIndex(index),
    }
}

/// The hard state of a node with default options.
pub(crate) fn disk(current_term: u64, voted_for: Option<u64>) -> HardState {
    HardState {
        current_term: Term(current_term),
        voted_for: voted_for.map(NodeId),
        election_timeout: T,
    }
}

/// A node in each role, in `term`: a follower in each part of its timeout, a pre-candidate, a
/// candidate and a leader.
pub(crate) fn in_each_role(n: u64, term: u64) -> [Node; 5] {
    let now = Node::at_term(1, n, term);
    let before = Node::at_term(1, n, term - 1);
    [
        now.clone(),
        now.clone().part_two(),
        now.pre_candidate(),
        before.clone().candidate(),
        before.leader(),
    ]
}

/// One of the voters 1 to n, with its disk.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) raft: Raft<SplitMix64>,
    /// The hard state that the node persisted last.
    pub(crate) disk: HardState,
    /// The actions of the restore.
    pub(crate) booted: Actions,
}

impl Node {
    /// A node that never ran, with default options.
    pub(crate) fn new(id: u64, n: u64) -> Node {
        Node::at_term(id, n, 0)
    }

    /// A node that never ran.
    pub(crate) fn with(id: u64, n: u64, options: Options) -> Node {
        Node::restored(id, n, options, HardState::first_boot())
    }

    /// A restarted node that has not voted in `term`.
    pub(crate) fn at_term(id: u64, n: u64, term: u64) -> Node {
        Node::restored(id, n, Options::default(), disk(term, None))
    }

    pub(crate) fn restored(id: u64, n: u64, options: Options, disk: HardState) -> Node {
        Node::seeded(id, n, options, disk, id)
    }

    pub(crate) fn seeded(id: u64, n: u64, options: Options, disk: HardState, seed: u64) -> Node {
        let config = Config::new(NodeId(id), options).unwrap();
        Node::restore(config, members(n), disk, LogPosition::default(), seed)
    }

    /// A node that never ran and replicates a log.
    pub(crate) fn with_own_log(id: u64, n: u64, options: Options) -> Node {
        let config = Config::new(NodeId(id), options).unwrap();
        let disk = HardState::first_boot();
        let log = StoredLog::new(members(n));
        let (raft, booted) = Raft::restore_with_log(config, disk, log, SplitMix64(id)).unwrap();
        let mut node = Node { raft, disk, booted };
        node.sync(&node.booted.clone());
        node
    }

    fn restore(
        config: Config,
        members: Membership,
        disk: HardState,
        log: LogPosition,
        seed: u64,
    ) -> Node {
        let (raft, booted) = Raft::restore(config, members, disk, log, SplitMix64(seed)).unwrap();
        let mut node = Node { raft, disk, booted };
        node.sync(&node.booted.clone());
        node
    }

    /// Crashes the node, and restores it from its disk.
    pub(crate) fn restarted(&self) -> Node {
        let config = self.raft.config().clone();
        let state = self.raft.state();
        Node::restore(
            config,
            state.membership().clone(),
            self.disk,
            state.last_log(),
            99,
        )
    }

    pub(crate) fn step(&mut self, event: Event) -> Actions {
        let actions = self.raft.step(event);
        self.sync(&actions);
        actions
    }

    fn sync(&mut self, actions: &Actions) {
        if let Some(state) = persisted(actions) {
            self.disk = state;
        }
        assert_eq!(self.disk, self.raft.state().hard_state());
    }

    pub(crate) fn receive(&mut self, from: u64, message: Message) -> Actions {
        let from = NodeId(from);
        self.step(Event::Receive { from, message })
    }

    /// Asserts that the node drops a message for this reason, and that its state does not change.
    #[track_caller]
    pub(crate) fn assert_drops(&mut self, from: u64, message: Message, reason: DropReason) {
        let before = self.raft.state().clone();
        let actions = self.receive(from, message);
        assert_eq!(dropped(&actions), Some(reason), "{message:?}: {actions:?}");
        assert_eq!(self.raft.state(), &before, "{message:?}");
    }

    /// Lets a timer that is set expire.
    pub(crate) fn fire(&mut self, timer: Timer) -> Actions {
        let number = self.raft.armed(timer).expect("the timer is set");
        self.step(Event::TimerFired { timer, number })
    }

    pub(crate) fn transfer(&mut self, to: impl Into<Option<u64>>, stopped: bool) -> Actions {
        let to = to.into().map(NodeId);
        self.step(Event::TransferLeadership { to, stopped })
    }

    pub(crate) fn with_log(mut self, last_log: LogPosition) -> Node {
        assert!(self.step(Event::LogTailMoved(last_log)).is_empty());
        self
    }

    /// Lets part one of the election timeout end.
    pub(crate) fn part_two(mut self) -> Node {
        if self.in_part_one() {
            let _ = self.fire(Election);
        }
        self
    }

    /// Follows `leader` in its own term, at least 1, and has received the first round.
    pub(crate) fn following(mut self, leader: u64) -> Node {
        let _ = self.receive(leader, heartbeat(self.term().max(1), 1));
        self
    }

    pub(crate) fn pre_candidate(self) -> Node {
        let mut node = self.part_two();
        let _ = node.fire(Election);
        node
    }

    /// Campaigns in the next term.
    pub(crate) fn candidate(self) -> Node {
        let mut node = self.pre_candidate();
        for voter in node.others() {
            if node.role() == PreCandidate {
                let _ = node.receive(voter, pre_grant(&node));
            }
        }
        node
    }

    /// Leads in the next term, and has sent the first round.
    pub(crate) fn leader(self) -> Node {
        let mut node = self.candidate();
        for voter in node.others() {
            if node.role() == Candidate {
                let _ = node.receive(voter, grant(node.term()));
            }
        }
        assert_eq!(node.role(), Leader);
        node
    }

    /// The other voters.
    pub(crate) fn others(&self) -> Vec<u64> {
        let members = self.raft.state().membership();
        let others = members.peers_of(self.raft.config().id());
        others.map(|id| id.0).collect()
    }

    pub(crate) fn term(&self) -> u64 {
        self.raft.state().current_term().0
    }

    pub(crate) fn vote(&self) -> Option<u64> {
        self.raft.state().voted_for().map(|id| id.0)
    }

    pub(crate) fn known_leader(&self) -> Option<u64> {
        self.raft.state().leader().map(|id| id.0)
    }

    pub(crate) fn role(&self) -> RoleKind {
        self.raft.state().role().kind()
    }

    pub(crate) fn role_and_term(&self) -> (RoleKind, u64) {
        (self.role(), self.term())
    }

    pub(crate) fn in_part_one(&self) -> bool {
        self.raft.state().in_part_one()
    }

    /// The number of the current pre-vote request.
    pub(crate) fn nonce(&self) -> u64 {
        self.raft.state().pre_vote_nonce()
    }

    /// The newest round of this leader that a majority has acknowledged.
    pub(crate) fn confirmed(&self) -> Option<u64> {
        match self.raft.state().role() {
            Role::Leader(leader) => Some(leader.confirmed.0),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }
}

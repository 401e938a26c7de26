//! The units of work to measure: groups of nodes in memory, with all messages delivered at once and
//! in order.
//!
//! The functions that step a node are never inlined into the measuring loop, because a driver would
//! not inline them.

mod replicate;

use std::assert_matches;
use std::collections::VecDeque;
use std::hint::black_box;

use raft_core::message::{Heartbeat, Round};
use raft_core::state::{Role, State};
use raft_core::{
    Action, Actions, Config, Event, HardState, LogPosition, Membership, Message, NodeId, Options,
    Raft, Timer,
};

pub(crate) use replicate::{Applied, COMPACT_AFTER, KEEP, payload};
pub(crate) use testkit::split_mix::SplitMix64;

/// The units and their descriptions. A number at the end is the number of nodes, or of entries.
pub(crate) const UNITS: [(&str, &str); 17] = [
    ("input", "build a heartbeat"),
    ("heartbeat", "input, and step it into a follower of 3"),
    ("round3", "start a round, acknowledge it and confirm it"),
    ("round5", "the same, 5 nodes"),
    ("restore3", "restore and drop a group"),
    ("restore5", "the same, 5 nodes"),
    ("restore7", "the same, 7 nodes"),
    ("build3", "restore, and end part one of all timeouts"),
    ("build5", "the same, 5 nodes"),
    ("build7", "the same, 7 nodes"),
    ("election3", "build, and elect a leader with pre-vote"),
    ("election5", "the same, 5 nodes"),
    ("election7", "the same, 7 nodes"),
    ("replicate1", "commit an entry of 16 bytes on 3 nodes"),
    ("replicate64", "the same, 64 entries in one proposal"),
    ("propose64", "the same, 64 proposals in a row"),
    ("payload64", "only make, share and free 64 such entries"),
];

/// Does a unit of work `count` times. Returns false if the unit does not exist.
pub(crate) fn run(unit: &str, count: u64) -> bool {
    if !UNITS.iter().any(|(name, _)| *name == unit) {
        return false;
    }
    let work = unit.trim_end_matches(|c: char| c.is_ascii_digit());
    let nodes = unit[work.len()..].parse().unwrap_or(3);
    let repeat = |build: fn(u64) -> Group| {
        for _ in 0..count {
            drop(black_box(build(nodes)));
        }
    };
    match work {
        "input" => {
            let group = Group::led(nodes);
            let mut round = group.newest_round();
            for _ in 0..count {
                black_box(group.heartbeat(&mut round));
            }
        }
        "heartbeat" => {
            let mut group = Group::led(nodes);
            let mut round = group.newest_round();
            for _ in 0..count {
                let event = group.heartbeat(&mut round);
                group.step_follower(black_box(event));
            }
        }
        "round" => rounds(nodes, count),
        "restore" | "build" => repeat(Group::restored),
        "election" => repeat(Group::led),
        // `Node` batches consecutive proposals itself.
        "replicate" | "propose" => replicate::replicate(nodes, count),
        "payload" => replicate::only_payload(nodes * count),
        _ => return false,
    }
    true
}

fn rounds(nodes: u64, count: u64) {
    let mut group = Group::led(nodes);
    for _ in 0..count {
        group.fire(0, Timer::Heartbeat);
        group.deliver_all();
    }
}

/// A node and its disk.
pub(crate) struct Node {
    /// The state machine.
    pub(crate) raft: Raft<SplitMix64>,
    /// The hard state that the node persisted last.
    pub(crate) disk: HardState,
}

/// A message in flight.
struct Envelope {
    from: NodeId,
    to: NodeId,
    message: Message,
}

/// Voters 1 to n, and one queue for their messages.
pub(crate) struct Group {
    /// The nodes. The index of node 1 is 0.
    pub(crate) nodes: Vec<Node>,
    queue: VecDeque<Envelope>,
    /// The actions of the latest step.
    actions: Actions,
}

impl Group {
    /// Nodes restored from empty disks. They are in term 0, so each grants votes at once.
    #[inline(never)]
    pub(crate) fn restored(nodes: u64) -> Self {
        let voters: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        let members = Membership::new(&voters).expect("a valid group");
        let restore = |id: &NodeId| {
            let config = Config::new(*id, Options::default()).expect("the defaults are valid");
            let empty = HardState::first_boot();
            let generator = SplitMix64(id.0);
            let (raft, actions) = Raft::restore(
                config,
                members.clone(),
                empty,
                LogPosition::default(),
                generator,
            )
            .expect("an empty disk");
            let mut node = Node { raft, disk: empty };
            for action in actions {
                if let Action::Persist(hard_state) = action {
                    node.disk = hard_state;
                }
            }
            node
        };
        Group {
            nodes: voters.iter().map(restore).collect(),
            queue: VecDeque::with_capacity(12),
            actions: Actions::default(),
        }
    }

    /// Nodes that follow node 1, and have acknowledged its first round.
    pub(crate) fn led(nodes: u64) -> Self {
        let mut group = Self::restored(nodes);
        group.fire(0, Timer::Election);
        group.deliver_all();
        assert_matches!(group.state(0).role(), Role::Leader(_));
        group
    }

    /// Lets a timer of a node expire.
    pub(crate) fn fire(&mut self, index: usize, timer: Timer) {
        let number = self.nodes[index].raft.armed(timer).expect("a set timer");
        self.step(index, Event::TimerFired { timer, number });
    }

    /// Delivers messages until none is left.
    pub(crate) fn deliver_all(&mut self) {
        while let Some(Envelope { from, to, message }) = self.queue.pop_front() {
            let index = usize::try_from(to.0 - 1).expect("a small id");
            self.step(index, Event::Receive { from, message });
        }
    }

    /// The next heartbeat of node 1.
    pub(crate) fn heartbeat(&self, round: &mut Round) -> Event {
        let leader = &self.nodes[0].raft;
        round.0 += 1;
        let message = Message::Heartbeat(Heartbeat {
            term: leader.state().current_term(),
            round: *round,
            lease: leader.config().lease().unwrap_or_default(),
        });
        let from = NodeId(1);
        Event::Receive { from, message }
    }

    /// Steps node 2 with an event, and inspects the resulting actions.
    #[inline(never)]
    pub(crate) fn step_follower(&mut self, event: Event) {
        self.nodes[1].raft.step_into(event, &mut self.actions);
        for action in &self.actions {
            if let Action::Send { to, message } = action {
                black_box((to, message));
            }
        }
    }

    /// The newest round of node 1.
    pub(crate) fn newest_round(&self) -> Round {
        self.state(0).round()
    }

    fn state(&self, index: usize) -> &State {
        self.nodes[index].raft.state()
    }

    #[inline(never)]
    fn step(&mut self, index: usize, event: Event) {
        let from = NodeId(index as u64 + 1);
        let node = &mut self.nodes[index];
        node.raft.step_into(event, &mut self.actions);
        for action in &self.actions {
            match *action {
                Action::Send { to, message } => {
                    self.queue.push_back(Envelope { from, to, message });
                }
                Action::Persist(hard_state) => node.disk = hard_state,
                Action::Timer(_) | Action::Leadership(_) | Action::Log(_) | Action::Report(_) => {}
            }
        }
    }
}

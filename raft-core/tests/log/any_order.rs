//! Random runs: any event at any time, lost, repeated and reordered messages, crashes within
//! writes, snapshots and membership changes. At the end the network works again, and the cluster
//! commits.

use raft_core::config::Protocol;
use raft_core::log::Change;
use raft_core::state::Role;
use raft_core::{Action, Event, NodeId, Options, Timer};
use rand_core::Rng;

use super::replicas::Replicas;
use crate::common::split_mix::SplitMix64;

struct Run {
    replicas: Replicas,
    random: SplitMix64,
    /// Whether members change.
    changes: bool,
}

impl Run {
    fn below(&mut self, limit: usize) -> usize {
        (self.random.next_u64() % limit as u64) as usize
    }

    fn node(&mut self) -> u64 {
        let ids: Vec<u64> = self.replicas.nodes.keys().copied().collect();
        ids[self.below(ids.len())]
    }

    /// A crash after some actions, now and then.
    fn first(&mut self) -> usize {
        if self.below(40) == 0 {
            self.below(6)
        } else {
            usize::MAX
        }
    }

    fn step(&mut self) {
        let node = self.node();
        match self.below(100) {
            0..60 => self.deliver(),
            60..68 => drop(self.replicas.fire(node, Timer::Heartbeat)),
            68..73 => drop(self.replicas.fire(node, Timer::Election)),
            73..76 => drop(self.replicas.fire(node, Timer::Repeat)),
            76..90 => {
                let count = 1 + self.below(3) as u32;
                if let Some(leader) = self.replicas.leaders().last().copied() {
                    self.replicas.propose(leader, count);
                }
            }
            90..93 => {
                let tail = self.below(4) as u64;
                self.replicas.compact(node, tail);
            }
            93 => self.restart(node),
            94 if self.below(2) == 0 => {
                let event = [Event::Pause, Event::Resume][self.below(2)].clone();
                self.replicas.step(node, event);
            }
            94 => {
                let event = Event::TransferLeadership {
                    to: None,
                    stopped: true,
                };
                self.replicas.step(node, event);
            }
            _ => self.change_members(),
        }
    }

    /// No disk loses acknowledged entries here, so no leader may believe that.
    fn check_no_loss(&self) {
        for node in self.replicas.nodes.values() {
            if let Role::Leader(leader) = node.raft.state().role() {
                let progress = &leader.replication.as_ref().unwrap().progress;
                assert!(
                    !progress.iter().any(|progress| progress.lost_entries),
                    "{progress:?}"
                );
            }
        }
    }

    /// The current membership is derived from the log, so a restart does not change it.
    fn restart(&mut self, node: u64) {
        let members = self.replicas.raft(node).state().membership().clone();
        self.replicas.restart(node);
        assert_eq!(*self.replicas.raft(node).state().membership(), members);
    }

    fn deliver(&mut self) {
        let waiting = self.replicas.queue.len();
        if waiting == 0 {
            return;
        }
        // Mostly in order.
        let index = if self.below(4) == 0 {
            self.below(waiting)
        } else {
            0
        };
        let (from, to, parcel) = self.replicas.queue.remove(index).unwrap();
        if self.below(20) == 0 {
            self.replicas.queue.push_back((from, to, parcel.clone()));
        }
        let first = self.first();
        if self.below(12) != 0 {
            self.replicas.deliver(from, to, parcel, first);
        }
    }

    fn change_members(&mut self) {
        if !self.changes {
            return;
        }
        let Some(leader) = self.replicas.leaders().last().copied() else {
            return;
        };
        let members = self.replicas.raft(leader).state().membership();
        let voters = members.voters().count();
        let learners = members.learners().next();
        let change = match (learners, self.below(3)) {
            (Some(learner), 0..2) => Change::Promote(learner),
            (Some(learner), _) => Change::Remove(learner),
            (None, 0) if voters > 2 => Change::Remove(NodeId(self.node())),
            (None, _) => {
                let id = self.replicas.nodes.keys().max().unwrap() + 1;
                if id > 9 {
                    return;
                }
                self.replicas.start(id, None);
                Change::AddLearner(NodeId(id))
            }
        };
        let actions = self.replicas.change(leader, change);
        if actions
            .iter()
            .any(|action| matches!(action, Action::Log(_)))
        {
            // Otherwise two leaders could change the members by one each, and their majorities need
            // not overlap.
            let term = self.replicas.raft(leader).state().current_term();
            let committed = self.replicas.committed.iter();
            assert!(
                committed.rev().any(|entry| entry.term == term),
                "a change before an entry of the term is committed"
            );
        }
    }

    /// Lets the cluster elect a leader and commit, with a network that works.
    fn settle(&mut self) {
        let before = self.replicas.committed.len();
        for round in 0..400 {
            self.replicas.deliver_all();
            let leaders = self.replicas.leaders();
            for leader in &leaders {
                self.replicas.round(*leader);
                // A transfer ends, with or without a successor.
                if self.replicas.transfers(*leader) {
                    self.replicas.fire(*leader, Timer::Election);
                }
            }
            match leaders.last() {
                Some(leader) if round % 20 == 10 => drop(self.replicas.propose(*leader, 1)),
                Some(_) => {}
                None => {
                    let node = self.node();
                    self.replicas.fire(node, Timer::Election);
                }
            }
            if self.replicas.committed.len() > before + 3 {
                return;
            }
        }
        let states = self
            .replicas
            .nodes
            .values()
            .map(|replica| replica.raft.state());
        let states: Vec<String> = states.map(|state| format!("{state:?}")).collect();
        panic!("nothing is committed any more:\n{}", states.join("\n"));
    }
}

fn run(seed: u64, changes: bool) {
    let mut random = SplitMix64(seed);
    let protocol = [Protocol::Standard, Protocol::Plain][(random.next_u64() % 2) as usize];
    let window = [1, 3, 4_096][(random.next_u64() % 3) as usize];
    let options = Options {
        protocol,
        window,
        ..Options::default()
    };
    let nodes = 1 + random.next_u64() % 5;
    let mut run = Run {
        replicas: Replicas::new(nodes, options),
        random,
        changes,
    };
    for _ in 0..1_500 {
        run.step();
        run.check_no_loss();
    }
    run.settle();
}

#[test]
fn logs_agree_in_any_order_of_events() {
    for seed in 0..400 {
        run(seed, false);
    }
}

#[test]
fn logs_agree_while_members_change() {
    for seed in 0..400 {
        run(seed, true);
    }
}

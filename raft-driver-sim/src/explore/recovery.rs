//! The liveness check: from every state, the cluster must be able to elect a leader again. A state
//! from which it cannot is a dead end. This finds bugs that the safety checks miss, because a
//! cluster that never elects a leader violates no invariant.
//!
//! A recovery starts by dropping all messages in flight. From then on, some links always work and
//! the others never do. Only a node that can exchange messages with a majority can win an election
//! and remain leader. For each such node, the check assumes that its election timer always fires
//! first among the nodes that can win, and requires that:
//!
//! - within [`ELECTION_TURNS`] turns, a leader's rounds are acknowledged by a majority, or by all
//!   nodes if all links work;
//! - that leader keeps its term for [`STABLE_TURNS`] more turns, even if some nodes cannot hear it.
//!
//! The leader need not be the chosen node. If all links work, only the chosen node starts
//! elections, so every node must be able to bring about a leader on its own. With broken links
//! there are two trials: the nodes that cannot win have the longest timeouts in the first, and the
//! shortest in the second.
//!
//! In a real cluster, timeouts are random, so there is a nonzero probability that one node has the
//! shortest timeout for many turns in a row. A real cluster therefore elects a leader with
//! probability 1 as long as the links do not change.
//!
//! A turn represents T, the minimum election timeout. First, heartbeats and retransmissions are
//! sent, and all messages on working links are delivered. Then the timers that are due fire. Part
//! one of an election timeout and a transfer each take one turn, and check-quorum (2T plus half a
//! heartbeat interval) takes three. Part two takes no turn on a fast node and one on a slow node. A
//! candidacy takes one turn on a fast node and two on a slow node.
//!
//! Seven turns are enough for the worst case. A node that cannot win may still become leader, with
//! votes that it already has and votes that reach it over one-way links. Its candidacy lasts two
//! turns, and voters may become free to vote in the second. It then leads for three turns without a
//! majority, so its last followers are free to vote in the sixth turn. In the seventh, the chosen
//! node has won and a majority acknowledges it. It learns any higher terms from refusals and
//! requests along the way.

use std::collections::{HashSet, VecDeque};
use std::sync::{Mutex, PoisonError};

use raft_core::config::Protocol;
use raft_core::log::{Log, LogAction};
use raft_core::state::{Part, Role};
use raft_core::{Action, Event, Message, NodeId, Raft, Timer};

use super::bounds::Bounds;
use super::links::Links;
use super::local::{Zero, snapshot_received};

/// How many turns the cluster may take to elect a leader.
pub(super) const ELECTION_TURNS: usize = 7;
/// How many more turns the leader must then keep its term.
const STABLE_TURNS: usize = 4;
/// A timeout that is longer than any trial, in turns.
const NEVER: u8 = 100;
/// How often the fastest node may time out in one turn: once for each higher term that it learns
/// from a refusal.
const TIMEOUTS_PER_TURN: usize = 3;
/// A cluster that exchanges this many messages without a timer firing is considered to be in a
/// loop.
const MAX_MESSAGES: usize = 100_000;

/// A state from which a cluster does not recover.
#[derive(Clone, Debug)]
pub(super) struct DeadEnd {
    pub(super) what: String,
    pub(super) links: Links,
}

/// Runs the liveness check, and counts how many turns the recoveries take.
pub(super) struct Recovery {
    networks: Vec<Links>,
    /// The nodes' local states from which recoveries were tried.
    tried: Mutex<HashSet<[u32; Bounds::MAX_NODES]>>,
    /// By turn, the number of recoveries with a leader in that turn.
    turns: Mutex<[u64; ELECTION_TURNS]>,
}

impl Recovery {
    pub(super) fn new(networks: Vec<Links>) -> Recovery {
        Recovery {
            networks,
            tried: Mutex::default(),
            turns: Mutex::default(),
        }
    }

    /// Tries all recoveries from a state, unless they were tried before.
    pub(super) fn check(
        &self,
        locals: &[u32; Bounds::MAX_NODES],
        nodes: impl FnOnce() -> Vec<Raft<Zero>>,
    ) -> Result<(), DeadEnd> {
        let mut tried = self.tried.lock().unwrap_or_else(PoisonError::into_inner);
        let new = !self.networks.is_empty() && tried.insert(*locals);
        drop(tried);
        if new { self.try_all(&nodes()) } else { Ok(()) }
    }

    /// Tries a recovery on every network, with each node that can win as the fastest node.
    pub(super) fn try_all(&self, nodes: &[Raft<Zero>]) -> Result<(), DeadEnd> {
        let mut turns = [0; ELECTION_TURNS];
        for links in &self.networks {
            let electable = |node: &usize| links.can_elect(*node, nodes.len());
            for first in (0..nodes.len()).filter(|node| electable(node) && starts(nodes, *node)) {
                let turn = find_leader(nodes, *links, first);
                turns[turn.map_err(|what| DeadEnd {
                    what,
                    links: *links,
                })?] += 1;
            }
        }
        let mut sums = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        for (sum, more) in sums.iter_mut().zip(turns) {
            *sum += more;
        }
        Ok(())
    }

    /// By turn, the number of recoveries with a leader in that turn.
    pub(super) fn counts(&self) -> Vec<u64> {
        let turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        let last = turns.iter().rposition(|count| *count > 0);
        turns[..last.map_or(0, |last| last + 1)].to_vec()
    }
}

/// The turn, counted from 0, in which the cluster has a leader again. With two trials, it is the
/// later of the two.
fn find_leader(nodes: &[Raft<Zero>], links: Links, first: usize) -> Result<usize, String> {
    let cannot_win: Vec<usize> = (0..nodes.len())
        .filter(|node| !links.can_elect(*node, nodes.len()))
        .collect();
    let turn = Trial::new(nodes, links, first, &[]).run()?;
    if cannot_win.is_empty() {
        return Ok(turn);
    }
    let second = Trial::new(nodes, links, first, &cannot_win).run()?;
    Ok(turn.max(second))
}

/// Whether a node is a voter according to the most up-to-date log. A node that does not know that
/// it was removed would disrupt plain Raft forever (section 4.2.3 of the thesis), so here it starts
/// no election.
fn votes(nodes: &[Raft<Zero>], node: usize) -> bool {
    let latest = nodes.iter().max_by_key(|node| node.state().last_log());
    latest.is_some_and(|latest| {
        let members = latest.state().membership();
        let slot = members.slot_of(NodeId(node as u64));
        slot.is_some_and(|slot| members.is_voter(slot))
    })
}

/// Whether a node's log is up-to-date enough to win among the voters in its own membership.
fn wins(nodes: &[Raft<Zero>], node: usize) -> bool {
    let candidate = nodes[node].state();
    let voters = candidate.membership().voters();
    let behind = |id: &NodeId| nodes[id.0 as usize].state().last_log() <= candidate.last_log();
    voters.clone().filter(behind).count() * 2 > voters.count()
}

/// Whether a recovery must succeed with this node as the fastest. A node that cannot win passes its
/// term on to the others, but not to a node that it believes to be removed, which would then always
/// be one term behind.
fn starts(nodes: &[Raft<Zero>], node: usize) -> bool {
    let voters = |node: &Raft<Zero>| node.state().membership().voters().collect::<Vec<_>>();
    let agree = nodes
        .iter()
        .all(|other| voters(other) == voters(&nodes[node]));
    votes(nodes, node) && (agree || wins(nodes, node))
}

struct Trial<'a> {
    nodes: Vec<Raft<Zero>>,
    links: Links,
    in_flight: VecDeque<(usize, usize, Message)>,
    /// The fastest node that can win.
    first: usize,
    /// Nodes that are even faster.
    faster: &'a [usize],
    /// For each node, the sequence number of its election timer and the number of turns since the
    /// timer was set.
    ages: [(Option<u64>, u8); Bounds::MAX_NODES],
}

impl<'a> Trial<'a> {
    fn new(nodes: &[Raft<Zero>], links: Links, first: usize, faster: &'a [usize]) -> Self {
        Trial {
            nodes: nodes.to_vec(),
            links,
            in_flight: VecDeque::new(),
            first,
            faster,
            ages: [(None, 0); Bounds::MAX_NODES],
        }
    }

    fn run(mut self) -> Result<usize, String> {
        for node in 0..self.nodes.len() {
            self.step(node, Event::Resume);
        }
        self.in_flight.clear();
        for turn in 0..ELECTION_TURNS {
            self.turn()?;
            let Some((node, term)) = self.leader() else {
                continue;
            };
            for _ in 0..STABLE_TURNS {
                self.turn()?;
                if self.leader() != Some((node, term)) {
                    return Err(self.fails(&format!("node {node} loses term {term} again")));
                }
            }
            self.commit(node)?;
            return Ok(turn);
        }
        Err(self.fails(&format!("there is no leader after {ELECTION_TURNS} turns")))
    }

    /// Proposes an entry. The leader must commit it, and its followers must learn that within one
    /// turn.
    fn commit(&mut self, leader: usize) -> Result<(), String> {
        if self.nodes[leader].state().log().is_none() {
            return Ok(());
        }
        self.step(leader, Event::Propose { count: 1 });
        self.deliver()?;
        self.turn()?;
        let last = self.nodes[leader].state().last_log().index;
        let knows = |node: &usize| self.nodes[*node].state().commit() >= last;
        if (0..self.nodes.len()).filter(knows).count() < self.needed() {
            let what = format!("node {leader} leads, but entry {last} is not committed everywhere");
            return Err(self.fails(&what));
        }
        Ok(())
    }

    /// The number of nodes that must follow the leader.
    fn needed(&self) -> usize {
        let nodes = self.nodes.len();
        if self.links == Links::all(nodes) {
            (0..nodes).filter(|node| votes(&self.nodes, *node)).count()
        } else {
            nodes / 2 + 1
        }
    }

    fn step(&mut self, node: usize, event: Event) {
        for action in self.nodes[node].step(event) {
            match action {
                Action::Send { to, message } if self.links.carries(node, to.0 as usize) => {
                    self.in_flight.push_back((node, to.0 as usize, message));
                }
                // The leader has a snapshot that ends where its log begins.
                Action::Log(LogAction::FetchSnapshot { from, .. }) => {
                    let leader = self.nodes[from.0 as usize].state();
                    if let Some(position) = leader.log().map(Log::base) {
                        let event = snapshot_received(&self.nodes[node], position);
                        self.step(node, event);
                    }
                }
                _ => {}
            }
        }
    }

    /// Fires a timer, if it is set.
    fn fire(&mut self, node: usize, timer: Timer) {
        if let Some(number) = self.nodes[node].armed(timer) {
            self.step(node, Event::TimerFired { timer, number });
        }
    }

    /// Delivers all messages and all that follow from them.
    fn deliver(&mut self) -> Result<(), String> {
        for _ in 0..MAX_MESSAGES {
            let Some((from, to, message)) = self.in_flight.pop_front() else {
                return Ok(());
            };
            let from = NodeId(from as u64);
            self.step(to, Event::Receive { from, message });
        }
        Err(self.fails(&format!("{MAX_MESSAGES} messages did not suffice")))
    }

    fn turn(&mut self) -> Result<(), String> {
        let nodes = 0..self.nodes.len();
        self.note_new_timers();
        for _ in 0..2 {
            for node in nodes.clone() {
                self.fire(node, Timer::Heartbeat);
                self.fire(node, Timer::Repeat);
            }
            self.deliver()?;
        }
        let before = self.ages;
        self.note_new_timers();
        for (age, before) in self.ages.iter_mut().zip(before) {
            age.1 = age.1.saturating_add(u8::from(age.0 == before.0));
        }
        for node in nodes.clone() {
            let waits = match self.nodes[node].state().role() {
                Role::Follower(follower) => follower.part == Part::LeaderAlive,
                Role::Leader(_) => true,
                Role::PreCandidate(_) | Role::Candidate(_) => false,
            };
            if waits {
                self.fire_if_due(node)?;
            }
        }
        let first = [self.first; TIMEOUTS_PER_TURN];
        for node in self.faster.iter().copied().chain(first).chain(nodes) {
            self.fire_if_due(node)?;
        }
        Ok(())
    }

    fn note_new_timers(&mut self) {
        for (node, age) in self.nodes.iter().zip(&mut self.ages) {
            let number = node.armed(Timer::Election);
            if number != age.0 {
                *age = (number, 0);
            }
        }
    }

    fn fire_if_due(&mut self, node: usize) -> Result<(), String> {
        // A removed node may still have to vote.
        if !votes(&self.nodes, node) && !self.nodes[node].state().in_part_one() {
            return Ok(());
        }
        self.note_new_timers();
        let raft = &self.nodes[node];
        let fast = node == self.first || self.faster.contains(&node);
        let all_links_work = self.links == Links::all(self.nodes.len());
        let slow = if fast {
            0
        } else if all_links_work && wins(&self.nodes, self.first) {
            // If all links work and the fastest node can win, no other node starts an election.
            NEVER
        } else {
            1
        };
        let turns = match raft.state().role() {
            Role::Follower(follower) if follower.part == Part::LeaderAlive => 1,
            Role::Follower(_) if raft.config().protocol() == Protocol::Standard => slow,
            Role::Leader(leader) if leader.transfer.is_some() => 1,
            Role::Leader(_) => 3,
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => 1 + slow,
        };
        if self.ages[node].1 >= turns {
            self.fire(node, Timer::Election);
            self.deliver()?;
        }
        Ok(())
    }

    /// The leader whose latest round has enough acknowledgements, and its term.
    fn leader(&self) -> Option<(usize, u64)> {
        let nodes = self.nodes.len();
        let leads = |node: &usize| {
            let state = self.nodes[*node].state();
            let Role::Leader(leader) = state.role() else {
                return false;
            };
            // A leader with a transfer in progress is about to step down on request.
            let pending = leader
                .replication
                .as_ref()
                .and_then(|replication| replication.pending_transfer);
            if leader.transfer.is_some() || pending.is_some() {
                return false;
            }
            let standard = self.nodes[*node].config().protocol() == Protocol::Standard;
            let follows = |other: &usize| {
                let follower = self.nodes[*other].state();
                let same = follower.current_term() == state.current_term()
                    && follower.leader() == Some(NodeId(*node as u64))
                    && follower.round() == state.round();
                other == node || same && self.links.both_ways(*node, *other)
            };
            (!standard || leader.confirmed == state.round())
                && (0..nodes).filter(follows).count() >= self.needed()
        };
        let node = (0..nodes).find(leads)?;
        Some((node, self.nodes[node].state().current_term().0))
    }

    fn fails(&self, what: &str) -> String {
        let Trial { links, first, .. } = self;
        let faster = match self.faster {
            [] => String::new(),
            faster => format!(" after {faster:?}"),
        };
        let states: Vec<_> = self.nodes.iter().map(Raft::state).collect();
        format!(
            "DeadEnd: with only the links {links}, and with node {first} always the first to time out{faster}, {what}: \
             {states:?}"
        )
    }
}

//! A simulated cluster. Messages wait in one queue, and links can be cut. Timers expire on command
//! or as time passes. The cluster asserts that no term has two leaders, that no node votes twice in
//! a term, and that no two leases overlap.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use raft_core::{
    Action, Actions, Deadlines, Event, HardState, Leadership, Lease, Message, NodeId, Options,
    Timer,
};

use super::{Election, Leader, Node, Term, persisted};

pub(crate) struct Cluster {
    nodes: BTreeMap<u64, Node>,
    deadlines: BTreeMap<u64, Deadlines<Duration>>,
    leases: BTreeMap<u64, Lease<Duration>>,
    /// Messages in flight: sender, receiver, message.
    pub(crate) queue: VecDeque<(u64, u64, Message)>,
    /// Directed links that lose every message.
    cut: BTreeSet<(u64, u64)>,
    /// Selects further messages to lose.
    lost: Option<fn(u64, u64, &Message) -> bool>,
    now: Duration,
    /// False if timers fire at will while the clock stands still. Leases overlap then.
    pub(crate) checks_leases: bool,
    /// The candidate that each node voted for in each term.
    votes: BTreeMap<(u64, Term), u64>,
    /// The leader of each term that had one.
    pub(crate) leaders: BTreeMap<u64, u64>,
    /// The number of messages sent.
    pub(crate) sent: u64,
}

impl Cluster {
    pub(crate) fn new(n: u64) -> Cluster {
        Cluster::with(n, |_| Options::default())
    }

    /// Nodes that never ran, with default options. Their random timeouts depend on `seed`.
    pub(crate) fn seeded(n: u64, seed: u64) -> Cluster {
        let node = |id| {
            let seed = seed * 1_000 + id;
            Node::seeded(id, n, Options::default(), HardState::first_boot(), seed)
        };
        Cluster::of((1..=n).map(node).collect())
    }

    pub(crate) fn with(n: u64, options: impl Fn(u64) -> Options) -> Cluster {
        Cluster::of((1..=n).map(|id| Node::with(id, n, options(id))).collect())
    }

    /// A cluster of these nodes.
    pub(crate) fn of(nodes: Vec<Node>) -> Cluster {
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            leases: BTreeMap::new(),
            queue: VecDeque::new(),
            cut: BTreeSet::new(),
            lost: None,
            now: Duration::ZERO,
            checks_leases: true,
            votes: BTreeMap::new(),
            leaders: BTreeMap::new(),
            sent: 0,
        };
        for node in nodes {
            cluster.start(node);
        }
        cluster
    }

    fn start(&mut self, node: Node) {
        let id = node.raft.config().id().0;
        let lease = Lease::new(node.raft.config().lease());
        let booted = node.booted.clone();
        self.nodes.insert(id, node);
        self.deadlines.insert(id, Deadlines::new());
        self.leases.insert(id, lease);
        self.carry_out(id, &booted);
    }

    /// Crashes a node, and restores it from its disk.
    pub(crate) fn restart(&mut self, id: u64) {
        let node = self.node(id).restarted();
        self.start(node);
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        &self.nodes[&id]
    }

    fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) fn step(&mut self, id: u64, event: Event) -> Actions {
        self.step_and_crash(id, event, usize::MAX)
    }

    /// Steps a node and executes the first actions. If some are left, the node crashes and
    /// restarts.
    pub(crate) fn step_and_crash(&mut self, id: u64, event: Event, first: usize) -> Actions {
        let node = self.nodes.get_mut(&id).expect("a node of the cluster");
        let disk = node.disk;
        let actions = node.step(event);
        let carried_out = &actions[..first.min(actions.len())];
        if carried_out.len() < actions.len() {
            node.disk = persisted(carried_out).unwrap_or(disk);
        }
        self.carry_out(id, carried_out);
        if carried_out.len() < actions.len() {
            self.restart(id);
        }
        actions
    }

    fn carry_out(&mut self, id: u64, actions: &[Action]) {
        let now = self.now;
        for action in actions {
            match action {
                Action::Timer(timer) => self.deadlines.get_mut(&id).unwrap().carry_out(timer, now),
                Action::Leadership(change) => {
                    self.leases.get_mut(&id).unwrap().carry_out(change, || now);
                }
                _ => {}
            }
            match *action {
                Action::Send { to, message } => {
                    let vote = match message {
                        Message::RequestVote(m) => Some((m.term, id)),
                        Message::RequestVoteResponse(m) if m.vote_granted => Some((m.term, to.0)),
                        _ => None,
                    };
                    if let Some((term, candidate)) = vote {
                        let earlier = *self.votes.entry((id, term)).or_insert(candidate);
                        assert_eq!(earlier, candidate, "node {id} votes twice in term {term}");
                    }
                    self.sent += 1;
                    self.queue.push_back((id, to.0, message));
                }
                Action::Leadership(Leadership::Gained { term, .. }) => {
                    let other = self.leaders.insert(term.0, id);
                    assert_eq!(other, None, "two leaders in term {term}");
                    let undisturbed = !self.checks_leases || self.lease_holders().is_empty();
                    assert!(undisturbed, "node {id} leads while another lease is valid");
                }
                _ => {}
            }
        }
        let single = !self.checks_leases || self.lease_holders().len() <= 1;
        assert!(single, "two leases are valid");
    }

    pub(crate) fn fire(&mut self, id: u64, timer: Timer) -> Actions {
        let number = self.node(id).raft.armed(timer).expect("the timer is set");
        self.step(id, Event::TimerFired { timer, number })
    }

    pub(crate) fn receive(&mut self, id: u64, from: u64, message: Message) {
        let from = NodeId(from);
        let _ = self.step(id, Event::Receive { from, message });
    }

    pub(crate) fn transfer(&mut self, from: u64, to: impl Into<Option<u64>>, stopped: bool) {
        let to = to.into().map(NodeId);
        let _ = self.step(from, Event::TransferLeadership { to, stopped });
    }

    /// Lets part one of each election timeout end.
    pub(crate) fn part_two(&mut self) {
        for id in self.ids() {
            if self.node(id).in_part_one() {
                let _ = self.fire(id, Election);
            }
        }
    }

    /// Cuts a link in one direction.
    pub(crate) fn cut_one_way(&mut self, from: u64, to: u64) {
        self.cut.insert((from, to));
    }

    pub(crate) fn cut(&mut self, a: u64, b: u64) {
        self.cut_one_way(a, b);
        self.cut_one_way(b, a);
    }

    pub(crate) fn isolate(&mut self, id: u64) {
        for other in self.ids() {
            if other != id {
                self.cut(id, other);
            }
        }
    }

    pub(crate) fn heal_between(&mut self, a: u64, b: u64) {
        self.cut.remove(&(a, b));
        self.cut.remove(&(b, a));
    }

    pub(crate) fn heal(&mut self) {
        self.cut.clear();
        self.lost = None;
    }

    /// Loses the messages in flight.
    pub(crate) fn lose_all(&mut self) {
        self.queue.clear();
    }

    /// Repeats the messages in flight, in reverse order.
    pub(crate) fn duplicate_reversed(&mut self) {
        let copies: Vec<_> = self.queue.iter().rev().copied().collect();
        self.queue.extend(copies);
    }

    /// Takes one message from the queue, and delivers it unless it is lost. Returns whether there
    /// was a message.
    pub(crate) fn deliver_one(&mut self) -> bool {
        let Some((from, to, message)) = self.queue.pop_front() else {
            return false;
        };
        let lost = self.lost.is_some_and(|lost| lost(from, to, &message));
        if !lost && !self.cut.contains(&(from, to)) {
            self.receive(to, from, message);
        }
        true
    }

    /// Delivers messages until none is left.
    pub(crate) fn deliver(&mut self) {
        for _ in 0..100_000 {
            if !self.deliver_one() {
                return;
            }
        }
        panic!("the nodes never stop sending");
    }

    /// Lets `id` campaign, and delivers all messages.
    pub(crate) fn campaign(&mut self, id: u64) {
        self.part_two();
        let _ = self.fire(id, Election);
        self.deliver();
    }

    /// Lets time pass. Timers expire when they are due, and messages take no time.
    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        self.deliver();
        loop {
            let due = |deadlines: &Deadlines<Duration>| deadlines.earliest();
            let next = self.deadlines.values().filter_map(due).min();
            let Some(next) = next.filter(|next| *next <= end) else {
                break;
            };
            self.now = next.max(self.now);
            for id in self.ids() {
                while let Some(event) = self.deadlines.get_mut(&id).unwrap().expire(self.now) {
                    let _ = self.step(id, event);
                    self.deliver();
                }
            }
        }
        self.now = end;
    }

    /// The nodes in the role of leader.
    pub(crate) fn leading(&self) -> Vec<u64> {
        let leads = |id: &u64| self.node(*id).role() == Leader;
        self.nodes.keys().copied().filter(leads).collect()
    }

    /// Asserts that `id` is the only leader and that no node is beyond `term`.
    #[track_caller]
    pub(crate) fn assert_led_by(&self, id: u64, term: u64) {
        assert_eq!((self.leading(), self.highest_term()), (vec![id], term));
    }

    /// The nodes with a valid lease.
    pub(crate) fn lease_holders(&self) -> Vec<u64> {
        let holds = |(id, lease): (&u64, &Lease<Duration>)| lease.valid_at(self.now).map(|_| *id);
        self.leases.iter().filter_map(holds).collect()
    }

    pub(crate) fn highest_term(&self) -> u64 {
        self.nodes.values().map(Node::term).max().unwrap()
    }

    /// Loses the messages that `lost` selects, until the cluster is healed.
    pub(crate) fn lose(&mut self, lost: fn(u64, u64, &Message) -> bool) {
        self.lost = Some(lost);
    }
}

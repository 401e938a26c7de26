//! Runs the supervisor through every order of events, against models of the [`node`] and of the
//! keeper on its [`host`].
//!
//! The search visits every state of the [`world`] that the [`moves`] reach with a limited number of
//! faults, and checks each action on the way. It then finds the longest path through the states of
//! each of the [`limits`]. A cycle among them is a wait without an end.
//!
//! It runs with and without `--once` and `--grace`, and injects each of 23 faults and requests at
//! every point. Among them are a lost lease, a process that hangs, leaves its group or cannot be
//! killed, a keeper or a supervisor that is suspended or killed, signals, a pause, a restore and a
//! transfer. A fault may end at any time, or never. A failure prints the steps that lead to it.
//!
//! With two faults in one history there are 86,000 states, and with three 1,048,000:
//!
//! ```sh
//! cargo test -p raft-cli --bin raft exec::supervisor -- --nocapture
//! ```
//!
//! The clock of the models advances in seconds, and only when no part has work to do, so a slow
//! part appears as one that is suspended and resumes. They assume that SIGKILL terminates a keeper.

mod host;
mod limits;
mod moves;
mod node;
mod world;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, Hasher};

use limits::{LIMITS, Limit, UNCONDITIONAL};
use moves::{FAULTS, Move, REPAIRS, TICK, WORK};
use world::World;

#[test]
fn every_order_of_events_with_two_faults_is_handled() {
    search(false, 2);
    search(true, 2);
}

#[test]
fn every_order_of_events_with_three_faults_is_handled() {
    search(false, 3);
}

#[test]
fn with_once_every_order_of_events_with_three_faults_is_handled() {
    search(true, 3);
}

fn search(once: bool, faults: usize) {
    for grace in [0, 2] {
        let mut graph = Graph::default();
        graph.explore(World::new(once, grace), faults);
        limits().for_each(|(bit, limit)| graph.check(bit, limit.situation, (limit.seconds)(grace)));
        let states = graph.states.len();
        let moves = graph.moves;
        let options = format!("once: {once}, grace: {grace}");
        println!("{options}, {states} states, {moves} moves");
        let failures = Vec::from_iter(graph.failures.into_values());
        assert!(failures.is_empty(), "{options}\n{}", failures.join("\n"));
    }
}

/// All limits, each with its bit in [`State::limits`].
fn limits() -> impl Iterator<Item = (usize, &'static Limit)> {
    UNCONDITIONAL.iter().chain(LIMITS).enumerate()
}

struct State {
    /// The state from which it was first reached, and the move.
    origin: Option<(usize, &'static str)>,
    /// A bit for each of the [`limits()`] that applies.
    limits: u32,
    /// The moves from here that are no faults.
    edges: Vec<Edge>,
}

#[derive(Clone, Copy)]
struct Edge {
    to: usize,
    name: &'static str,
}

#[derive(Default)]
struct Graph {
    states: Vec<State>,
    indexes: HashMap<u64, usize, BuildHasherDefault<Fingerprint>>,
    moves: usize,
    /// For each invariant or limit that is violated, the first example.
    failures: BTreeMap<&'static str, String>,
}

impl Graph {
    /// Visits the states in the order of the faults that they need, so that an example has as few
    /// as possible.
    fn explore(&mut self, start: World, faults: usize) {
        let mut layer = Vec::new();
        self.add(start, None, &mut layer);
        self.complete(&mut layer);
        for _ in 0..faults {
            for (index, world) in std::mem::take(&mut layer) {
                for fault in FAULTS.iter().filter(|next| (next.is_possible)(&world)) {
                    self.make(fault, index, &world, &mut layer);
                }
            }
            self.complete(&mut layer);
        }
    }

    /// Adds the states that follow those of `layer` without another fault.
    fn complete(&mut self, layer: &mut Vec<(usize, World)>) {
        let mut next = 0;
        while let Some((index, world)) = layer.get(next).cloned() {
            let is_possible = |next: &&Move| (next.is_possible)(&world);
            let mut moves = Vec::from_iter(WORK.iter().filter(is_possible));
            if moves.is_empty() {
                moves.push(&TICK);
            }
            moves.extend(REPAIRS.iter().filter(is_possible));
            for step in moves {
                if let Some(to) = self.make(step, index, &world, layer) {
                    self.states[index].edges.push(Edge {
                        to,
                        name: step.name,
                    });
                }
            }
            next += 1;
        }
    }

    /// Returns the state after the move, or `None` if the path ends there.
    fn make(
        &mut self,
        step: &Move,
        from: usize,
        world: &World,
        layer: &mut Vec<(usize, World)>,
    ) -> Option<usize> {
        let mut world = world.clone();
        (step.make)(&mut world);
        self.moves += 1;
        if let Some(invariant) = world.violation {
            if !self.failures.contains_key(invariant) {
                let path = self.path_to(from);
                let text = format!("violated: {invariant}{path}\n    {}", step.name);
                self.failures.insert(invariant, text);
            }
            return None;
        }
        (!world.has_exited).then(|| self.add(world, Some((from, step.name)), layer))
    }

    fn add(
        &mut self,
        world: World,
        origin: Option<(usize, &'static str)>,
        layer: &mut Vec<(usize, World)>,
    ) -> usize {
        let fingerprint = self.indexes.hasher().hash_one(&world);
        let index = match self.indexes.entry(fingerprint) {
            Entry::Occupied(known) => return *known.get(),
            Entry::Vacant(new) => *new.insert(self.states.len()),
        };
        let counted = limits().filter(|(bit, _)| *bit < UNCONDITIONAL.len() || !world.is_frozen);
        let applying = counted.filter(|(_, limit)| (limit.applies)(&world));
        self.states.push(State {
            origin,
            limits: applying.map(|(bit, _)| 1 << bit).sum(),
            edges: Vec::new(),
        });
        layer.push((index, world));
        index
    }

    fn path_to(&self, index: usize) -> String {
        match self.states[index].origin {
            None => String::new(),
            Some((from, name)) => format!("{}\n    {name}", self.path_to(from)),
        }
    }

    fn check(&mut self, limit: usize, situation: &'static str, seconds: u64) {
        let mut longest = vec![None; self.states.len()];
        let is_too_long = |index: &usize| self.longest(limit, *index, &mut longest).0 > seconds;
        let Some(mut index) = (0..self.states.len()).find(is_too_long) else {
            return;
        };
        let path = self.path_to(index);
        let mut text = format!("for more than {seconds} s, {situation}{path}\n  and from then on");
        while let Some((_, Some(edge))) = longest[index].take() {
            text = format!("{text}\n    {}", edge.name);
            index = edge.to;
        }
        self.failures.insert(situation, text);
    }

    /// For how many seconds the situation can last from this state on, and the first move of that
    /// path.
    fn longest(
        &self,
        limit: usize,
        index: usize,
        known: &mut [Option<(u64, Option<Edge>)>],
    ) -> (u64, Option<Edge>) {
        if self.states[index].limits & (1 << limit) == 0 {
            return (0, None);
        }
        if let Some(longest) = known[index] {
            return longest;
        }
        // A path that returns to this state never ends.
        known[index] = Some((u64::MAX, None));
        let mut longest = (0, None);
        for edge in &self.states[index].edges {
            let rest = self.longest(limit, edge.to, known).0;
            let seconds = rest.saturating_add((edge.name == TICK.name).into());
            if seconds > longest.0 {
                longest = (seconds, Some(*edge));
            }
        }
        known[index] = Some(longest);
        longest
    }
}

/// The standard hasher would take most of the search's time in a build without optimization.
#[derive(Default)]
struct Fingerprint(u64);

impl Hasher for Fingerprint {
    fn write_u64(&mut self, value: u64) {
        // An odd multiplier with evenly spread bits, from the golden ratio.
        let mixed = (self.0 ^ !value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ (mixed >> 29);
    }

    fn write_u8(&mut self, value: u8) {
        self.write_u64(value as u64);
    }

    fn write_usize(&mut self, value: usize) {
        self.write_u64(value as u64);
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u8(*byte));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

//! Tests of elections under known network and machine failures.
//!
//! T is 150 ms, a heartbeat comes every T/10, and messages take 1 to 10 ms. The fault begins at 2
//! s. Node 0 is the leader at that time.

mod machines;
mod messages;
mod networks;
mod table;

use std::time::Duration;

use raft_core::config::Protocol;
use raft_core::{Action, Leadership, NodeId, Options, Term};
use raft_driver_sim::{Conditions, Observation, Observer, Settings, Time, World};

const MS: Duration = Duration::from_millis(1);
const S: Duration = Duration::from_secs(1);
const T: Duration = Duration::from_millis(150);
const SEEDS: std::ops::RangeInclusive<u64> = 1..=3;

/// The times of all elections.
#[derive(Default)]
struct Elections(Vec<Time>);

impl Observer for Elections {
    fn observe(&mut self, time: Time, _: NodeId, observation: Observation<'_>) {
        if matches!(
            observation,
            Observation::Action(Action::Leadership(Leadership::Gained { .. }))
        ) {
            self.0.push(time);
        }
    }
}

/// A world with a leader, at 2 s.
struct Scene {
    world: World<Elections>,
    /// Maps the node numbers of the test, in which 0 is the initial leader, to actual node ids.
    names: Vec<NodeId>,
    began: Time,
    term: Term,
}

fn settings(nodes: usize, protocol: Protocol) -> Settings {
    Settings {
        nodes,
        options: Options {
            heartbeat_interval: T / 10,
            election_timeout: T,
            protocol,
            ..Options::default()
        },
        ..Settings::default()
    }
    .with_conditions(Conditions::delay(MS..=10 * MS))
}

impl Scene {
    fn new(nodes: usize, seed: u64) -> Self {
        Self::with(&settings(nodes, Protocol::Standard), seed)
    }

    fn with(settings: &Settings, seed: u64) -> Self {
        let mut world =
            World::observed(settings, seed, Elections::default()).expect("valid settings");
        world.run_for(2 * S).expect("no bug");
        let (leader, term) = world.leader().expect("a leader after 2 s");
        let others = world.node_ids().filter(|node| *node != leader);
        Scene {
            names: std::iter::once(leader).chain(others).collect(),
            began: world.now(),
            term,
            world,
        }
    }

    fn node(&self, name: usize) -> NodeId {
        self.names[name]
    }

    fn run(&mut self, duration: Duration) {
        self.world
            .run_for(duration)
            .unwrap_or_else(|violation| panic!("{violation}"));
    }

    /// The number of leaders elected since the fault.
    fn changes(&self) -> usize {
        self.elected_since(self.began)
    }

    fn elected_since(&self, time: Time) -> usize {
        self.world
            .observer()
            .0
            .iter()
            .filter(|elected| **elected > time)
            .count()
    }

    fn term_growth(&self) -> u64 {
        self.world.highest_term().0 - self.term.0
    }

    /// Runs for 40 s. Returns how many leaders were elected in the last 20 s, and whether some node
    /// held a valid lease throughout them.
    fn second_half(&mut self) -> (usize, bool) {
        self.run(20 * S);
        let half = self.world.now();
        let mut led = true;
        for _ in 0..200 {
            self.run(100 * MS);
            let holds = |node: &NodeId| self.world.lease(*node).is_some();
            led &= self.names.iter().any(holds);
        }
        (self.elected_since(half), led)
    }
}

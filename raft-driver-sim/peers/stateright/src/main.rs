//! Model-checks the real `Raft` with stateright: run `cargo run --release` in this directory.
//!
//! Any message that was ever sent may arrive at any time, any timer may fire, and any node may
//! restart from its disk. No term may have two leaders. The program fails unless that holds with a
//! correct driver, and is violated by a driver that does not persist votes.
//!
//! All searches have one term. Plain Raft runs on three nodes, with both drivers, and the default
//! protocol on two. The counterexample's steps are printed.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, Hasher};
use std::process::ExitCode;

use raft_core::config::Protocol;
use raft_core::state::State;
use raft_core::{Action, Actions, Config, Event, HardState, Leadership, LogPosition, Membership};
use raft_core::{Message, NodeId, Options, Raft, Term, Timer};
use stateright::{Checker, Model, Property};

const SAFETY: &str = "no term has two leaders";
const ELECTED: &str = "a leader is elected";

/// A constant generator. Randomness affects only the lengths of timers, which the model ignores,
/// and the first pre-vote nonce.
#[derive(Clone, Debug)]
struct Zeros;

impl rand_core::TryRng for Zeros {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(0)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(0)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill(0);
        Ok(())
    }
}

#[derive(Clone, Debug)]
struct Host {
    raft: Raft<Zeros>,
    disk: HardState,
}

impl Host {
    /// What identifies a state. The numbers of the timers are left out, because they only grow, so
    /// no state would ever repeat.
    fn key(&self) -> (&State, [bool; 3], HardState) {
        let armed = Timer::ALL.map(|timer| self.raft.armed(timer).is_some());
        (self.raft.state(), armed, self.disk)
    }
}

impl Hash for Host {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.key().hash(hasher);
    }
}

impl PartialEq for Host {
    fn eq(&self, other: &Host) -> bool {
        self.key() == other.key()
    }
}

#[derive(Clone, Debug, Default, Hash, PartialEq)]
struct World {
    /// Node ids count from 0, and are indexes into this list.
    hosts: Vec<Host>,
    /// Every message that was ever sent, with its receiver and its sender. It is sorted, so that
    /// the order of sending does not matter, and a state always lists its transitions in the same
    /// order.
    network: Vec<(NodeId, NodeId, Message)>,
    /// Every election that was ever won.
    leaders: BTreeSet<(Term, NodeId)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Receive(NodeId, NodeId, Message),
    Fire(NodeId, Timer),
    Restart(NodeId),
}

#[derive(Clone, Copy, Debug)]
struct Cluster {
    protocol: Protocol,
    nodes: u64,
    terms: u64,
    persists_votes: bool,
}

impl Cluster {
    fn start(&self, id: NodeId, disk: HardState) -> (Host, Actions) {
        let options = Options {
            protocol: self.protocol,
            ..Options::default()
        };
        let config = Config::new(id, options).expect("valid options");
        let ids = Vec::from_iter((0..self.nodes).map(NodeId));
        let members = Membership::new(&ids).expect("valid members");
        let restored = Raft::restore(config, members, disk, LogPosition::default(), Zeros);
        let (raft, actions) = restored.expect("a valid state");
        (Host { raft, disk }, actions)
    }

    /// The driver. A crash between two actions needs no step of its own: `Persist` precedes all
    /// messages, and any message may be lost.
    fn execute(&self, world: &mut World, id: NodeId, actions: Actions) {
        for action in actions {
            match action {
                Action::Persist(mut state) => {
                    if !self.persists_votes {
                        state.voted_for = None;
                    }
                    world.hosts[id.0 as usize].disk = state;
                }
                Action::Send { to, message } => world.network.push((to, id, message)),
                Action::Leadership(Leadership::Gained { term, .. }) => {
                    world.leaders.insert((term, id));
                }
                _ => {}
            }
        }
        // `Message` is not `Ord`, so its hash gives the order.
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        world
            .network
            .sort_by_cached_key(|message| hasher.hash_one(message));
        world.network.dedup();
    }
}

impl Model for Cluster {
    type State = World;
    type Action = Step;

    fn init_states(&self) -> Vec<World> {
        let mut world = World::default();
        for id in (0..self.nodes).map(NodeId) {
            let (host, actions) = self.start(id, HardState::first_boot());
            world.hosts.push(host);
            self.execute(&mut world, id, actions);
        }
        vec![world]
    }

    fn actions(&self, world: &World, steps: &mut Vec<Step>) {
        for &(to, from, message) in &world.network {
            steps.push(Step::Receive(to, from, message));
        }
        for id in (0..self.nodes).map(NodeId) {
            steps.extend(Timer::ALL.map(|timer| Step::Fire(id, timer)));
            steps.push(Step::Restart(id));
        }
    }

    fn next_state(&self, world: &World, step: Step) -> Option<World> {
        let (Step::Receive(id, ..) | Step::Fire(id, _) | Step::Restart(id)) = step;
        let mut world = world.clone();
        let host = &mut world.hosts[id.0 as usize];
        let actions = match step {
            Step::Receive(_, from, message) => host.raft.step(Event::Receive { from, message }),
            Step::Fire(_, timer) => {
                let number = host.raft.armed(timer)?;
                host.raft.step(Event::TimerFired { timer, number })
            }
            Step::Restart(_) => {
                let (restarted, actions) = self.start(id, host.disk);
                *host = restarted;
                actions
            }
        };
        self.execute(&mut world, id, actions);
        Some(world)
    }

    /// Heartbeat rounds and pre-vote nonces need bounds too, because both grow without limit within
    /// one term.
    fn within_boundary(&self, world: &World) -> bool {
        let mut states = world.hosts.iter().map(|host| host.raft.state());
        states.all(|state| {
            state.current_term().0 <= self.terms
                && state.round().0 <= 1
                && state.pre_vote_nonce() <= 1
        })
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(SAFETY, |_, world: &World| {
                world.leaders.iter().is_sorted_by(|a, b| a.0 < b.0)
            }),
            // Without this, bounds that allow no election would pass.
            Property::sometimes(ELECTED, |_, world: &World| !world.leaders.is_empty()),
        ]
    }
}

fn main() -> ExitCode {
    // Without reductions, three nodes of the default protocol have too many states.
    for (protocol, nodes, terms, persists_votes) in [
        (Protocol::Plain, 3, 1, true),
        (Protocol::Standard, 2, 1, true),
        (Protocol::Plain, 3, 1, false),
    ] {
        let cluster = Cluster {
            protocol,
            nodes,
            terms,
            persists_votes,
        };
        let checker = cluster.checker().spawn_bfs().join();
        println!("{cluster:?}: {} states", checker.unique_state_count());
        let counterexample = checker.discovery(SAFETY);
        let is_safe = counterexample.is_none();
        match counterexample {
            None => println!("  {SAFETY}"),
            Some(path) => {
                println!("  these steps elect two leaders in one term:");
                for step in path.into_actions() {
                    println!("    {step:?}");
                }
            }
        }
        if is_safe != persists_votes || checker.discovery(ELECTED).is_none() {
            println!("  FAILED: expected an election, and two leaders exactly if votes are lost");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

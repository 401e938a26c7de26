//! A simulated cluster whose faults come from the input instead of a random generator.
//!
//! The input loses, delays and repeats messages, crashes and stops nodes between any two actions,
//! transfers leadership, and changes clocks and disks. If the nodes replicate a log, it also
//! proposes commands, takes snapshots and changes the members. The simulator's checker looks at
//! every step. The input can end all faults; then a leader must be elected, and every member must
//! apply a new command.

use core::time::Duration;

use arbitrary::Arbitrary;
use raft_core::config::Protocol;
use raft_core::log::Change;
use raft_core::state::State;
use raft_core::{LogIndex, NodeId, Options};
use raft_driver_sim::campaign::scenario::{Fault, NodeFault, Nodes};
use raft_driver_sim::timeline::{Header, header_of};
use raft_driver_sim::{
    Chance, ClockRate, Conditions, DiskOptions, LogOptions, Observer, Settings, Syncing, World,
};

use crate::picture::Scene;

/// T.
const T: Duration = Duration::from_millis(500);
/// The unit of the input's times.
const UNIT: Duration = Duration::from_millis(10);
/// How many T a cluster may take to recover after the last fault. Elections often fail in a row,
/// because the input chooses the seed of the timers.
const PATIENCE: u32 = 100;
/// Further operations of an input are ignored.
const MAX_OPERATIONS: usize = 200;

/// A cluster and what happens to it.
#[derive(Debug, Arbitrary)]
pub struct Run {
    nodes: u8,
    plain: bool,
    longest_lease: bool,
    witnesses: u8,
    seed: u16,
    disks_pipeline: bool,
    faults_end: bool,
    log: Option<Log>,
    operations: Vec<Operation>,
}

#[derive(Clone, Copy, Debug, Arbitrary)]
struct Log {
    joining: u8,
    window: u8,
}

#[derive(Clone, Copy, Debug, Arbitrary)]
enum Operation {
    Wait(u8),
    /// Changes what happens to messages from one node to another. Without `to`: from and to all
    /// nodes.
    Link {
        from: u8,
        to: Option<u8>,
        fate: Fate,
    },
    Fault {
        node: u8,
        kind: u8,
        number: u8,
    },
}

/// What happens to messages.
#[derive(Clone, Copy, Debug, Arbitrary)]
enum Fate {
    Delivered,
    Lost,
    /// Each message arrives this many units later.
    Late(u8),
    /// Each message arrives twice, within this many units.
    Repeated(u8),
}

impl Fate {
    fn conditions(self) -> Option<Conditions> {
        let moment = UNIT / 10;
        let fair = Conditions::delay(moment..=moment);
        match self {
            Fate::Delivered => None,
            Fate::Lost => Some(fair.with_loss(Chance::ALWAYS)),
            Fate::Late(units) => {
                let delay = moment + UNIT * u32::from(units);
                Some(Conditions::delay(delay..=delay))
            }
            Fate::Repeated(units) => {
                let range = moment..=moment + UNIT * u32::from(units);
                Some(Conditions::delay(range).with_duplication(Chance::ALWAYS))
            }
        }
    }
}

impl Scene for Run {
    fn header(&self) -> Option<Header> {
        Some(header_of(&self.settings(), self.seed.into()))
    }

    fn run<O: Observer>(&self, observer: O) -> Result<(), String> {
        let settings = self.settings();
        let world = World::observed(&settings, self.seed.into(), observer);
        let mut world = world.expect("valid settings");
        for operation in self.operations.iter().take(MAX_OPERATIONS) {
            apply(&mut world, &settings, *operation);
            if let Some(violation) = world.violation() {
                return Err(violation.to_string());
            }
        }
        if self.faults_end {
            world.end_faults(&settings);
            let end = world.now() + T * PATIENCE;
            let entries = world.node_ids().flat_map(|node| world.entries(node));
            let newest = entries.filter_map(|entry| entry.command).max();
            let recovered = world.run_until_or(end, |world| {
                let leader = world.agreed_leader().and_then(|leader| world.state(leader));
                leader.is_some_and(|leader| self.log.is_none() || all_apply(world, leader, newest))
            });
            if !recovered.map_err(|violation| violation.to_string())? {
                return Err("the cluster did not recover after the last fault".to_owned());
            }
        }
        Ok(())
    }
}

impl Run {
    fn settings(&self) -> Settings {
        let nodes = usize::from(self.nodes % 5) + 1;
        let plain = self.plain;
        let options = Options {
            election_timeout: T,
            heartbeat_interval: T / 10,
            lease: (self.longest_lease && !plain).then_some(T * 99 / 101),
            protocol: if plain {
                Protocol::Plain
            } else {
                Protocol::Standard
            },
            window: self.log.map_or(1, |log| 1 + u32::from(log.window)),
            ..Options::default()
        };
        // Node 0 is no witness, so that a leader can be elected.
        let witnesses = (1..nodes as u64).filter(|id| self.witnesses & 1 << id != 0);
        let witness = Options {
            witness: true,
            ..options
        };
        Settings {
            nodes,
            options,
            node_options: witnesses.map(|id| (NodeId(id), witness)).collect(),
            disk: DiskOptions {
                syncing: if self.disks_pipeline {
                    Syncing::Pipelines
                } else {
                    Syncing::Blocks
                },
                ..DiskOptions::default()
            },
            log: self.log.map(|log| LogOptions {
                joining: usize::from(log.joining) % nodes,
                propose_every: Some(T),
                ..LogOptions::default()
            }),
            ..Settings::default()
        }
        .with_conditions(Conditions::delay(UNIT / 10..=UNIT / 10))
    }
}

/// Whether the last entry that each member has applied is a command after `newest`.
fn all_apply<O: Observer>(world: &World<O>, leader: &State, newest: Option<u64>) -> bool {
    leader.membership().iter().all(|node| {
        let last = world.entry(node, world.applied(node));
        last.and_then(|entry| entry.command) > newest
    })
}

fn apply<O: Observer>(world: &mut World<O>, settings: &Settings, operation: Operation) {
    let id = |node: u8| NodeId(u64::from(node) % settings.nodes as u64);
    match operation {
        // The caller asks for the violation.
        Operation::Wait(units) => _ = world.run_for(UNIT * units.into()),
        Operation::Link {
            from,
            to: Some(to),
            fate,
        } => world.set_link_conditions(id(from), id(to), fate.conditions()),
        Operation::Link {
            from: node,
            to: None,
            fate,
        } => {
            for other in world.node_ids() {
                world.set_link_conditions(id(node), other, fate.conditions());
                world.set_link_conditions(other, id(node), fate.conditions());
            }
        }
        Operation::Fault { node, kind, number } => {
            // Plain Raft changes no members, because removed nodes would disturb the others.
            let kinds = match (settings.log, settings.options.protocol) {
                (None, _) => 13,
                (_, Protocol::Plain) => 16,
                (_, Protocol::Standard) => 19,
            };
            let fault = fault(kind % kinds, number, id(number));
            let who = match settings.log {
                Some(_) if node > 127 => Nodes::Leader,
                _ => Nodes::These(vec![id(node)]),
            };
            // If the longest log is that of a witness, no candidate may be up to date.
            if !matches!(fault, NodeFault::Log(_)) || !settings.options_of(id(node)).witness {
                world.inject(&Fault::Node(who, fault));
            }
        }
    }
}

fn fault(kind: u8, number: u8, to: NodeId) -> NodeFault {
    match kind {
        0 => NodeFault::Crash,
        1 => NodeFault::CrashAfter((number % 16).into()),
        2 => NodeFault::Kill,
        3 => NodeFault::Restart,
        4 => NodeFault::PauseAfter((number % 16).into()),
        5 => NodeFault::Resume,
        6 | 7 => NodeFault::Transfer {
            to: (number & 8 != 0).then_some(to),
            stopped: kind.is_multiple_of(2),
        },
        8 => NodeFault::ForbidCampaigns,
        9 => NodeFault::AllowCampaigns,
        // Up to 1 % slower or faster.
        10 => NodeFault::Clock(ClockRate::millionths(
            990_000 + u32::from(number % 21) * 1_000,
        )),
        11 => NodeFault::Log(LogIndex((number % 4).into())),
        12 => NodeFault::Disk(UNIT * number.into()..=UNIT * number.into()),
        13 => NodeFault::LogDisk(UNIT * number.into()..=UNIT * number.into()),
        14 => NodeFault::Propose(1 + u32::from(number % 16)),
        15 => NodeFault::Compact {
            keep: (number % 16).into(),
        },
        16 => NodeFault::Change(Change::AddLearner(to)),
        17 => NodeFault::Change(Change::Promote(to)),
        _ => NodeFault::Change(Change::Remove(to)),
    }
}

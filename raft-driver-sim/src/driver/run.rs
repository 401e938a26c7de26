//! The event loop of one run: the steps of its script, the recovery from them, and the drill.

use core::time::Duration;

use raft_core::{NodeId, Packet, Record};

use super::drills::Drilling;
use super::durability::Durability;
use super::history::History;
use super::links::Links;
use super::panics::{self, Panics};
use super::process::{Input, Machine};
use super::script::{Action, Loss, Script, Setup, Step};
use super::search::Departures;
use super::steps::Jitter;
use super::{Driver, Job, Totals};
use crate::cluster::{Agenda, address};
use crate::conformance::NodeConformance;
use crate::random::{Random, Stream};
use crate::time::Time;
use crate::timeline::{self, Header, Recording, What};

/// Far more than a run needs. It stops a driver that never waits, and traffic that multiplies.
const MAX_EVENTS: u64 = 5_000_000;

/// The last step has this long to take effect, if it waits for a packet, a poll or a write.
const LAST_STEP_TIME: Duration = Duration::from_millis(20);

pub(super) fn id(node: usize) -> NodeId {
    NodeId(node as u64)
}

pub(super) enum Event {
    Step(Action),
    EndFaults,
    /// Checks how far the cluster has recovered, and sends the next requests.
    Recover,
    Start(usize),
    /// Gives a process some of its inputs, and polls it once.
    Turn(usize),
    Arrival {
        from: usize,
        to: usize,
        packet: Packet,
    },
    /// The task with this number is due, unless its process has crashed.
    Task {
        node: usize,
        number: u64,
    },
    Resume(usize),
    /// Only for the recording, because a link knows when its cut ends.
    Heal {
        from: usize,
        to: usize,
    },
}

pub(super) enum Task<D> {
    Work(Job<D>),
    Finish(Input<D>),
    /// Shows what a process has lost that has survived a failed write or sync.
    CutPower,
}

pub(super) struct Run<D> {
    pub(super) setup: Setup,
    pub(super) now: Time,
    pub(super) agenda: Agenda<Event>,
    pub(super) events: u64,
    /// How many tasks have been scheduled.
    pub(super) tasks: u64,
    /// When all faults so far will have ended by themselves.
    pub(super) quiet_at: Time,
    /// When the last packet so far arrives.
    pub(super) last_arrival: Time,
    pub(super) random: Random,
    pub(super) jitter: Option<Jitter>,
    pub(super) is_noisy: bool,
    pub(super) links: Links,
    pub(super) machines: Vec<Machine<D>>,
    /// The node that `Who::Leader` has last stood for.
    pub(super) last_leader: usize,
    pub(super) drilling: Drilling,
    pub(super) history: History,
    /// The id of the first request since the faults, or since the latest stage of the drill.
    pub(super) first_recovery_request: u64,
    pub(super) durability: Durability,
    pub(super) conformance: NodeConformance,
    pub(super) totals: Totals,
    pub(super) panics: Panics,
    /// `None` unless the run is searched.
    pub(super) departures: Option<Departures>,
    /// `None` unless the run is recorded.
    pub(super) records: Option<Vec<timeline::Record>>,
}

impl<D: Driver> Run<D> {
    pub(super) fn new(script: &Script) -> Self {
        panics::install_hook();
        let setup = script.setup;
        let mut agenda = Agenda::new();
        // A step precedes all other events of its time, because it is scheduled first.
        for &Step(time, action) in &script.steps {
            agenda.push(time, Event::Step(action));
        }
        let last_step = script.steps.last().map(|Step(time, _)| *time);
        agenda.push(
            last_step.unwrap_or_default() + LAST_STEP_TIME,
            Event::EndFaults,
        );
        let machine = |index| Machine::new(Random::new(setup.seed, Stream::Disk { index }));
        Run {
            setup,
            now: Time::default(),
            agenda,
            events: 0,
            tasks: 0,
            quiet_at: Time::default(),
            last_arrival: Time::default(),
            random: Random::new(setup.seed, Stream::Walk { stint: 0 }),
            jitter: None,
            is_noisy: false,
            links: Links::new(&setup),
            machines: (0..setup.nodes).map(machine).collect(),
            last_leader: 0,
            drilling: Drilling::new(setup.drill),
            history: History::default(),
            first_recovery_request: 0,
            durability: Durability::default(),
            conformance: NodeConformance::new(setup.nodes, setup.voters),
            totals: Totals::default(),
            panics: Panics::Silent,
            departures: None,
            records: None,
        }
    }

    /// Runs until the cluster has recovered from the faults, or until the first violation.
    pub(super) fn complete(&mut self) -> Result<(), String> {
        let result = self.run_events();
        let result = result.map_err(|error| format!("at {} s: {error}", self.now));
        for machine in &mut self.machines {
            machine.drop_process();
        }
        // A wrong reply explains more than the failure to recover that may follow it.
        self.history.check_order().and(result)
    }

    fn run_events(&mut self) -> Result<(), String> {
        for node in self.nodes() {
            self.machines[node].first = Some(self.first_record(node)?);
            self.agenda.push(self.now, Event::Start(node));
        }
        while self.events < MAX_EVENTS {
            let (Some(time), Some(event)) = (self.agenda.due(), self.agenda.pop()) else {
                unreachable!("the end of the faults or the recovery is always scheduled");
            };
            self.now = time;
            self.events += 1;
            match event {
                Event::Step(action) => self.perform(action),
                Event::EndFaults => self.end_faults(),
                Event::Recover if self.advance_recovery()? => return self.restart_all(),
                Event::Recover => {}
                Event::Start(node) => self.start(node)?,
                Event::Turn(node) => self.turn(node)?,
                Event::Arrival { from, to, packet } => self.arrive(from, to, packet)?,
                Event::Task { node, number } => self.run_task(node, number)?,
                Event::Resume(node) => self.resume(node),
                Event::Heal { from, to } => self.record_healing(from, to),
            }
        }
        Err(format!(
            "the cluster is still busy after {MAX_EVENTS} events: a driver never waits, or its packets multiply"
        ))
    }

    /// Shows whether the disks hold what the run has stored last, without a step for that.
    fn restart_all(&mut self) -> Result<(), String> {
        for node in self.nodes() {
            if self.machines[node].process.is_some() {
                self.halt(node, Loss::AllUnsynced);
                let started = self.start(node);
                started
                    .map_err(|error| format!("after the power cut that ends each run, {error}"))?;
            }
        }
        Ok(())
    }

    pub(super) fn nodes(&self) -> core::ops::Range<usize> {
        0..self.setup.nodes
    }

    /// Returns when a fault of this length ends, and keeps the recovery from beginning before.
    pub(super) fn disturb(&mut self, length: Duration) -> Time {
        let end = self.now + length;
        self.quiet_at = self.quiet_at.max(end);
        end
    }

    pub(super) fn record(&mut self, node: usize, what: What) {
        let Some(records) = &mut self.records else {
            return;
        };
        let shows_state = matches!(what, What::Started {} | What::Event(_) | What::Action(_));
        let process = self.machines[node].process.as_ref().filter(|_| shows_state);
        records.push(timeline::Record {
            t: self.now.as_nanos(),
            node: id(node),
            what,
            state: process.map(|process| process.driver.state().clone()),
        });
    }

    pub(super) fn into_recording(self) -> Recording {
        let header = Header {
            seed: Some(self.setup.seed),
            end: Some(self.now.as_nanos()),
            ..Header::of_config(&self.setup.config(id(0)), self.nodes().map(id))
        };
        let records = self.records.unwrap_or_default();
        Recording { header, records }
    }

    pub(super) fn first_record(&self, node: usize) -> Result<Record, String> {
        if node >= self.setup.voters {
            return Ok(Record::joining(id(node)));
        }
        let voters: Vec<_> = (0..self.setup.voters)
            .map(|voter| (id(voter), address(id(voter))))
            .collect();
        Record::bootstrap(id(node), &voters, D::initial_state()).map_err(|error| error.to_string())
    }
}

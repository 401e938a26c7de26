//! The event loop of one run.
//!
//! Each call of `Driver::poll` is an event of its own and takes simulated time, so that any input or fault can fall between two outputs.

use core::time::Duration;
use std::collections::VecDeque;

use raft_core::{Config, Limits, NodeId, Options, Packet, Record};

use super::drills::Drill;
use super::faults::Plan;
use super::history::History;
use super::votes::Votes;
use super::{Completion, Driver, Error, Job, Output, Reply, Request, SimDir, Start, Totals};
use crate::cluster::{Agenda, address};
use crate::random::{Random, Stream};
use crate::replicated::attempt;
use crate::settings::Conditions;
use crate::time::Time;
use crate::timeline::{self, Header, Recording, What};
use crate::world::Network;

pub(super) const NODES: usize = 5;
/// The other nodes join.
const INITIAL_VOTERS: usize = 3;
/// Far more than a run needs. It stops a driver that never waits, and traffic that multiplies.
const MAX_EVENTS: u64 = 5_000_000;

pub(super) fn id(node: usize) -> NodeId {
    NodeId(node as u64)
}

fn config(node: usize) -> Config {
    Config::new(id(node), Options::default()).expect("the default options are valid")
}

pub(super) enum Event<D> {
    Start(usize),
    /// Gives a process some of its inputs, and polls it once.
    Turn(usize),
    Arrival {
        from: usize,
        to: usize,
        packet: Packet,
    },
    /// `starts` identifies the process on its machine, so that a job does not outlive a crash.
    Work {
        node: usize,
        starts: u32,
        job: Job<D>,
    },
    Finished {
        node: usize,
        starts: u32,
        input: Input<D>,
    },
    Resume(usize),
    Fault,
    Client,
}

pub(super) enum Input<D> {
    Packet(usize, Packet),
    Export(usize, Packet, Vec<u8>),
    Request(u64, Request),
    Finished(Completion<D>),
}

pub(super) struct Machine<D> {
    pub(super) disk: SimDir,
    pub(super) process: Option<Process<D>>,
    starts: u32,
    /// The record for the next start, if the disk is empty.
    pub(super) first: Option<Record>,
}

pub(super) struct Process<D> {
    pub(super) driver: D,
    started: Time,
    inbox: VecDeque<Input<D>>,
    /// The time of the next turn. A `Turn` at any other time is obsolete.
    due: Option<Time>,
    pub(super) is_paused: bool,
    /// The process crashes after this many further outputs.
    pub(super) outputs_left: Option<u64>,
}

pub(super) struct Run<D> {
    seed: u64,
    pub(super) plan: Plan,
    pub(super) drill: Drill,
    pub(super) random: Random,
    pub(super) now: Time,
    pub(super) agenda: Agenda<Event<D>>,
    pub(super) network: Network,
    pub(super) machines: Vec<Machine<D>>,
    pub(super) history: History,
    /// The id of the first request since the faults, or since the latest stage of the drill.
    pub(super) first_recovery_request: u64,
    pub(super) votes: Votes,
    pub(super) totals: Totals,
    /// `None` unless the run is recorded.
    pub(super) records: Option<Vec<timeline::Record>>,
}

impl<D: Driver> Run<D> {
    pub(super) fn new(seed: u64, totals: Totals) -> Self {
        let mut random = Random::new(seed, Stream::Script);
        let machine = |index| Machine {
            disk: SimDir::new(Random::new(seed, Stream::Disk { index })),
            process: None,
            starts: 0,
            first: None,
        };
        let healthy = Conditions::default();
        let drill = Drill::new(seed, Plan::FAULTS.end);
        let mut plan = Plan::draw(&mut random);
        if drill.will_slow_jobs() {
            plan.limits.request_timeout = Limits::default().request_timeout;
        }
        Run {
            seed,
            plan,
            drill,
            random,
            now: Time::default(),
            agenda: Agenda::new(),
            network: Network::new(NODES, healthy, healthy, Random::new(seed, Stream::Network)),
            machines: (0..NODES).map(machine).collect(),
            history: History::default(),
            first_recovery_request: 0,
            votes: Votes::default(),
            totals,
            records: None,
        }
    }

    /// Runs until the cluster has recovered from the faults, or until the first violation.
    pub(super) fn complete(&mut self) -> Result<(), String> {
        let result = self.run_events();
        let result = result.map_err(|error| format!("at {} s: {error}", self.now));
        // A wrong reply explains more than the failure to recover that may follow it.
        self.history.check_order().and(result)
    }

    fn run_events(&mut self) -> Result<(), String> {
        for node in 0..NODES {
            self.machines[node].first = Some(Self::first_record(node)?);
            self.agenda.push(self.now, Event::Start(node));
        }
        self.agenda.push(self.now, Event::Client);
        self.agenda.push(Plan::FAULTS.start, Event::Fault);
        for _ in 0..MAX_EVENTS {
            let (Some(time), Some(event)) = (self.agenda.due(), self.agenda.pop()) else {
                unreachable!("a client event is always scheduled");
            };
            self.now = time;
            match event {
                Event::Start(node) => self.start(node)?,
                Event::Turn(node) => self.turn(node)?,
                Event::Arrival { from, to, packet } => self.arrive(from, to, packet)?,
                Event::Work { node, starts, job } if self.runs(node, starts) => {
                    self.work(node, job)?
                }
                Event::Finished {
                    node,
                    starts,
                    input,
                } if self.runs(node, starts) => self.deliver(node, input),
                Event::Work { .. } | Event::Finished { .. } => {}
                Event::Resume(node) => self.resume(node),
                Event::Fault => self.inject_fault(),
                Event::Client if self.now < Plan::FAULTS.end => self.send_random_request(),
                Event::Client if self.advance_recovery()? => return Ok(()),
                Event::Client => {}
            }
        }
        Err(format!(
            "the cluster is still busy after {MAX_EVENTS} events: a driver never waits, or its packets multiply"
        ))
    }

    fn runs(&self, node: usize, starts: u32) -> bool {
        self.machines[node].process.is_some() && self.machines[node].starts == starts
    }

    /// Runs code of the user. Returns `None` if the node has crashed in it, because a dead process has neither outputs nor errors.
    pub(super) fn call<T>(
        &mut self,
        node: usize,
        what: &str,
        code: impl FnOnce(&mut Machine<D>) -> Result<T, Error>,
    ) -> Result<Option<T>, String> {
        let machine = &mut self.machines[node];
        let result = attempt(|| Ok(code(machine).map_err(|error| error.to_string())));
        if machine.disk.is_dead() {
            self.crash(node);
            return Ok(None);
        }
        match result {
            Ok(Ok(value)) => Ok(Some(value)),
            Ok(Err(error)) | Err(error) => Err(format!("node {node} fails {what}: {error}")),
        }
    }

    fn start(&mut self, node: usize) -> Result<(), String> {
        let first = self.machines[node].first.take();
        self.machines[node].starts += 1;
        let start = Start {
            config: config(node),
            limits: self.plan.limits,
            seed: self.random.below(u64::MAX),
            first,
            disk: self.machines[node].disk.clone(),
        };
        let hint = match start.first {
            Some(_) => "",
            None => {
                "\nThe node was restarting after a crash. Is every record durable before `synced`, and is a `Rewrite` atomic?"
            }
        };
        let started = self.call(node, "to start", |_| D::start(start));
        let Some(driver) = started.map_err(|error| error + hint)? else {
            return Ok(());
        };
        let remembered = self
            .votes
            .check_restart(id(node), driver.state().hard_state())
            .and(check_database(node, &driver));
        self.machines[node].process = Some(Process {
            driver,
            started: self.now,
            inbox: VecDeque::new(),
            due: None,
            is_paused: false,
            outputs_left: None,
        });
        self.record(node, What::Started {});
        self.wake(node, Duration::ZERO);
        remembered
    }

    /// Schedules a turn after this time and one step, unless an earlier one is due.
    pub(super) fn wake(&mut self, node: usize, after: Duration) {
        let time = self.now + after + self.plan.step(&mut self.random);
        if let Some(process) = &mut self.machines[node].process
            && process.due.is_none_or(|due| time < due)
        {
            process.due = Some(time);
            self.agenda.push(time, Event::Turn(node));
        }
    }

    pub(super) fn deliver(&mut self, node: usize, input: Input<D>) {
        if let Some(process) = &mut self.machines[node].process {
            process.inbox.push_back(input);
            self.wake(node, Duration::ZERO);
        }
    }

    fn turn(&mut self, node: usize) -> Result<(), String> {
        let now = self.now;
        let Some(process) = &mut self.machines[node].process else {
            return Ok(());
        };
        if process.due.take_if(|due| *due == now).is_none() || process.is_paused {
            return Ok(());
        }
        let (uptime, waiting) = (now - process.started, process.inbox.len() as u64);
        let taken = self.random.between(0, waiting);
        for _ in 0..taken {
            self.take_input(node)?;
        }
        let poll = |machine: &mut Machine<D>| match &mut machine.process {
            Some(process) => process.driver.poll(uptime),
            None => Ok(None),
        };
        let mut wait = Duration::ZERO;
        match self.call(node, "in `poll`", poll)?.flatten() {
            Some(Output::Wait(time)) if taken == waiting => wait = time,
            Some(Output::Wait(_)) | None => {}
            Some(Output::Send(address, packet)) => self.send(node, &address, &packet)?,
            Some(Output::Reply(_, Reply::List(_))) if self.drill.stranger() == Some(node) => {
                return Err(format!(
                    "node {node} belongs to an earlier cluster, but serves a read"
                ));
            }
            Some(Output::Reply(request, reply)) => {
                self.history
                    .reply(node, request, reply, now, &mut self.totals)?
            }
            Some(Output::Spawn(job)) => {
                self.totals.jobs += 1;
                let starts = self.machines[node].starts;
                let time = self.job_time();
                self.agenda.push(time, Event::Work { node, starts, job });
            }
        }
        self.wake(node, wait);
        self.count_output(node);
        Ok(())
    }

    fn take_input(&mut self, node: usize) -> Result<(), String> {
        let process = self.machines[node].process.as_mut();
        let Some(input) = process.and_then(|process| process.inbox.pop_front()) else {
            return Ok(());
        };
        let event = match &input {
            Input::Packet(from, packet) => {
                packet.message().map(|&message| raft_core::Event::Receive {
                    from: id(*from),
                    message,
                })
            }
            Input::Export(..) | Input::Request(..) | Input::Finished(_) => None,
        };
        self.call(node, "on an input", |machine| {
            if let Some(Process { driver, .. }) = &mut machine.process {
                match input {
                    Input::Packet(from, packet) => driver.receive(id(from), packet),
                    Input::Export(from, packet, export) => {
                        driver.receive_export(id(from), packet, export)?
                    }
                    Input::Request(id, request) => driver.request(id, request),
                    Input::Finished(completion) => completion(driver),
                }
            }
            Ok(())
        })?;
        if let Some(event) = event {
            self.record(node, What::Event(event));
        }
        Ok(())
    }

    fn work(&mut self, node: usize, job: Job<D>) -> Result<(), String> {
        if let Some(completion) = self.call(node, "in a job", |_| job.0())? {
            self.finish_job(node, Input::Finished(completion));
        }
        Ok(())
    }

    /// Gives a process the result of a job after a delay, unless it crashes before.
    pub(super) fn finish_job(&mut self, node: usize, input: Input<D>) {
        let starts = self.machines[node].starts;
        let time = self.job_time();
        self.agenda.push(
            time,
            Event::Finished {
                node,
                starts,
                input,
            },
        );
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
            seed: Some(self.seed),
            end: Some(self.now.as_nanos()),
            ..Header::of_config(&config(0), (0..NODES).map(id))
        };
        let records = self.records.unwrap_or_default();
        Recording { header, records }
    }

    pub(super) fn first_record(node: usize) -> Result<Record, String> {
        if node >= INITIAL_VOTERS {
            return Ok(Record::joining(id(node)));
        }
        let voters: Vec<_> = (0..INITIAL_VOTERS)
            .map(|voter| (id(voter), address(id(voter))))
            .collect();
        Record::bootstrap(id(node), &voters, D::initial_state()).map_err(|error| error.to_string())
    }
}

/// The records of a node that has just started must continue its database.
fn check_database(node: usize, driver: &impl Driver) -> Result<(), String> {
    let snapshot = driver.state().log().map(|log| log.base().index);
    match driver.applied().zip(snapshot) {
        Some((applied, snapshot)) if applied < snapshot => Err(format!(
            "node {node} restarts with a database at index {applied}, behind its snapshot at index {snapshot}: \
             store the index of each `Snapshot` in the database, and make that durable before a `Rewrite` is"
        )),
        _ => Ok(()),
    }
}

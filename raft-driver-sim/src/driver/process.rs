//! Starts and polls the user's drivers, and runs their jobs.
//!
//! Each call of `Driver::poll` is an event of its own and takes simulated time, so that any input
//! or fault can fall between two outputs.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use raft_core::state::RoleKind;
use raft_core::{Options, Packet, Record};

use super::faults::{Outage, drop_dead};
use super::history::Asked;
use super::run::{Event, Run, Task, id};
use super::{Completion, Driver, Error, Output, Reply, SimDir, Start, panics};
use crate::random::{Random, Stream};
use crate::time::Time;
use crate::timeline::What;

/// A driver has made its first record durable by this time, even if it sends nothing.
const FIRST_START_TIME: Duration = Duration::from_secs(1);

const RESTART_HINT: &str = "\nThe node was restarting after a crash. Is every record durable before `synced`, and is a `Rewrite` atomic?";

pub(super) enum Input<D> {
    Packet(usize, Packet),
    Export(usize, Packet, Vec<u8>),
    Request(u64, Asked),
    Finished(Completion<D>),
}

pub(super) struct Machine<D> {
    pub(super) disk: SimDir,
    pub(super) process: Option<Process<D>>,
    starts: u32,
    /// The record for the next start, if the disk is empty.
    pub(super) first: Option<Record>,
    /// Until then the machine is spared, because nothing can recover from a crash in a first start.
    pub(super) established_at: Time,
    /// What follows when the disk or the process reaches the point at which it dies.
    pub(super) outage: Outage,
    /// Whether a call to the disk has failed since the process started.
    pub(super) has_disk_error: bool,
    /// In a recorded run, what was not synced at the latest power cut.
    pub(super) unsynced_at_cut: Vec<String>,
    /// Added to the next job.
    pub(super) job_delay: Duration,
}

impl<D> Machine<D> {
    pub(super) fn new(random: Random) -> Self {
        Machine {
            disk: SimDir::new(random),
            process: None,
            starts: 0,
            first: None,
            established_at: Time::default() + FIRST_START_TIME,
            outage: Outage::EXIT,
            has_disk_error: false,
            unsynced_at_cut: Vec::new(),
            job_delay: Duration::ZERO,
        }
    }

    /// Drops its parts one by one, because a second panic in one destructor would abort the test.
    pub(super) fn drop_process(&mut self) {
        let Some(process) = self.process.take() else {
            return;
        };
        for task in process.tasks.into_values() {
            drop_dead(&self.disk, task);
        }
        for input in process.inbox {
            drop_dead(&self.disk, input);
        }
        drop_dead(&self.disk, process.driver);
    }
}

pub(super) struct Process<D> {
    pub(super) driver: D,
    started: Time,
    /// How far its clock has jumped ahead, and how much further it may.
    skipped: Duration,
    pub(super) may_skip: Duration,
    inbox: VecDeque<Input<D>>,
    /// They die with the process, because a job may own a file that is flushed when it is dropped.
    tasks: BTreeMap<u64, Task<D>>,
    /// The time of the next turn. A `Turn` at any other time is obsolete.
    due: Option<Time>,
    pub(super) is_frozen: bool,
    /// The process crashes after this many further polls.
    pub(super) polls_left: Option<u8>,
}

impl<D: Driver> Run<D> {
    /// Runs code of the user. Returns `None` if the process has ended in it, because a dead process
    /// has neither outputs nor errors.
    pub(super) fn call<T>(
        &mut self,
        node: usize,
        what: &str,
        code: impl FnOnce(&mut Machine<D>) -> Result<T, Error>,
    ) -> Result<Option<T>, String> {
        let machine = &mut self.machines[node];
        let calls_before = self.departures.is_some().then(|| machine.disk.calls());
        let result = panics::catch(self.panics, || code(machine));
        let result = result.and_then(|result| result.map_err(|error| error.to_string()));
        if let Some((departures, before)) = self.departures.as_mut().zip(calls_before) {
            let calls = machine.disk.calls() - before;
            if calls > 0 {
                departures.at_disk_calls(self.now, node, calls);
                departures.at_effect(self.now, node, machine.disk.has_unsynced());
            }
        }
        self.conform(node)?;
        if let Some(outage) = self.ending(node, result.is_err()) {
            drop_dead(&self.machines[node].disk, result);
            self.stop(node, outage);
            return Ok(None);
        }
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(format!("node {node} fails {what}: {error}")),
        }
    }

    /// Checks the node's latest steps against the specification, if the driver passes them on.
    fn conform(&mut self, node: usize) -> Result<(), String> {
        let Some(process) = &mut self.machines[node].process else {
            return Ok(());
        };
        let journal = process.driver.take_journal();
        // The drills break the assumptions of the specification.
        if self.drilling.stage.is_some() {
            return Ok(());
        }
        self.conformance.check(id(node), journal)
    }

    /// Like [`call`](Self::call), for a process that may not be running.
    pub(super) fn call_driver<T>(
        &mut self,
        node: usize,
        what: &str,
        code: impl FnOnce(&mut D) -> Result<T, Error>,
    ) -> Result<Option<T>, String> {
        let result = self.call(node, what, |machine| {
            let process = machine.process.as_mut();
            process.map(|process| code(&mut process.driver)).transpose()
        })?;
        Ok(result.flatten())
    }

    pub(super) fn start(&mut self, node: usize) -> Result<(), String> {
        let machine = &mut self.machines[node];
        machine.starts += 1;
        // The seed depends on no other node, so that a change of the script stays local.
        let starts = machine.starts;
        let stream = Stream::Node {
            index: node,
            starts,
        };
        let start = Start {
            config: self.setup.config(id(node)),
            limits: self.setup.limits(),
            seed: Random::new(self.setup.seed, stream).below(u64::MAX),
            first: machine.first.take(),
            disk: machine.disk.clone(),
        };
        let hint = if start.first.is_none() {
            RESTART_HINT
        } else {
            ""
        };
        let started = self.call(node, "to start", |_| D::start(start));
        let Some(driver) = started.map_err(|error| error + hint)? else {
            return Ok(());
        };
        let remembered = self.durability.check_restart(id(node), &driver);
        self.machines[node].process = Some(Process {
            driver,
            started: self.now,
            skipped: Duration::ZERO,
            may_skip: Duration::ZERO,
            inbox: VecDeque::new(),
            tasks: BTreeMap::new(),
            due: None,
            is_frozen: false,
            polls_left: None,
        });
        self.record(node, What::Started {});
        self.wake(node, Duration::ZERO);
        remembered.and(self.conform(node))
    }

    /// Schedules a turn after this time and that of one poll, unless an earlier one is due.
    pub(super) fn wake(&mut self, node: usize, after: Duration) {
        let time = self.now + after + self.poll_time();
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

    pub(super) fn turn(&mut self, node: usize) -> Result<(), String> {
        let now = self.now;
        let Some(process) = &mut self.machines[node].process else {
            return Ok(());
        };
        if process.due != Some(now) {
            return Ok(());
        }
        self.add_steady_input(node);
        let Some(process) = &mut self.machines[node].process else {
            return Ok(());
        };
        process.due = None;
        if process.is_frozen {
            return Ok(());
        }
        let uptime = now - process.started + process.skipped;
        let waiting = process.inbox.len() as u64;
        let least = if self.jitter.is_some() { 0 } else { waiting };
        let taken = self.random.between(least, waiting);
        for _ in 0..taken {
            self.take_input(node)?;
        }
        let output = self.call_driver(node, "in `poll`", |driver| driver.poll(uptime))?;
        let mut wait = Duration::ZERO;
        match output.flatten() {
            Some(Output::Wait(time)) if taken == waiting => wait = self.shorten_wait(node, time),
            Some(Output::Wait(_)) | None => {}
            Some(Output::Send(address, packet)) => {
                self.note_output(node);
                self.send(node, &address, &packet)?;
            }
            Some(Output::Reply(request, reply)) => {
                self.note_output(node);
                self.take_reply(node, request, reply)?;
            }
            Some(Output::Spawn(job)) => {
                self.totals.jobs += 1;
                self.begin_job(node, Task::Work(job));
            }
        }
        self.wake(node, wait);
        self.count_poll(node);
        Ok(())
    }

    /// Lets the clock skip a wait if the node's timer is to fire early. Returns what is left of it.
    fn shorten_wait(&mut self, node: usize, time: Duration) -> Duration {
        if let Some(departures) = &mut self.departures {
            departures.at_wait(self.now, node);
        }
        let Some(process) = &mut self.machines[node].process else {
            return time;
        };
        // A follower would otherwise probe its leader at each of many short waits.
        let follows = process.driver.state().role().kind() == RoleKind::Follower;
        let least = if follows {
            Options::default().election_timeout
        } else {
            Duration::ZERO
        };
        let skipped = time.max(least).min(process.may_skip);
        process.may_skip -= skipped;
        process.skipped += skipped;
        time.saturating_sub(skipped)
    }

    fn note_output(&mut self, node: usize) {
        if let Some(departures) = &mut self.departures {
            departures.at_effect(self.now, node, self.machines[node].disk.has_unsynced());
        }
    }

    fn take_reply(&mut self, node: usize, request: u64, reply: Reply) -> Result<(), String> {
        if matches!(reply, Reply::List(_)) && self.drilling.stranger() == Some(node) {
            return Err(format!(
                "node {node} belongs to an earlier cluster, but serves a read"
            ));
        }
        self.history
            .reply(node, request, reply, self.now, &mut self.totals)
    }

    fn take_input(&mut self, node: usize) -> Result<(), String> {
        const WHAT: &str = "on an input";

        let process = self.machines[node].process.as_mut();
        let Some(input) = process.and_then(|process| process.inbox.pop_front()) else {
            return Ok(());
        };
        match input {
            Input::Packet(from, packet) => {
                let from = id(from);
                let message = packet.message().copied();
                self.call_driver(node, WHAT, |driver| {
                    driver.receive(from, packet);
                    Ok(())
                })?;
                if let Some(message) = message {
                    self.record(
                        node,
                        What::Event(raft_core::Event::Receive { from, message }),
                    );
                }
            }
            Input::Export(from, packet, export) => {
                self.call_driver(node, WHAT, |driver| {
                    driver.receive_export(id(from), packet, export)
                })?;
            }
            Input::Request(id, Asked::Request(request)) => {
                self.call_driver(node, WHAT, |driver| {
                    driver.request(id, request);
                    Ok(())
                })?;
            }
            Input::Request(id, Asked::Operation(operation)) => {
                let kind = operation.kind();
                let is_offered =
                    self.call_driver(node, WHAT, |driver| Ok(driver.operate(id, operation)))?;
                if is_offered == Some(false) {
                    self.totals.not_offered.insert(kind);
                    self.history.withdraw(id);
                }
            }
            Input::Finished(completion) => {
                self.call_driver(node, WHAT, |driver| {
                    completion(driver);
                    Ok(())
                })?;
            }
        }
        Ok(())
    }

    /// Schedules a job, or the arrival of a download.
    pub(super) fn begin_job(&mut self, node: usize, task: Task<D>) {
        if let Some(departures) = &mut self.departures {
            departures.at_job(self.now, node);
        }
        let delay = core::mem::take(&mut self.machines[node].job_delay);
        if !delay.is_zero() {
            self.disturb(delay);
        }
        let time = self.job_time(node) + delay;
        self.schedule(node, time, task);
    }

    /// Schedules a task, which a crash cancels.
    pub(super) fn schedule(&mut self, node: usize, time: Time, task: Task<D>) {
        if let Some(process) = &mut self.machines[node].process {
            self.tasks += 1;
            let number = self.tasks;
            process.tasks.insert(number, task);
            self.agenda.push(time, Event::Task { node, number });
        }
    }

    pub(super) fn run_task(&mut self, node: usize, number: u64) -> Result<(), String> {
        let process = self.machines[node].process.as_mut();
        let Some(task) = process.and_then(|process| process.tasks.remove(&number)) else {
            return Ok(());
        };
        match task {
            Task::Work(job) => {
                let syncs = self.machines[node].disk.syncs();
                if let Some(completion) = self.call(node, "in a job", |_| job.0())? {
                    let mut time = self.job_time(node);
                    if self.machines[node].disk.syncs() > syncs {
                        time += self.drilling.sync_time();
                    }
                    self.schedule(node, time, Task::Finish(Input::Finished(completion)));
                }
            }
            Task::Finish(input) => self.deliver(node, input),
            Task::CutPower => self.stop(node, Outage::POWER_CUT),
        }
        Ok(())
    }
}

//! The faults of a run. Each seed draws its own mix, because a bug that needs a long calm stretch hides among frequent crashes, and the
//! other way round.

use core::ops::Range;
use core::time::Duration;

use raft_core::Limits;

use super::drills::{SLOW_JOB, Stage};
use super::run::{Event, NODES, Run, id};
use super::{Dir, Driver};
use crate::cluster::address;
use crate::random::{Chance, Random};
use crate::replicated::attempt;
use crate::settings::Conditions;
use crate::time::{Time, nanos};
use crate::timeline::What;
use crate::world::ObservedFault;

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// A delayed crash comes within this many outputs, or calls to the disk.
const CRASH_WINDOW: u64 = 8;
/// These three are several election timeouts, so that the cluster moves on meanwhile.
const LONGEST_PAUSE: Duration = ms(2_000);
const LONGEST_JOB: Duration = ms(2_000);
const LONGEST_STRAGGLER: Duration = ms(2_000);
/// How often a job takes up to `LONGEST_JOB`.
const SLOW_JOBS: Chance = Chance::percent(1);
/// How often the process is killed while the machine keeps its page cache.
const KILLS: Chance = Chance::percent(30);
/// How often a node crashes again in its recovery.
const REPEATED_CRASHES: Chance = Chance::percent(15);

/// A duration of at most `longest`.
pub(super) fn up_to(longest: Duration, random: &mut Random) -> Duration {
    Duration::from_nanos(random.between(1, nanos(longest)))
}

fn one_of<T: Copy, const N: usize>(items: [T; N], random: &mut Random) -> T {
    items[random.below(N as u64) as usize]
}

/// The parameters of one run.
pub(super) struct Plan {
    pub(super) limits: Limits,
    pub(super) addresses: Vec<String>,
    conditions: Conditions,
    /// The longest time that a poll takes.
    step: Duration,
    /// The longest time before an ordinary job runs, and again before it is finished.
    job: Duration,
    /// The longest time between two faults.
    calm: Duration,
    /// The longest time before a restart.
    downtime: Duration,
}

impl Plan {
    /// The fault phase. It begins when the first start of each node is durable.
    pub(super) const FAULTS: Range<Time> =
        Time::from_nanos(1_000_000_000)..Time::from_nanos(25_000_000_000);

    pub(super) fn draw(random: &mut Random) -> Plan {
        let usual = Limits::default();
        let limits = Limits {
            packet_bytes: one_of([64, 256, 1_024, usual.packet_bytes], random),
            snapshot_bytes: one_of([64, 256, 1_024, 4_096], random),
            // A short timeout often ends a request that commits later.
            request_timeout: one_of([ms(500), ms(2_000), usual.request_timeout], random),
            lease_reads: random.chance(Chance::percent(25)),
        };
        let conditions =
            Conditions::delay(Duration::from_micros(50)..=one_of([ms(1), ms(5), ms(30)], random))
                .with_loss(Chance::percent(one_of([0, 2, 10], random)))
                .with_duplication(Chance::percent(one_of([0, 2, 10], random)))
                .with_stragglers(
                    Chance::percent(one_of([0, 1, 3], random)),
                    LONGEST_STRAGGLER,
                );
        Plan {
            limits,
            addresses: (0..NODES).map(id).map(address).collect(),
            conditions,
            step: Duration::from_micros(one_of([20, 200, 1_000], random)),
            job: one_of([ms(1), ms(10), ms(50)], random),
            calm: one_of([ms(400), ms(1_000), ms(2_500)], random),
            downtime: one_of([ms(20), ms(500), ms(3_000)], random),
        }
    }

    pub(super) fn step(&self, random: &mut Random) -> Duration {
        up_to(self.step, random)
    }
}

impl<D: Driver> Run<D> {
    /// When the next half of a job happens.
    pub(super) fn job_time(&mut self) -> Time {
        if self.drill.stage == Some(Stage::SlowJobs) {
            return self.now + SLOW_JOB;
        }
        let is_slow = Plan::FAULTS.contains(&self.now) && self.random.chance(SLOW_JOBS);
        let longest = if is_slow { LONGEST_JOB } else { self.plan.job };
        self.now + up_to(longest, &mut self.random)
    }

    /// Injects one fault and schedules the next, or ends all faults.
    pub(super) fn inject_fault(&mut self) {
        if self.now >= Plan::FAULTS.end {
            return self.end_faults();
        }
        (self.network.requests, self.network.responses) =
            (self.plan.conditions, self.plan.conditions);
        let node = self.pick_node(Chance::percent(40));
        match self.random.below(16) {
            0 => (0..NODES).for_each(|node| self.stop(node, ObservedFault::Crash)),
            1 | 2 => self.crash(node),
            3..=5 => self.crash_in_disk_call(node),
            6 | 7 => {
                let outputs = self.random.below(CRASH_WINDOW);
                self.machines[node]
                    .process
                    .iter_mut()
                    .for_each(|process| process.outputs_left = Some(outputs));
            }
            8 | 9 => self.pause(node),
            10 => self.cut_links(|from, to| (from == node) != (to == node)),
            11 => {
                let side = self.random.below(1 << NODES);
                self.cut_links(|from, to| (side >> from ^ side >> to) & 1 == 1);
            }
            12 => {
                // About a quarter of the links fail, each in one direction.
                let links = self.random.below(u64::MAX) & self.random.below(u64::MAX);
                self.cut_links(|from, to| links >> (from * NODES + to) & 1 == 1);
            }
            _ => self.cut_links(|_, _| false),
        }
        let next = self.now + up_to(self.plan.calm, &mut self.random);
        self.agenda.push(next.min(Plan::FAULTS.end), Event::Fault);
    }

    fn end_faults(&mut self) {
        (self.network.requests, self.network.responses) = Default::default();
        self.cut_links(|_, _| false);
        for machine in &mut self.machines {
            machine.disk.die_after(None);
            machine
                .process
                .iter_mut()
                .for_each(|process| process.outputs_left = None);
        }
    }

    fn cut_links(&mut self, is_cut: impl Fn(usize, usize) -> bool) {
        for (from, to) in (0..NODES).flat_map(|from| (0..NODES).map(move |to| (from, to))) {
            let is_cut = from != to && is_cut(from, to);
            if is_cut != self.network.is_cut(from, to) {
                self.network.set_cut(from, to, is_cut);
                let to = id(to);
                let fault = if is_cut {
                    ObservedFault::Cut { to }
                } else {
                    ObservedFault::Heal { to }
                };
                self.record(from, What::Fault(fault));
            }
        }
    }

    fn pause(&mut self, node: usize) {
        if let Some(process) = self.machines[node]
            .process
            .as_mut()
            .filter(|process| !process.is_paused)
        {
            process.is_paused = true;
            self.record(node, What::Fault(ObservedFault::Pause));
            self.agenda.push(
                self.now + up_to(LONGEST_PAUSE, &mut self.random),
                Event::Resume(node),
            );
        }
    }

    pub(super) fn resume(&mut self, node: usize) {
        if let Some(process) = self.machines[node]
            .process
            .as_mut()
            .filter(|process| process.is_paused)
        {
            process.is_paused = false;
            self.record(node, What::Fault(ObservedFault::Resume));
            self.wake(node, Duration::ZERO);
        }
    }

    fn crash_in_disk_call(&mut self, node: usize) {
        self.machines[node]
            .disk
            .die_after(Some(self.random.below(CRASH_WINDOW)));
    }

    /// Crashes a process whose last output this was.
    pub(super) fn count_output(&mut self, node: usize) {
        match self.machines[node]
            .process
            .as_mut()
            .and_then(|process| process.outputs_left.as_mut())
        {
            Some(0) => self.crash(node),
            Some(left) => *left -= 1,
            None => {}
        }
    }

    pub(super) fn crash(&mut self, node: usize) {
        let is_kill = self.random.chance(KILLS);
        self.stop(
            node,
            if is_kill {
                ObservedFault::Kill
            } else {
                ObservedFault::Crash
            },
        );
    }

    fn stop(&mut self, node: usize, fault: ObservedFault) {
        if self.halt(node, fault) {
            let restart = self.now + up_to(self.plan.downtime, &mut self.random);
            self.agenda.push(restart, Event::Start(node));
            if self.random.chance(REPEATED_CRASHES) {
                self.crash_in_disk_call(node);
            }
        }
    }

    /// Stops a process without scheduling its restart. Returns whether it was running.
    pub(super) fn halt(&mut self, node: usize, fault: ObservedFault) -> bool {
        let disk = self.machines[node].disk.clone();
        // A process that dies while it starts has left only its dead disk. Any other machine without a process already awaits its start.
        let was_running = self.machines[node].process.is_some() || disk.is_dead();
        // The disk dies in this call, so that no destructor can flush anything.
        disk.die_after(Some(0));
        drop(disk.sync(""));
        let process = self.machines[node].process.take();
        // A destructor may panic because of that, which a real process would not live to do.
        drop(attempt(|| {
            drop(process);
            Ok(())
        }));
        disk.die_after(None);
        if fault == ObservedFault::Crash {
            disk.cut_power(self.random.chance(Chance::percent(30)));
        }
        if was_running {
            self.totals.crashes += 1;
            self.history.crashed(node);
            self.record(node, What::Fault(fault));
        }
        was_running
    }
}

//! The faults of a machine: crashes, failed calls to its disk, and a suspended process.

use core::time::Duration;

use super::panics::{self, Panics};
use super::run::{Event, Run, Task};
use super::script::{Loss, Moment};
use super::{Dir, Driver, SimDir};
use crate::timeline::What;
use crate::world::ObservedFault;

/// A process that has survived a failed write or sync loses its power when it next confirms a vote
/// or an entry, before a `Rewrite` can hide the loss, and at the latest after this time.
const TIME_AFTER_DISK_ERROR: Duration = Duration::from_millis(100);

/// The consequences of a crash.
#[derive(Clone, Copy)]
pub(super) struct Outage {
    pub(super) loses: Loss,
    pub(super) downtime: Duration,
}

impl Outage {
    /// A supervisor restarts a process that has exited with an error.
    pub(super) const EXIT: Outage = Outage {
        loses: Loss::Nothing,
        downtime: Duration::from_millis(2),
    };
    pub(super) const POWER_CUT: Outage = Outage {
        loses: Loss::AllUnsynced,
        ..Outage::EXIT
    };
}

/// Drops a part of a process after its disk has died, so that no destructor can flush anything.
pub(super) fn drop_dead<T>(disk: &SimDir, part: T) {
    disk.die_after(Some(0));
    drop(disk.sync(""));
    // A destructor may panic because of that, which a real process would not live to do.
    drop(panics::catch(Panics::Silent, || drop(part)));
}

impl<D: Driver> Run<D> {
    pub(super) fn crash(&mut self, node: usize, when: Moment, outage: Outage) {
        let machine = &mut self.machines[node];
        match (when, &mut machine.process) {
            (Moment::Now, Some(_)) => self.stop(node, outage),
            (Moment::AfterPolls(polls), Some(process)) => {
                process.polls_left = Some(polls);
                machine.outage = outage;
            }
            (Moment::InDiskCall(calls), _) => {
                machine.disk.die_after(Some(calls.into()));
                machine.outage = outage;
            }
            // The power can also fail while the process is down.
            (Moment::Now, None) => self.lose_writes(node, outage.loses),
            (Moment::AfterPolls(_), None) => {}
        }
    }

    /// Crashes a process whose last poll this was.
    pub(super) fn count_poll(&mut self, node: usize) {
        let machine = &mut self.machines[node];
        let process = machine.process.as_mut();
        match process.and_then(|process| process.polls_left.as_mut()) {
            Some(0) => {
                let outage = machine.outage;
                self.stop(node, outage);
            }
            Some(left) => *left -= 1,
            None => {}
        }
    }

    /// Called after the user's code. A process ends if its disk has died in that code, or if it has
    /// failed after an error of its disk.
    pub(super) fn ending(&mut self, node: usize, has_failed: bool) -> Option<Outage> {
        let machine = &mut self.machines[node];
        if machine.disk.is_dead() {
            return Some(machine.outage);
        }
        if machine.disk.take_failure() {
            machine.has_disk_error = true;
            self.totals.disk_errors += 1;
            let time = self.disturb(TIME_AFTER_DISK_ERROR);
            self.schedule(node, time, Task::CutPower);
        }
        (has_failed && self.machines[node].has_disk_error).then_some(Outage::EXIT)
    }

    pub(super) fn stop(&mut self, node: usize, outage: Outage) {
        self.halt(node, outage.loses);
        let restart = self.disturb(outage.downtime);
        self.agenda.push(restart, Event::Start(node));
    }

    /// Stops a process without scheduling its restart.
    pub(super) fn halt(&mut self, node: usize, loses: Loss) {
        let machine = &mut self.machines[node];
        machine.drop_process();
        machine.disk.die_after(None);
        machine.disk.end_faults();
        machine.has_disk_error = false;
        self.lose_writes(node, loses);
        self.totals.crashes += 1;
        self.history.crashed(node);
        let fault = if loses == Loss::Nothing {
            ObservedFault::Kill
        } else {
            ObservedFault::Crash
        };
        self.record(node, What::Fault(fault));
    }

    fn lose_writes(&mut self, node: usize, loses: Loss) {
        if loses == Loss::Nothing {
            return;
        }
        let machine = &mut self.machines[node];
        if self.records.is_some() {
            machine.unsynced_at_cut = machine.disk.describe_unsynced();
        }
        machine.disk.cut_power(loses == Loss::AllUnsynced);
    }

    pub(super) fn freeze(&mut self, node: usize, length: Duration) {
        let process = self.machines[node].process.as_mut();
        if let Some(process) = process.filter(|process| !process.is_frozen) {
            process.is_frozen = true;
            self.record(node, What::Fault(ObservedFault::Pause));
            self.agenda.push(self.now + length, Event::Resume(node));
        }
    }

    pub(super) fn resume(&mut self, node: usize) {
        let process = self.machines[node].process.as_mut();
        if let Some(process) = process.filter(|process| process.is_frozen) {
            process.is_frozen = false;
            self.record(node, What::Fault(ObservedFault::Resume));
            self.wake(node, Duration::ZERO);
        }
    }
}

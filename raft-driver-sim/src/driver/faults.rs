//! The faults of a machine: crashes, failed calls to its disk, and a suspended process.

use core::time::Duration;

use super::run::{Event, Run, Task};
use super::script::{Loss, Moment};
use super::{Dir, Driver, panics};
use crate::timeline::What;
use crate::world::ObservedFault;

/// A process that has survived a failed write or sync loses its power this much later.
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

    /// Called after the user's code. Stops a process whose disk has died in it, or which has failed
    /// after an error of its disk. Returns whether it did.
    pub(super) fn has_ended(&mut self, node: usize, has_failed: bool) -> bool {
        let machine = &mut self.machines[node];
        if machine.disk.is_dead() {
            let outage = machine.outage;
            self.stop(node, outage);
            return true;
        }
        if machine.disk.take_failure() {
            machine.has_disk_error = true;
            self.totals.disk_errors += 1;
            let time = self.disturb(TIME_AFTER_DISK_ERROR);
            self.schedule(node, time, Task::CutPower);
        }
        let exits = has_failed && self.machines[node].has_disk_error;
        if exits {
            self.stop(node, Outage::EXIT);
        }
        exits
    }

    pub(super) fn stop(&mut self, node: usize, outage: Outage) {
        self.halt(node, outage.loses);
        let restart = self.disturb(outage.downtime);
        self.agenda.push(restart, Event::Start(node));
    }

    /// Stops a process without scheduling its restart.
    pub(super) fn halt(&mut self, node: usize, loses: Loss) {
        let machine = &mut self.machines[node];
        // The disk dies in this call, so that no destructor can flush anything.
        machine.disk.die_after(Some(0));
        drop(machine.disk.sync(""));
        // A destructor may panic because of that, which a real process would not live to do.
        let process = machine.process.take();
        drop(panics::catch(true, || drop(process)));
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

    fn lose_writes(&self, node: usize, loses: Loss) {
        if loses != Loss::Nothing {
            self.machines[node]
                .disk
                .cut_power(loses == Loss::AllUnsynced);
        }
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

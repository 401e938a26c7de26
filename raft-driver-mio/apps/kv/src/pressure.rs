//! Tells all members that the process of one is nearly out of memory.
//!
//! The size of the data does not show that: after scattered deletes or changes of length, the
//! remaining values pin pages that values of other sizes cannot use. So each member watches its
//! resident memory, and reports a *shortage* in the log. Every member then [refuses](super::screen)
//! the writes that need new memory, instead of proposing them. The outcome of an entry never
//! depends on a report, so the replicas stay equal, also with a release that applies a report as an
//! empty batch.
//!
//! A backup or a scan makes even the remaining writes take memory, because each copies a part of
//! the keys. So closer to the limit, the member ends its own scans. That needs no report.
//!
//! A report expires unless it is renewed, so a member that has died or restarted blocks nothing.

use std::time::Duration;

use raft_core::NodeId;
use tracing::{info, warn};

use super::command::Command;

/// See [the log events](crate#log-events).
const TARGET: &str = "raft_replica::kv::pressure";

/// A shortage begins at this share of the limit.
const SHORT_PERCENT: u64 = 90;
/// It ends below this one, so that writes do not resume for every freed page.
const RECOVERED_PERCENT: u64 = 85;
/// During a shortage, retained values may take this share of the memory that was left. The rest is
/// for the writes that are in flight when they are reported.
const RETAINED_PERCENT: u64 = 25;
/// Scans end at this share of the limit. It is fixed, because an ended scan leaves its pages
/// resident, so a limit on growth would let each further one get closer to the kernel's.
const NO_SCANS_PERCENT: u64 = 95;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// For how much cluster time a report counts. It allows for renewals that are delayed under load.
const REPORT_LIFETIME: Duration = Duration::from_secs(4);

/// A process is assumed to grow no faster than this, which determines how often it is measured.
const MAX_BYTES_PER_MILLISECOND: u64 = 1 << 20;
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The bit of a report's `value` that stands for [`Severity::Retaining`].
const RETAINING_BIT: u64 = 1 << 63;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// A value can still be replaced in the memory that it has.
    Short,
    /// Even that takes new memory, because a snapshot, a backup or a scan retains the old values.
    Retaining,
}

/// Decides when a member reports a shortage.
#[derive(Debug)]
pub struct MemoryGuard {
    node: NodeId,
    severity: Option<Severity>,
    allows_scans: bool,
    /// The resident memory at the beginning of the shortage, or when the store last retained no old
    /// values.
    baseline: u64,
    /// The latest report, and its time.
    reported: Option<(Severity, Duration)>,
}

impl MemoryGuard {
    /// A guard for the process of this member.
    pub fn new(node: NodeId) -> MemoryGuard {
        MemoryGuard {
            node,
            severity: None,
            allows_scans: true,
            baseline: 0,
            reported: None,
        }
    }

    /// Whether the latest measurement has found a shortage.
    pub fn is_short(&self) -> bool {
        self.severity.is_some()
    }

    /// Whether the latest measurement leaves memory for [scans](super::Shared::allow_scans).
    pub fn allows_scans(&self) -> bool {
        self.allows_scans
    }

    /// Takes a measurement in bytes, and returns the time until the next one. `retains_old_values`
    /// asks [the store](super::Store::retains_old_values).
    pub fn check(
        &mut self,
        resident: u64,
        limit: u64,
        retains_old_values: impl FnOnce() -> bool,
    ) -> Duration {
        self.allows_scans = resident < limit / 100 * NO_SCANS_PERCENT;
        let percent = match self.severity {
            Some(_) => RECOVERED_PERCENT,
            None => SHORT_PERCENT,
        };
        let node = self.node.0;
        let free = (limit / 100 * percent).saturating_sub(resident);
        if free > 0 {
            if self.severity.take().is_some() {
                info!(target: TARGET, event = "memory_recovered", node, resident, limit);
            }
            let pause = Duration::from_millis(free / MAX_BYTES_PER_MILLISECOND);
            return pause.clamp(MIN_CHECK_INTERVAL, RENEWAL_INTERVAL);
        }
        if !self.is_short() {
            let remedy = "restart this node to compact its memory, give it more, or delete keys";
            warn!(target: TARGET, event = "memory_short", node, resident, limit, remedy);
        }
        if !self.is_short() || !retains_old_values() {
            self.baseline = resident;
        }
        let allowed = limit.saturating_sub(self.baseline) / 100 * RETAINED_PERCENT;
        self.severity = Some(if resident > self.baseline + allowed {
            Severity::Retaining
        } else {
            Severity::Short
        });
        MIN_CHECK_INTERVAL
    }

    /// The report to propose, if one is due at this time of a monotonic clock. Call it after each
    /// measurement while there is a leader.
    pub fn report(&mut self, now: Duration) -> Option<Command> {
        let severity = self.severity?;
        let covers = |(reported, at)| reported >= severity && now < at + RENEWAL_INTERVAL;
        if self.reported.is_some_and(covers) {
            return None;
        }
        self.reported = Some((severity, now));
        let node = self.node.0.min(RETAINING_BIT - 2) + 1;
        Some(Command {
            value: match severity {
                Severity::Short => node,
                Severity::Retaining => node | RETAINING_BIT,
            },
            ..Command::default()
        })
    }
}

/// A report in the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shortage {
    pub(crate) node: NodeId,
    pub(crate) severity: Severity,
    until: Duration,
}

/// The latest report of each severity. Snapshots omit them, because they are renewed within a
/// second.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shortages {
    short: Option<Shortage>,
    retaining: Option<Shortage>,
}

impl Shortages {
    /// Records the shortage if `command` is a report.
    pub(crate) fn record(&mut self, command: &Command, time: Duration) {
        if command.answers() > 0 || command.memory > 0 || command.value == 0 {
            return;
        }
        let (latest, severity) = match command.value & RETAINING_BIT {
            0 => (&mut self.short, Severity::Short),
            _ => (&mut self.retaining, Severity::Retaining),
        };
        *latest = Some(Shortage {
            node: NodeId((command.value - 1) & !RETAINING_BIT),
            severity,
            until: time.saturating_add(REPORT_LIFETIME),
        });
    }

    /// The most severe shortage at this cluster time.
    pub(crate) fn at(&self, time: Duration) -> Option<Shortage> {
        let mut latest = [self.retaining, self.short].into_iter().flatten();
        latest.find(|shortage| time < shortage.until)
    }
}

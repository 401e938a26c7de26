//! Stops the store from growing while a member's process is nearly out of memory.
//!
//! The size of the data does not show that: after scattered deletes, the remaining values pin pages that values of other sizes cannot use.
//! So each member watches its resident memory, and reports a *shortage* in the log. Whichever member then proposes a write gives the entry a
//! memory limit that allows no growth. Applying an entry never depends on a report, so the replicas stay equal, and older releases apply a
//! report as an empty batch.
//!
//! A report expires unless it is renewed, so a member that has died or restarted blocks nothing.

use std::time::Duration;

use raft_core::NodeId;
use tracing::{info, warn};

use super::command::Command;
use super::reply::Reply;

/// A shortage begins at this share of the limit. A node that was sized by limits.md peaks just below it.
const SHORT_PERCENT: u64 = 90;
/// It ends below this one, so that writes do not resume for every freed page.
const RECOVERED_PERCENT: u64 = 85;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// For how much cluster time a report counts. It allows for renewals that are delayed under load.
const REPORT_LIFETIME: Duration = Duration::from_secs(4);

/// A process is assumed to grow no faster than this, which determines how often it is measured.
const MAX_BYTES_PER_MILLISECOND: u64 = 1 << 20;
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The memory limit of an entry during a shortage. Zero would mean that the entry has none.
pub(super) const NO_GROWTH: u64 = 1;

/// Decides when a member reports a shortage.
#[derive(Debug)]
pub struct MemoryGuard {
    node: NodeId,
    is_short: bool,
}

impl MemoryGuard {
    /// A guard for the process of this member.
    pub fn new(node: NodeId) -> MemoryGuard {
        MemoryGuard {
            node,
            is_short: false,
        }
    }

    /// Whether the latest measurement has found a shortage.
    #[doc(hidden)]
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Takes a measurement in bytes. Returns a report to propose, if one is due, and the time until the next measurement.
    pub fn check(&mut self, resident: u64, limit: u64) -> (Option<Command>, Duration) {
        let percent = if self.is_short {
            RECOVERED_PERCENT
        } else {
            SHORT_PERCENT
        };
        let (node, free) = (
            self.node.0,
            (limit / 100 * percent).saturating_sub(resident),
        );
        if free > 0 {
            if std::mem::take(&mut self.is_short) {
                info!(event = "memory_recovered", node, resident, limit);
            }
            let pause = Duration::from_millis(free / MAX_BYTES_PER_MILLISECOND);
            return (None, pause.clamp(MIN_CHECK_INTERVAL, RENEWAL_INTERVAL));
        }
        if !std::mem::replace(&mut self.is_short, true) {
            let remedy = "restart this node to compact its memory, give it more, or delete keys";
            warn!(event = "memory_short", node, resident, limit, remedy);
        }
        let report = Command {
            value: node.saturating_add(1),
            ..Command::default()
        };
        (Some(report), RENEWAL_INTERVAL)
    }
}

/// The latest report in the log. Snapshots omit it, because it is renewed within a second.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shortage {
    node: NodeId,
    until: Duration,
}

impl Shortage {
    /// The shortage that `command` reports, if it is a report.
    pub(super) fn reported_by(command: &Command, time: Duration) -> Option<Shortage> {
        let is_report = command.answers() == 0 && command.memory == 0 && command.value > 0;
        is_report.then(|| Shortage {
            node: NodeId(command.value - 1),
            until: time.saturating_add(REPORT_LIFETIME),
        })
    }

    pub(super) fn lasts_at(self, time: Duration) -> bool {
        time < self.until
    }

    /// Puts the real cause into an error about [`NO_GROWTH`]. The state machine cannot, because its replies must be the same in all
    /// releases.
    pub(super) fn explain(self, reply: &mut Reply) {
        match reply {
            Reply::Error(text) => {
                if let Some((before, _)) = text.split_once("OOM ") {
                    let node = self.node;
                    *text = format!(
                        "{before}OOM command not allowed when node {node} is nearly out of memory: restart that node to compact its \
                         memory, give it more, or delete keys"
                    )
                    .into();
                }
            }
            Reply::Array(replies) => replies.iter_mut().for_each(|it| self.explain(it)),
            _ => {}
        }
    }
}

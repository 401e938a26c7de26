//! Checks that the cluster's time never runs ahead.
//!
//! An entry gets its time after its command was submitted, and before it is applied. So from the
//! submission of one command to the application of any later entry, cluster time must not advance
//! by more than the fastest clock does.
//!
//! Members apply entries in batches, which would hide a jump within one. So each entry is checked
//! in the same way, from the last moment at which its leader did not have it.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::state::Role;
use raft_core::{LogIndex, NodeId, Term};

use crate::cluster::Cluster;
use crate::cluster::any_ledger::AnyLedger;
use crate::time::Time;

/// The rate of the fastest clock that is drawn.
const FASTEST: f64 = 1.01;
/// For rounding.
const TOLERANCE: f64 = 0.001;

#[derive(Default)]
pub(super) struct Lead {
    /// The least amount by which cluster time may have been ahead of that clock, in seconds.
    least: Option<f64>,
    /// Whether a script has made a clock faster still.
    is_off: bool,
    /// When the log of a candidate or a leader was last seen to end at an index.
    log_ends: BTreeMap<(Term, NodeId, LogIndex), Time>,
    /// The last entry that was checked, and the cluster's time as of it.
    checked: LogIndex,
    checked_time: Duration,
}

impl Lead {
    pub(super) fn clock_changed(&mut self, percent: u32) {
        self.is_off |= f64::from(percent) > 100.0 * FASTEST;
    }

    /// A recovery may take the time back.
    pub(super) fn forget(&mut self) {
        *self = Lead {
            is_off: self.is_off,
            ..Lead::default()
        };
    }

    /// Checks the entries that a member has applied in its turn.
    pub(super) fn observe(
        &mut self,
        cluster: &Cluster<'_, AnyLedger>,
        node: NodeId,
    ) -> Result<(), String> {
        let Some(process) = cluster.member(node) else {
            return Ok(());
        };
        let member = process.member();
        let machine = process.machine();
        let now = cluster.now();
        let state = member.state();
        if matches!(state.role(), Role::Candidate(_) | Role::Leader(_)) {
            self.log_ends
                .insert((state.current_term(), node, state.last_log().index), now);
        }
        // The commit index would not do, because an only voter raises it before the entry is
        // synced.
        for index in (self.checked.0 + 1..=machine.applied().0).map(LogIndex) {
            let Some(stamped) = member.stamped_time(index) else {
                break;
            };
            self.checked = index;
            self.checked_time = self.checked_time.max(stamped);
            let term = state.log().and_then(|log| log.term_at(index));
            let absent_at = term.and_then(|term| {
                let leader = *cluster.leaders().get(&term)?;
                let earlier = (term, leader, LogIndex(0))..(term, leader, index);
                self.log_ends.range(earlier).next_back()
            });
            if let Some((_, &absent_at)) = absent_at.filter(|_| !stamped.is_zero()) {
                self.applied(absent_at, now, self.checked_time)?;
            }
        }
        (self.checked, self.checked_time) =
            (self.checked, self.checked_time).max((machine.applied(), machine.replica().time()));
        Ok(())
    }

    /// A command has been applied for the first time, by a member whose cluster time is now `time`.
    pub(super) fn applied(
        &mut self,
        submitted: Time,
        now: Time,
        time: Duration,
    ) -> Result<(), String> {
        let lead =
            |at: Time| time.as_secs_f64() - FASTEST * at.since(Time::default()).as_secs_f64();
        let least = self.least.get_or_insert(f64::MAX);
        *least = least.min(lead(submitted));
        match lead(now) - *least {
            jump if jump > TOLERANCE && !self.is_off => {
                Err(format!("the cluster's time has run ahead by {jump:.3} s"))
            }
            _ => Ok(()),
        }
    }
}

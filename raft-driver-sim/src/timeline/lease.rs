//! Computes the periods during which a leader's lease is valid.

use core::time::Duration;

use raft_core::{Leadership, Lease};

use super::Span;
use crate::time::Time;

#[derive(Default)]
pub(super) struct LeaseTimes {
    lease: Option<Lease<Time>>,
    since: Option<u64>,
}

impl LeaseTimes {
    pub(super) fn update(
        &mut self,
        t: u64,
        change: &Leadership,
        length: Option<u64>,
        spans: &mut Vec<Span>,
    ) {
        if let Leadership::Lost { .. } = change {
            self.end(t, spans);
        }
        let now = Time::from_nanos(t);
        let new = || Lease::new(length.map(Duration::from_nanos));
        let lease = self.lease.get_or_insert_with(new);
        let before = lease.ends();
        lease.carry_out(change, || now);
        // The lease expired before it was renewed.
        if let Some(ends) = before.filter(|ends| *ends < now)
            && lease.ends() != before
            && let Some(from) = self.since.take()
        {
            let to = ends.as_nanos();
            spans.push(Span { from, to });
        }
        if lease.valid_at(now).is_some() {
            self.since.get_or_insert(t);
        }
    }

    /// Ends the lease at `t`, unless it expired before.
    pub(super) fn end(&mut self, t: u64, spans: &mut Vec<Span>) {
        let ends = self.lease.take().and_then(|lease| lease.ends());
        if let (Some(from), Some(ends)) = (self.since.take(), ends) {
            let to = ends.as_nanos().min(t);
            spans.push(Span { from, to });
        }
    }
}

//! Detects a path on which a peer's datagrams arrive but its streams do not, and probes whether a
//! small MTU is the cause.
//!
//! Such a peer looks healthy, because heartbeats work, but it receives no entries. The monitor
//! counts checks instead of elapsed time, so that a process that was suspended raises no false
//! alarm.

use std::time::Duration;

use raft_replica::member::Cause;

use crate::streams::KEEP_ALIVE;

/// The minimum time between two checks. The actual interval is the smallest multiple of the
/// election timeout that reaches it.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// For how many checks a problem must persist before it is reported. A healthy path is also probed
/// once in this many checks.
const CHECKS_BEFORE_REPORT: u32 = 5;
/// For how many checks an idle connection may receive nothing, given the keep-alive interval.
const IDLE_CHECKS: u32 = (KEEP_ALIVE.as_millis() / CHECK_INTERVAL.as_millis()) as u32;
/// If this many stream datagrams arrive between two checks, the streams evidently work. A lost long
/// probe then says nothing about the MTU, because the stream traffic may have pushed it out of a
/// router's queue.
const BUSY_DATAGRAMS: u64 = 16;

/// What was observed since the previous check, for a peer whose datagrams are arriving.
pub(crate) struct Observation {
    /// Whether the member is waiting for a connection.
    pub(crate) is_wanted: bool,
    /// The total number of datagrams received on the outgoing and on the incoming connection.
    /// `None` if there is no such connection.
    pub(crate) received: [Option<u64>; 2],
    /// Whether a short (index 0) and a long (index 1) probe got a response.
    pub(crate) probe_responses: [bool; 2],
}

#[derive(Debug, Default)]
pub(crate) struct PathMonitor {
    received: [Option<u64>; 2],
    /// Consecutive checks in which the outgoing connection received nothing. Without a connection,
    /// the count starts at `IDLE_CHECKS`.
    silent: u32,
    /// Checks in which only short probes got a response, since a long one last did.
    short_only: u32,
    since_probe: u32,
}

impl PathMonitor {
    /// Records a check. Returns the probes to send, with `true` for a long one.
    pub(crate) fn record(&mut self, observation: &Observation) -> &'static [bool] {
        let before = std::mem::replace(&mut self.received, observation.received);
        let total = |counts: [Option<u64>; 2]| counts.into_iter().flatten().sum::<u64>();
        let is_busy = total(observation.received) >= total(before) + BUSY_DATAGRAMS;
        self.silent = match observation.received[0] {
            None if !observation.is_wanted => return &[],
            None => self.silent.max(IDLE_CHECKS).saturating_add(1),
            same if same == before[0] => self.silent.saturating_add(1),
            Some(_) => 0,
        };
        match observation.probe_responses {
            [_, true] => self.short_only = 0,
            [true, false] if !is_busy => self.short_only = self.short_only.saturating_add(1),
            _ => {}
        }
        self.since_probe = (self.since_probe + 1) % CHECKS_BEFORE_REPORT;
        if self.short_only > 0 || self.silent > IDLE_CHECKS {
            // Send several long probes, so that packet loss is not mistaken for a small MTU.
            &[true, true, true, false]
        } else if self.since_probe == 0 {
            &[true]
        } else if self.since_probe == 1 && !observation.probe_responses[1] {
            &[true, false]
        } else {
            &[]
        }
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        if self.short_only >= CHECKS_BEFORE_REPORT {
            Some(Cause::SmallMtu)
        } else {
            (self.silent > IDLE_CHECKS + CHECKS_BEFORE_REPORT).then_some(Cause::NoStream)
        }
    }
}

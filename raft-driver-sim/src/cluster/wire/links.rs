//! The queues and delays between two hosts.

use core::time::Duration;

use super::super::setup::{Setup, Uplinks};
use super::super::transport::Wires;
use crate::time::Time;

/// The headers of IP and UDP, in bytes.
const HEADER_BYTES: usize = 28;
/// Larger datagrams pass only separate links of at least this many bytes per second. On a thin
/// link, one would fill the router's queue.
const MTU: usize = 1_500;
const JUMBO_BANDWIDTH: u64 = 1_250_000;
/// A router drops a datagram that would wait for longer than this many election timeouts, or this
/// fraction of one.
const DEEP_QUEUE_TIMEOUTS: u32 = 2;
const SHORT_QUEUES_PER_TIMEOUT: u32 = 8;
/// On a thin link, a short queue still holds the smallest congestion window, up to half an election
/// timeout. No sender could fill a link that drops a packet of every burst.
const MIN_QUEUE_BYTES: usize = 3 * MTU;

pub(super) struct Links {
    /// Indexed by sender and receiver.
    lines: Vec<Vec<Line>>,
    /// When the uplink of each host has sent all that it holds.
    uplinks: Vec<Time>,
    setup: Setup,
}

#[derive(Clone, Default)]
struct Line {
    free_at: Time,
    last_arrival: Time,
}

impl Links {
    pub(super) fn new(setup: &Setup) -> Links {
        let nodes = setup.nodes();
        Links {
            lines: vec![vec![Line::default(); nodes]; nodes],
            uplinks: vec![Time::default(); nodes],
            setup: setup.clone(),
        }
    }

    /// Queues a datagram, and returns when it leaves the queue. A link that a fault has slowed down
    /// is the bottleneck of its path.
    fn departure(&mut self, wires: &Wires, from: usize, to: usize, bytes: usize) -> Option<Time> {
        let timeout = self.setup.options.election_timeout;
        let (free_at, max_wait, takes) = match self.setup.uplinks {
            Uplinks::Shared(_) if bytes > MTU => return None,
            Uplinks::Separate if bytes > MTU && wires.bandwidths[from][to] < JUMBO_BANDWIDTH => {
                return None;
            }
            Uplinks::Shared(bandwidth) if wires.bandwidths[from][to] >= self.setup.bandwidth => (
                &mut self.uplinks[from],
                timeout * DEEP_QUEUE_TIMEOUTS,
                Duration::from_nanos(bytes as u64 * 1_000_000_000 / bandwidth),
            ),
            _ => (
                &mut self.lines[from][to].free_at,
                wires
                    .duration(from, to, MIN_QUEUE_BYTES)
                    .clamp(timeout / SHORT_QUEUES_PER_TIMEOUT, timeout / 2),
                wires.duration(from, to, bytes),
            ),
        };
        (*free_at <= wires.now + max_wait).then(|| {
            *free_at = wires.now.max(*free_at) + takes;
            *free_at
        })
    }

    /// How long the queue of a path takes to drain.
    pub(super) fn queued(&self, now: Time, (from, to): (usize, usize)) -> Duration {
        let free_at = self.uplinks[from].max(self.lines[from][to].free_at);
        free_at.max(now) - now
    }

    /// When the copies of a datagram arrive: none, one or two.
    pub(super) fn arrivals(
        &mut self,
        wires: &mut Wires,
        from: usize,
        to: usize,
        bytes: usize,
    ) -> [Option<Time>; 2] {
        self.arrivals_within(wires, (from, to), bytes, Duration::MAX)
    }

    /// When a segment of TCP arrives. Its sender cannot tell a straggler from a loss, so a
    /// `retransmission` overtakes it.
    pub(super) fn segment_arrival(
        &mut self,
        wires: &mut Wires,
        path: (usize, usize),
        bytes: usize,
        retransmission: Duration,
    ) -> Option<Time> {
        self.arrivals_within(wires, path, bytes, retransmission)[0]
    }

    fn arrivals_within(
        &mut self,
        wires: &mut Wires,
        (from, to): (usize, usize),
        bytes: usize,
        max_lateness: Duration,
    ) -> [Option<Time>; 2] {
        let Some(departure) = self.departure(wires, from, to, HEADER_BYTES + bytes) else {
            return [None; 2];
        };
        let (copies, usual) = wires.network.datagram_copies(from, to);
        let line = &mut self.lines[from][to];
        copies.map(|delay| {
            let mut arrives = departure + delay?.min(usual.saturating_add(max_lateness));
            // Most networks reorder only stragglers.
            if delay? <= usual && !self.setup.reorders {
                arrives = arrives.max(line.last_arrival);
                line.last_arrival = arrives;
            }
            Some(arrives)
        })
    }
}

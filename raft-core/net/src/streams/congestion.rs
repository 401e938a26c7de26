//! The congestion controller: CUBIC, with a second window that keeps this node's queue at the
//! bottleneck short.
//!
//! CUBIC alone fills whatever buffer a router has. Heartbeats wait in the same buffer, so the
//! leader's own entries would cost it the lease. The second window follows the bytes that the path
//! delivers in `base + target`, where `base` is the round trip without our queue. That limit is a
//! time, so all connections that share an uplink together build a queue of about `target`.
//!
//! A longer route, or the queue of a competing TCP connection, looks like our own queue and would
//! starve the connection. So while a queue stands, the connections of a node slow down at the same
//! moments, and take the round trip that remains as the new `base`.
//!
//! The smaller of the two windows applies, so the connection competes no harder than its CUBIC
//! does.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn_proto::RttEstimator;
use quinn_proto::congestion::{Controller, ControllerFactory, CubicConfig};

use super::config::{ACK_DELAY, Tuning};

/// The bounds of the target for the queue, as fractions of the election timeout. The minimum keeps
/// delayed acknowledgements from looking like a queue.
const SHORTEST_TARGETS_PER_TIMEOUT: u32 = 16;
const LONGEST_TARGETS_PER_TIMEOUT: u32 = 8;
const MIN_TARGET: Duration = ACK_DELAY.saturating_mul(3);
/// While the window grows, the queue may reach this fraction of the election timeout.
const PEAKS_PER_TIMEOUT: u32 = 5;
/// A standing queue is drained once in this many election timeouts, for this fraction of one, by
/// sending at this share of the rate.
const DRAIN_PERIOD_TIMEOUTS: u32 = 4;
const DRAINS_PER_TIMEOUT: u32 = 2;
const DRAIN_SHARE: f64 = 2.0 / 3.0;
/// On a link that it can fill, a connection's window is at most this many times the bytes of its
/// latest round trip.
const MAX_UNUSED_FACTOR: u64 = 2;
/// On other links, an unused window is halved once in this many election timeouts.
const UNUSED_TIMEOUTS: u32 = 2;
/// Windows in bytes. They do not grow with jumbo frames, which would make the smallest windows fill
/// a thin uplink.
const INITIAL_WINDOW: u64 = 10 * PACKET;
const MIN_WINDOW: u64 = 3 * PACKET;
const PACKET: u64 = 1_452;
/// After a pause, a few jumbo frames would wait for a delayed acknowledgement. So a connection may
/// then send this many packets, if the link has shown that it carries them in this time.
const MAX_IDLE_PACKETS: u64 = 10;
const IDLE_BURST: Duration = ACK_DELAY.saturating_mul(2);
/// This is added in each round trip, which lets a new connection gain on an established one.
const INCREASE: u64 = 2 * PACKET;
/// CUBIC's window stops growing at this multiple of the delay window.
const MAX_CUBIC_LEAD: f64 = 1.4;
/// Acknowledgements within this time share one record, which bounds the records.
const RESOLUTION: Duration = Duration::from_millis(1);

impl ControllerFactory for Tuning {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(Congestion {
            cubic: Arc::new(CubicConfig::default()).build(now, mtu),
            delay: DelayWindow::new(*self, now, mtu),
            acknowledged: 0,
            batch: None,
        })
    }
}

struct Congestion {
    cubic: Box<dyn Controller>,
    delay: DelayWindow,
    /// All acknowledged bytes.
    acknowledged: u64,
    /// For the acknowledgement that is being processed: when its newest packet was sent, and the
    /// bytes that it covers.
    batch: Option<(Instant, u64)>,
}

#[derive(Clone)]
struct DelayWindow {
    tuning: Tuning,
    mtu: u64,
    limit: u64,
    /// `limit` does not fall below this while the connection has little to send.
    idle_limit: u64,
    base: Duration,
    least_base: Duration,
    /// How much longer than `base` the latest round trip was.
    queue: Duration,
    /// The acknowledgements of the last [`span`](Self::span), and their sum.
    recent: VecDeque<(Instant, u64)>,
    delivered: u64,
    /// Whether the connection has ever met a queue.
    has_filled_link: bool,
    /// When at least half of `limit` was last needed.
    used_at: Instant,
    drain: Option<Drain>,
    /// The start of the period that contains the latest acknowledgement.
    period: Instant,
}

/// A measurement of `base`.
#[derive(Clone, Copy)]
struct Drain {
    ends: Instant,
    /// The reduced window, until it `ends`.
    window: Option<u64>,
    shortest_round_trip: Duration,
}

impl DelayWindow {
    fn new(tuning: Tuning, now: Instant, mtu: u16) -> DelayWindow {
        DelayWindow {
            tuning,
            mtu: mtu.into(),
            limit: INITIAL_WINDOW,
            idle_limit: INITIAL_WINDOW,
            base: Duration::MAX,
            least_base: Duration::MAX,
            queue: Duration::ZERO,
            recent: VecDeque::new(),
            delivered: 0,
            has_filled_link: false,
            used_at: now,
            drain: None,
            period: tuning.epoch,
        }
    }

    /// The queue of a competing TCP connection keeps growing after `base` was measured. So the more
    /// `base` has grown, the more queue is tolerated.
    fn target(&self) -> Duration {
        let timeout = self.tuning.election_timeout;
        let target = timeout / SHORTEST_TARGETS_PER_TIMEOUT + (self.base - self.least_base);
        MIN_TARGET.max(target.min(timeout / LONGEST_TARGETS_PER_TIMEOUT))
    }

    fn has_queue(&self) -> bool {
        self.queue > self.target() / 2
    }

    /// The time over which the rate is measured. Connections take turns in a queue, so in less than
    /// a round trip each would see the rate of the whole uplink.
    fn span(&self) -> Duration {
        self.base + self.queue.max(self.target())
    }

    /// The bytes that the path delivers in this time, at the recent rate.
    fn bytes_in(&self, time: Duration) -> u64 {
        (self.delivered as f64 * time.div_duration_f64(self.span())) as u64
    }

    fn record(&mut self, now: Instant, bytes: u64) {
        self.delivered += bytes;
        match self.recent.back_mut() {
            Some((at, sum)) if now < *at + RESOLUTION => *sum += bytes,
            _ => self.recent.push_back((now, bytes)),
        }
        self.expire(now);
    }

    fn expire(&mut self, now: Instant) {
        while let Some(&(at, sum)) = self.recent.front()
            && self.span() <= now - at
        {
            self.delivered -= sum;
            self.recent.pop_front();
        }
    }

    /// `in_flight` includes the acknowledged `bytes`. `is_idle` is true if the connection had
    /// nothing more to send.
    fn acknowledged(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        in_flight: u64,
        is_idle: bool,
    ) {
        let round_trip = now.saturating_duration_since(sent);
        self.base = self.base.min(round_trip);
        self.least_base = self.least_base.min(round_trip);
        self.queue = round_trip - self.base;
        self.record(now, bytes);
        let burst = bytes as f64 * IDLE_BURST.div_duration_f64(round_trip.max(RESOLUTION));
        self.idle_limit = self
            .idle_limit
            .max((burst as u64).min(MAX_IDLE_PACKETS * self.mtu));
        self.has_filled_link |= self.queue > self.target();
        if self.drains(now, sent, round_trip) {
            return;
        }
        let allowed = if self.has_queue() {
            self.target()
        } else {
            self.target()
                .max(self.tuning.election_timeout / PEAKS_PER_TIMEOUT)
        };
        let wanted = self.bytes_in(self.base + allowed) + INCREASE;
        if wanted > self.limit {
            self.limit = wanted.min(self.limit + bytes);
        } else if self.queue > self.target() {
            // Shrinking by `bytes` already stops the sender. A connection that sends little did not
            // cause the queue.
            let least = if is_idle { self.idle_limit } else { MIN_WINDOW };
            let stopped = self.limit.min(in_flight).saturating_sub(bytes);
            self.limit = self.limit.min(stopped.max(wanted).max(least));
        }
        if 2 * wanted >= self.limit {
            self.used_at = now;
        }
    }

    /// Begins, continues or ends a measurement of `base`, and returns whether one is in progress.
    /// The periods count from the node's epoch, so its connections drain their common queue
    /// together.
    fn drains(&mut self, now: Instant, sent: Instant, round_trip: Duration) -> bool {
        let timeout = self.tuning.election_timeout;
        let period = timeout * DRAIN_PERIOD_TIMEOUTS;
        if now >= self.period + period {
            let elapsed = (now - self.period).as_nanos() % period.as_nanos();
            self.period = now - Duration::from_nanos(elapsed as u64);
            let ends = self.period + timeout / DRAINS_PER_TIMEOUT;
            // With a window of less than `ACK_DELAY`, the connection would wait for delayed
            // acknowledgements.
            let window = self.bytes_in(self.base.max(ACK_DELAY).mul_f64(DRAIN_SHARE));
            self.drain = (self.has_queue() && now < ends).then_some(Drain {
                ends,
                window: Some(window.min(self.limit)),
                shortest_round_trip: round_trip,
            });
        }
        let Some(drain) = &mut self.drain else {
            return false;
        };
        drain.shortest_round_trip = drain.shortest_round_trip.min(round_trip);
        drain.window = drain.window.filter(|_| now < drain.ends);
        // Wait until the acknowledgements show the full rate again.
        if sent > drain.ends + self.base {
            self.base = drain.shortest_round_trip;
            self.drain = None;
        }
        true
    }

    /// A window may have grown while the other connections were idle. If all then sent at once,
    /// each would add a round trip to the queue.
    fn shrink_if_unused(&mut self, now: Instant) {
        self.expire(now);
        if self.has_filled_link {
            self.limit = self
                .limit
                .min(self.idle_limit.max(MAX_UNUSED_FACTOR * self.delivered));
        }
        let period = self.tuning.election_timeout * UNUSED_TIMEOUTS;
        while self.limit > self.idle_limit && now >= self.used_at + period {
            self.limit = self.idle_limit.max(self.limit / 2);
            self.used_at += period;
        }
    }

    fn window(&self) -> u64 {
        let reduced = self.drain.and_then(|drain| drain.window);
        // QUIC sends a packet only if the window has more space than that.
        reduced
            .unwrap_or(self.limit)
            .max(MIN_WINDOW)
            .max(2 * self.mtu)
    }
}

impl Controller for Congestion {
    fn on_sent(&mut self, now: Instant, _: u64, _: u64) {
        self.delay.shrink_if_unused(now);
    }

    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, idle: bool, rtt: &RttEstimator) {
        // If CUBIC's window grew far beyond the one that applies, its response to a loss would
        // change nothing.
        let is_unused =
            idle || self.cubic.window() as f64 > self.delay.limit as f64 * MAX_CUBIC_LEAD;
        self.cubic.on_ack(now, sent, bytes, is_unused, rtt);
        let (newest, sum) = self.batch.unwrap_or((sent, 0));
        self.batch = Some((newest.max(sent), sum + bytes));
        self.acknowledged += bytes;
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, idle: bool, _: Option<u64>) {
        if let Some((sent, bytes)) = self.batch.take() {
            self.delay
                .acknowledged(now, sent, bytes, in_flight + bytes, idle);
        }
    }

    fn on_congestion_event(&mut self, now: Instant, sent: Instant, persists: bool, lost: u64) {
        // The receiver drops packets that overtake the end of the handshake. After such an early
        // loss, CUBIC would need minutes to fill a long path.
        let is_start = self.acknowledged < 2 * self.cubic.initial_window();
        if persists || !is_start {
            self.cubic.on_congestion_event(now, sent, persists, lost);
        }
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.delay.mtu = mtu.into();
        self.cubic.on_mtu_update(mtu);
    }

    fn window(&self) -> u64 {
        self.cubic.window().min(self.delay.window())
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Congestion {
            cubic: self.cubic.clone_box(),
            delay: self.delay.clone(),
            ..*self
        })
    }

    fn initial_window(&self) -> u64 {
        self.cubic.initial_window()
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

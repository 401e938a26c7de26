//! A network with a delay, whose bulk packets pass a queue of limited rate and length.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::cluster::{Cluster, Sent};

const STEP: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Link {
    pub(super) delay: Duration,
    /// The time that a bulk packet takes per byte, and how many can wait.
    pub(super) queue: Option<(Duration, usize)>,
    /// One bulk packet in this many is lost.
    pub(super) loses_one_in: Option<usize>,
    /// What the nodes have handed to the transport.
    pub(super) bulk_bytes: usize,
    pub(super) bulk_packets: usize,
    /// When each queued packet has left.
    pub(super) departures: VecDeque<Duration>,
    pub(super) arrivals: BTreeMap<Duration, Vec<Sent>>,
}

impl Link {
    /// Runs until node 3 has the leader's state, and returns how long that took. Only that node's
    /// packets use the link.
    pub(super) fn catch_up(&mut self, cluster: &mut Cluster) -> Duration {
        let start = cluster.now;
        while cluster.hosts[&3].state.len() < cluster.hosts[&1].state.len() {
            assert!(cluster.now < start + Duration::from_secs(60), "no progress");
            cluster.now += STEP;
            while let Some(due) = self
                .arrivals
                .first_entry()
                .filter(|due| *due.key() <= cluster.now)
            {
                due.remove().iter().for_each(|sent| cluster.deliver(sent));
            }
            cluster.poll_all();
            cluster.sent.clear();
            for sent in std::mem::take(&mut cluster.in_flight) {
                if sent.from != 3 && sent.to != 3 {
                    cluster.deliver(&sent);
                } else if let Some(departure) = self.departure(&sent, cluster.now) {
                    self.arrivals
                        .entry(departure + self.delay)
                        .or_default()
                        .push(sent);
                }
            }
        }
        assert!(cluster.hosts[&3].state == cluster.hosts[&1].state);
        cluster.now - start
    }

    fn departure(&mut self, sent: &Sent, now: Duration) -> Option<Duration> {
        if !sent.packet.is_bulk() {
            return Some(now);
        }
        let length = sent.packet.encode().len();
        self.bulk_bytes += length;
        self.bulk_packets += 1;
        if self
            .loses_one_in
            .is_some_and(|period| self.bulk_packets.is_multiple_of(period))
        {
            return None;
        }
        let Some((per_byte, capacity)) = self.queue else {
            return Some(now);
        };
        self.departures.retain(|departure| *departure > now);
        if self.departures.len() >= capacity {
            return None;
        }
        let departure = self.departures.back().copied().unwrap_or(now) + per_byte * length as u32;
        self.departures.push_back(departure);
        Some(departure)
    }
}

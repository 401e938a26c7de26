//! The search for a peer that has a name: when to look the name up, and which of its addresses to try.

use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

/// The pause between two lookups doubles from the first value to the second.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// How many lookups of a name may run. The lookup of a container that is down can hang for longer than its restart takes.
const MAX_RUNNING: u32 = 8;
/// Further addresses of a name are ignored.
const MAX_ADDRESSES: usize = 16;

/// Whether two addresses lead to one socket. The source of a datagram may also carry a flow label or a scope.
pub(crate) fn is_same(one: SocketAddr, other: SocketAddr) -> bool {
    (one.ip(), one.port()) == (other.ip(), other.port())
}

#[derive(Debug, Default)]
pub(crate) struct Search {
    /// In ascending order, because some resolvers shuffle their answers.
    addresses: Vec<SocketAddr>,
    /// The address that was tried last, and when.
    tried: Option<(SocketAddr, Duration)>,
    /// When the latest lookup began, and the latest one that found addresses.
    began: Option<Duration>,
    found: Duration,
    running: u32,
    pause: Duration,
    /// The latest source that is none of the addresses, and whether it still waits for its lookup.
    stranger: Option<SocketAddr>,
    is_urgent: bool,
}

impl Search {
    /// Whether a lookup begins now.
    pub(crate) fn begins_lookup(&mut self, now: Duration, is_silent: bool) -> bool {
        let is_missing = is_silent || self.addresses.is_empty();
        if self.is_urgent || !is_missing {
            self.pause = MIN_PAUSE;
        }
        // The last place stays free for an urgent lookup.
        let is_due = (is_missing || self.is_urgent)
            && self.running + u32::from(!self.is_urgent) < MAX_RUNNING
            && self.began.is_none_or(|at| now >= at + self.pause);
        if is_due {
            if !take(&mut self.is_urgent) {
                self.pause = (self.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE);
            }
            (self.began, self.running) = (Some(now), self.running + 1);
        }
        is_due
    }

    /// The lookup that `began` has ended. False if a later one has overtaken it.
    pub(crate) fn ends_lookup(&mut self, began: Duration) -> bool {
        self.running = self.running.saturating_sub(1);
        began >= self.found
    }

    pub(crate) fn set_addresses(&mut self, began: Duration, mut addresses: Vec<SocketAddr>) {
        addresses.truncate(MAX_ADDRESSES);
        addresses.sort_unstable();
        (self.addresses, self.found) = (addresses, began);
    }

    /// The address of the name that `source` stands for.
    pub(crate) fn find(&self, source: SocketAddr) -> Option<SocketAddr> {
        self.addresses
            .iter()
            .copied()
            .find(|it| is_same(*it, source))
    }

    /// A datagram of the peer comes from none of the addresses. Returns whether that is news: the peer may have moved.
    pub(crate) fn doubt(&mut self, source: SocketAddr) -> bool {
        let is_news = self.stranger.replace(source) != Some(source);
        self.is_urgent |= is_news;
        is_news
    }

    pub(crate) fn try_address(&mut self, now: Duration, address: SocketAddr) -> SocketAddr {
        self.tried.insert((address, now)).0
    }

    /// The next address for a silent peer, once the previous one has had its `time`. They are tried one at a time, because an
    /// answer does not tell which address has worked.
    pub(crate) fn next_address(&mut self, now: Duration, time: Duration) -> Option<SocketAddr> {
        if self.addresses.len() < 2 || self.tried.is_some_and(|(_, at)| now < at + time) {
            return None;
        }
        let is_later = |it: &&SocketAddr| self.tried.is_none_or(|(last, _)| **it > last);
        let next = *self
            .addresses
            .iter()
            .find(is_later)
            .or(self.addresses.first())?;
        Some(self.try_address(now, next))
    }
}

//! Finds a working address for a peer that is configured by host name: when to resolve the name,
//! and which of its addresses to try.

use std::mem::take;
use std::net::SocketAddr;
use std::time::Duration;

/// The delay between two lookups doubles from the minimum to the maximum.
const MIN_LOOKUP_DELAY: Duration = Duration::from_millis(250);
const MAX_LOOKUP_DELAY: Duration = Duration::from_secs(2);
/// The limit on concurrent lookups of one name. One would not be enough: a lookup of a stopped
/// container can hang for longer than the container takes to restart.
const MAX_CONCURRENT_LOOKUPS: u32 = 8;
/// Further addresses of a name are ignored.
const MAX_ADDRESSES: usize = 16;

/// Compares only the IP address and port, because the source of a datagram may also carry a flow
/// label or a scope id.
pub(crate) fn is_same(one: SocketAddr, other: SocketAddr) -> bool {
    (one.ip(), one.port()) == (other.ip(), other.port())
}

#[derive(Debug, Default)]
pub(crate) struct AddressSearch {
    /// Sorted, because some resolvers shuffle their results.
    addresses: Vec<SocketAddr>,
    /// The address that was tried last, and when.
    tried: Option<(SocketAddr, Duration)>,
    /// When the latest lookup began.
    began: Option<Duration>,
    /// When the lookup that produced `addresses` began.
    result_began: Duration,
    running: u32,
    lookup_delay: Duration,
    /// The latest source address of the peer that is not in `addresses`.
    unexpected_source: Option<SocketAddr>,
    /// Whether `unexpected_source` has changed since the last lookup began.
    is_urgent: bool,
}

impl AddressSearch {
    /// Returns whether a lookup is due. If so, it counts as started.
    pub(crate) fn begins_lookup(&mut self, now: Duration, is_silent: bool) -> bool {
        let is_missing = is_silent || self.addresses.is_empty();
        if self.is_urgent || !is_missing {
            self.lookup_delay = MIN_LOOKUP_DELAY;
        }
        // One slot is reserved for an urgent lookup, so that hanging lookups cannot block it.
        let is_due = (is_missing || self.is_urgent)
            && self.running + u32::from(!self.is_urgent) < MAX_CONCURRENT_LOOKUPS
            && self.began.is_none_or(|at| now >= at + self.lookup_delay);
        if is_due {
            if !take(&mut self.is_urgent) {
                self.lookup_delay =
                    (self.lookup_delay * 2).clamp(MIN_LOOKUP_DELAY, MAX_LOOKUP_DELAY);
            }
            self.began = Some(now);
            self.running += 1;
        }
        is_due
    }

    /// Records the end of the lookup that started at `began`. Returns false if a later lookup has
    /// already produced a result.
    pub(crate) fn ends_lookup(&mut self, began: Duration) -> bool {
        self.running = self.running.saturating_sub(1);
        began >= self.result_began
    }

    pub(crate) fn set_addresses(&mut self, began: Duration, mut addresses: Vec<SocketAddr>) {
        addresses.truncate(MAX_ADDRESSES);
        addresses.sort_unstable();
        self.addresses = addresses;
        self.result_began = began;
    }

    /// The resolved address that matches `source`.
    pub(crate) fn find(&self, source: SocketAddr) -> Option<SocketAddr> {
        self.addresses
            .iter()
            .copied()
            .find(|address| is_same(*address, source))
    }

    /// Records that the peer sent from an address that its name does not resolve to, so it may have
    /// moved. Returns whether this source is new, which makes the next lookup urgent.
    pub(crate) fn record_unexpected_source(&mut self, source: SocketAddr) -> bool {
        let is_new = self.unexpected_source.replace(source) != Some(source);
        self.is_urgent |= is_new;
        is_new
    }

    /// Lets the unexpected source count as new again after a while. The first lookup may have hit a
    /// cache, and while the previous host responds, nothing else causes another.
    pub(crate) fn doubt_result(&mut self, now: Duration) {
        if self.began.is_some_and(|at| now >= at + MAX_LOOKUP_DELAY) {
            self.unexpected_source = None;
        }
    }

    pub(crate) fn try_address(&mut self, now: Duration, address: SocketAddr) -> SocketAddr {
        self.tried.insert((address, now)).0
    }

    /// The next address to try for a silent peer, once the previous one has been tried for `time`.
    /// Addresses are tried one at a time, because a response does not reveal which of them worked.
    pub(crate) fn next_address(&mut self, now: Duration, time: Duration) -> Option<SocketAddr> {
        if self.addresses.len() < 2 || self.tried.is_some_and(|(_, at)| now < at + time) {
            return None;
        }
        let is_later = |address: &&SocketAddr| self.tried.is_none_or(|(last, _)| **address > last);
        let next = *self
            .addresses
            .iter()
            .find(is_later)
            .or(self.addresses.first())?;
        Some(self.try_address(now, next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_continue_in_whatever_order_earlier_ones_have_ended() {
        let mut search = AddressSearch::default();
        for round in 0..2 * MAX_CONCURRENT_LOOKUPS {
            let [slow, fast] = [0, 1].map(|offset| MAX_LOOKUP_DELAY * (2 * round + offset));
            assert!(search.begins_lookup(slow, true) && search.begins_lookup(fast, true));
            assert!(search.ends_lookup(fast));
            search.set_addresses(fast, Vec::new());
            assert!(!search.ends_lookup(slow));
        }
    }
}

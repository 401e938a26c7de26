//! Limits how many commands a caller has in flight, by the size of their results.
//!
//! Every member holds a result in memory, in its snapshots and in its progress, until the caller
//! has acknowledged it. Small commands can have large results, so a limit on the commands' own size
//! does not bound that. The members cannot refuse a command either, because the size of a result
//! may differ between binaries. So the caller predicts it from the recent ones.

/// How many commands may be in flight before a burst has shown the size of its results.
const INITIAL_COMMANDS: usize = 256;
/// The factor by which that number grows in each round trip.
const GROWTH: usize = 4;
/// However small the recent results were, each command in flight uses this much of the budget, in
/// bytes. That limits the damage when they turn out larger. A database is slower than a state in
/// memory, so it needs fewer commands in flight.
const LEAST_SHARE: usize = 4 << 10;
const LEAST_SHARE_IN_DATABASE: usize = 16 << 10;
/// The default for the total size of the results in flight, in bytes.
const DEFAULT_BUDGET: usize = 16 << 20;

#[derive(Clone)]
pub(super) struct ResultLimit {
    pub(super) budget: usize,
    /// The size that each result is assumed to have. It follows larger results at once, and smaller
    /// ones by halving.
    size: usize,
    /// The largest number of commands that were in flight together, in the current burst and in the
    /// previous one.
    peaks: [usize; 2],
    /// The same, but only as of the latest results. Commands that have none yet say nothing about
    /// their size.
    proven: usize,
}

impl Default for ResultLimit {
    fn default() -> ResultLimit {
        ResultLimit {
            budget: DEFAULT_BUDGET,
            size: 1,
            peaks: [0; 2],
            proven: 0,
        }
    }
}

impl ResultLimit {
    /// How many commands may be in flight. It is at least one.
    pub(super) fn commands(&self, is_for_database: bool) -> usize {
        let ceiling = if is_for_database {
            self.budget / LEAST_SHARE_IN_DATABASE
        } else {
            self.budget / LEAST_SHARE
        };
        let earned = INITIAL_COMMANDS.max(ceiling.min(GROWTH * self.proven));
        (self.budget / self.size).clamp(1, earned)
    }

    pub(super) fn sent(&mut self, in_flight: usize) {
        self.peaks[0] = self.peaks[0].max(in_flight);
    }

    /// `is_idle` says that no command is pending any more, which ends a burst.
    pub(super) fn received(&mut self, sizes: impl Iterator<Item = usize>, is_idle: bool) {
        let (count, bytes) = sizes.fold((0, 0), |(count, sum), size| (count + 1, sum + size));
        if count == 0 {
            return;
        }
        self.size = bytes.div_ceil(count).max(self.size.div_ceil(2));
        self.proven = self.peaks[0].max(self.peaks[1]);
        if is_idle {
            self.peaks = [0, self.peaks[0]];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends as many of these commands as allowed, and receives their results. Returns how many it
    /// has sent.
    fn round_trip(limit: &mut ResultLimit, pending: usize, size: usize) -> usize {
        let sent = pending.min(limit.commands(true));
        limit.sent(sent);
        limit.received(std::iter::repeat_n(size, sent), sent == pending);
        sent
    }

    #[test]
    fn the_limit_grows_with_small_results_and_shrinks_with_large_ones_or_without_load() {
        let mut limit = ResultLimit::default();
        let mut burst = |pending, size| round_trip(&mut limit, pending, size);
        assert_eq!([(); 3].map(|()| burst(10_000, 10)), [256, 1_024, 1_024]);
        assert_eq!([(); 3].map(|()| burst(1, 10)), [1; 3]);
        assert_eq!([(); 3].map(|()| burst(10_000, 1 << 20)), [256, 16, 16]);
        assert_eq!([(); 3].map(|()| burst(10_000, 1 << 30)), [16, 1, 1]);
    }
}

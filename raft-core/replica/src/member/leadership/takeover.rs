//! How long work may outlive the lease of its leader, and how long a successor waits for it.
//!
//! All times count from the moment when the leader began the last round that a majority
//! acknowledged. T is the election timeout, L the lease, G the kill delay, and d the drift of a
//! clock, up to 1 %.
//!
//! By the leader's clock, the lease ends after L and the work after L + G. The clock may be slow,
//! so the work may last for `(L + G) / (1 - d)`. The majority elects nobody before T by its own
//! clocks, which may be fast: not before `T / (1 + d)`. So G fits if
//! `L + G <= T (1 - d) / (1 + d)`. Otherwise a new leader waits until `(L + G) (1 + d) / (1 - d)`
//! by its own clock, which may be fast too.

use std::time::Duration;

use raft_core::Config;

/// (1 - d) / (1 + d) and its inverse, for d = 1 %.
const SLOW_CLOCK: u128 = 99;
const FAST_CLOCK: u128 = 101;

/// How long work may outlive its lease without any wait for a successor: the rest of the election
/// timeout, less clock drift of up to 1 %. Zero in plain Raft.
pub fn kill_budget(config: &Config) -> Duration {
    let Some(lease) = config.lease() else {
        return Duration::ZERO;
    };
    let guaranteed = nanoseconds(config.election_timeout().as_nanos() * SLOW_CLOCK / FAST_CLOCK);
    guaranteed.saturating_sub(lease)
}

/// How long a new leader waits for earlier work that may outlive its lease by `kill_delay`. Zero if
/// that fits into [`kill_budget`].
pub fn takeover_wait(config: &Config, kill_delay: Duration) -> Duration {
    if kill_delay <= kill_budget(config) {
        return Duration::ZERO;
    }
    let dead_after = config.lease().unwrap_or_default() + kill_delay;
    let surely = nanoseconds((dead_after.as_nanos() * FAST_CLOCK).div_ceil(SLOW_CLOCK));
    surely.saturating_sub(config.election_timeout())
}

fn nanoseconds(value: u128) -> Duration {
    Duration::from_nanos(u64::try_from(value).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use raft_core::{NodeId, Options};

    use super::*;

    fn config() -> Config {
        Config::new(NodeId(1), Options::default()).expect("a configuration")
    }

    #[test]
    fn a_kill_delay_within_the_election_timeout_costs_no_wait() {
        let config = config();
        let budget = kill_budget(&config);
        // 500 ms * 99 / 101 - 400 ms.
        assert_eq!(budget, Duration::from_nanos(90_099_009));
        assert_eq!(takeover_wait(&config, Duration::ZERO), Duration::ZERO);
        assert_eq!(takeover_wait(&config, budget), Duration::ZERO);
    }

    #[test]
    fn a_new_leader_waits_for_a_longer_kill_delay_despite_clock_drift() {
        let config = config();
        for kill_delay in [91, 500, 5_000, 3_600_000].map(Duration::from_millis) {
            let wait = takeover_wait(&config, kill_delay);
            let dead = (config.lease().expect("a lease") + kill_delay).as_secs_f64() / 0.99;
            let started = (config.election_timeout() + wait).as_secs_f64() / 1.01;
            assert!(started >= dead - 1e-9, "{kill_delay:?}: {started} {dead}");
            assert!(
                started <= dead + 1e-6,
                "{kill_delay:?} waits for too long: {started} {dead}"
            );
        }
    }
}

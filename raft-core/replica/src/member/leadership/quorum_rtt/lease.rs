//! Which quorum RTTs a lease can bridge.
//!
//! A lease counts from the start of a round. The next round starts a heartbeat interval later, and
//! is confirmed after another round trip. So the lease has no gap while the quorum RTT stays below
//! the *budget*: the lease less one heartbeat interval.

use std::time::Duration;

use raft_core::Config;

/// A quorum RTT is a minimum, and single round trips are longer. From this percentage of the budget
/// on, the link gets the blame for a gap.
const TIGHT_PERCENT: u32 = 75;
/// A lease is expected to work up to this percentage. It is lower, so that a link near the limit
/// does not move leadership back and forth.
const AMPLE_PERCENT: u32 = 66;
/// A suggested election timeout has a budget of this many quorum RTTs, and is a multiple of this
/// many milliseconds.
const SUGGESTED_QUORUM_RTTS: u32 = 2;
const SUGGESTION_STEP_MILLIS: u128 = 100;

/// How a quorum RTT compares with the budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Headroom {
    /// The lease has a gap before each renewal.
    None,
    /// Jitter or a lost heartbeat may cause a gap.
    Tight,
    Fair,
    Ample,
}

pub(crate) fn headroom(config: &Config, quorum_rtt: Duration) -> Headroom {
    let lease = config.lease().unwrap_or_default();
    match lease.saturating_sub(config.heartbeat_interval()) {
        // Without a lease, or with one that is meant to have gaps, no link is to blame.
        Duration::ZERO => Headroom::Ample,
        budget if quorum_rtt >= budget => Headroom::None,
        budget if quorum_rtt >= budget * TIGHT_PERCENT / 100 => Headroom::Tight,
        budget if quorum_rtt > budget * AMPLE_PERCENT / 100 => Headroom::Fair,
        _ => Headroom::Ample,
    }
}

/// An election timeout that suits this quorum RTT, if the heartbeat interval stays, and the lease
/// keeps its share of the timeout.
pub(super) fn suitable_timeout(config: &Config, quorum_rtt: Duration) -> Option<Duration> {
    let quorum_rtt = quorum_rtt.min(Config::MAX_ELECTION_TIMEOUT);
    let lease = SUGGESTED_QUORUM_RTTS * quorum_rtt + config.heartbeat_interval();
    let micros = (lease.as_micros() * config.election_timeout().as_micros())
        .checked_div(config.lease()?.as_micros())?;
    let millis = micros
        .div_ceil(1_000)
        .next_multiple_of(SUGGESTION_STEP_MILLIS);
    Some(Duration::from_millis(millis.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use raft_core::{NodeId, Options};

    use super::*;

    fn config(election_timeout: Duration) -> Config {
        let options = Options {
            election_timeout,
            ..Options::default()
        };
        Config::new(NodeId(1), options).expect("a configuration")
    }

    #[test]
    fn the_suggested_timeout_leaves_ample_headroom() {
        let ms = Duration::from_millis;
        let default = config(ms(500));
        for (quorum_rtt, before, timeout) in [
            (175, Headroom::Ample, 500),
            (250, Headroom::Fair, 700),
            (349, Headroom::Tight, 1_000),
            (375, Headroom::None, 1_000),
            (775, Headroom::None, 2_000),
            (1_975, Headroom::None, 5_000),
        ] {
            assert_eq!(headroom(&default, ms(quorum_rtt)), before);
            assert_eq!(
                suitable_timeout(&default, ms(quorum_rtt)),
                Some(ms(timeout))
            );
            assert_eq!(
                headroom(&config(ms(timeout)), ms(quorum_rtt)),
                Headroom::Ample
            );
        }
        assert!(suitable_timeout(&default, Duration::MAX).is_some());
    }
}

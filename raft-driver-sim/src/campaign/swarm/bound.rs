//! Derives the time limits for the recovery phase from the timing of the cluster. The limits are
//! tight enough to expose a liveness bug, but a correct cluster almost never exceeds them.

use core::time::Duration;

use raft_core::NodeId;

use super::Swarm;
use crate::world::{Observer, World};

/// The accepted probability that a correct cluster exceeds the election time limit.
const FALSE_ALARM_PROBABILITY: f64 = 1e-9;

impl Swarm {
    /// The time within which all nodes must follow one leader, once the faults and their
    /// after-effects have ended.
    ///
    /// Let T be the minimum election timeout, D the longest message delay and S the longest sync in
    /// the recovery phase. A node that times out becomes leader within w = 4 D + 2 S, unless
    /// another node campaigns in the meantime. That covers the pre-vote, the candidate's own write,
    /// and the vote with the voters' writes. Nodes with a shorter log can only refuse it, and so
    /// can witnesses in a cluster without a log, where they never campaign.
    ///
    /// Another node campaigns in the meantime only if it times out less than w after the first.
    /// From some moment on, the timeouts are uniform in [0, T). The two smallest of m such values
    /// are more than w apart with probability (1 - w/T)^m. So an attempt fails with probability
    /// p <= 1 - (1 - w/T)^m, and the next attempt starts less than 2T later. The bound allows k
    /// attempts, where p^k is at most 10^-9. If the nodes have different values of T, the shortest
    /// is used for the probability and the longest for the time.
    ///
    /// Three delays are added to that. An old leader without a majority may remain for 2T plus half
    /// a heartbeat interval. One attempt may fail because another node is in a higher term.
    /// Finally, followers learn of the new leader after D, or after a heartbeat interval plus D if
    /// they were candidates.
    pub fn recovery_bound(&self) -> Duration {
        let quiet = self.recovery_settings();
        let t = quiet.longest_timeout();
        let timeouts = quiet.all_options().map(|options| options.election_timeout);
        let shortest = timeouts.min().unwrap_or_default();
        let delay = quiet.requests.delay_max;
        let sync = quiet.disk.sync_max;
        let window = delay * 4 + sync * 2;
        let campaigners = quiet
            .all_options()
            .filter(|options| !options.witness || quiet.log.is_some())
            .count();
        let attempts = attempts(window.as_secs_f64() / shortest.as_secs_f64(), campaigners);
        let heartbeat = quiet.longest_heartbeat();
        t * 2 + heartbeat / 2 + (t * 2 + window) * (attempts + 1) + heartbeat + delay
    }

    /// The time within which all members must apply a new command of the leader.
    ///
    /// A follower needs one exchange per term to find the last entry that it shares with the
    /// leader, and then receives the log in batches. A batch is at most one window of entries from
    /// one term, or a single membership change. An exchange takes two message delays and a sync,
    /// which may have to wait for another sync. While a follower catches up, clients may double the
    /// length of the log. A follower that needs a snapshot learns that from a heartbeat, receives
    /// the snapshot within four delays, and is probed again with the next heartbeat. A final
    /// heartbeat delivers the commit index.
    pub(super) fn replication_bound<O: Observer>(
        &self,
        world: &World<O>,
        leader: NodeId,
    ) -> Duration {
        let quiet = self.recovery_settings();
        let delay = quiet.requests.delay_max;
        let sync = quiet.disk.sync_max;
        let log = world.state(leader).and_then(|state| state.log());
        let entries = log.map_or(0, |log| log.last().index.0 - log.base().index.0);
        let windows = entries / u64::from(self.settings.options.window);
        let pieces = 2 * windows + world.stats().leaderships + self.steps.len() as u64 + 1;
        (delay + sync) * 2 * pieces as u32 + quiet.longest_heartbeat() * 3 + delay * 4
    }
}

/// The number of attempts for which the probability that all fail is below
/// [`FALSE_ALARM_PROBABILITY`]. `window` is w/T.
fn attempts(window: f64, campaigners: usize) -> u32 {
    if campaigners <= 1 {
        return 1;
    }
    let fails = 1.0 - (1.0 - window).powi(campaigners as i32);
    (FALSE_ALARM_PROBABILITY.ln() / fails.ln()).ceil() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_campaigners_and_slower_networks_need_more_attempts() {
        assert_eq!(attempts(0.06, 1), 1);
        // 1 - 0.94^2 = 0.1164, and 0.1164^9.64 = 10^-9.
        assert_eq!(attempts(0.06, 2), 10);
        // 1 - 0.94^9 = 0.427, and 0.427^24.35 = 10^-9.
        assert_eq!(attempts(0.06, 9), 25);
        assert!(attempts(0.2, 9) > 100);
    }

    #[test]
    fn the_bound_follows_its_derivation() {
        let mut swarm = Swarm::with_nodes(3, 1);
        swarm.settings.node_options.clear();
        let t = swarm.settings.options.election_timeout;
        let heartbeat = swarm.settings.options.heartbeat_interval;
        // w = 0.06 T; 2 T, two attempts of 2.06 T, one interval and a half, and a delay of 0.01 T.
        let expected = t * 613 / 100 + heartbeat * 3 / 2;
        let bound = swarm.recovery_bound();
        assert!(
            bound.abs_diff(expected) < Duration::from_micros(1),
            "{bound:?}"
        );
    }
}

//! Returns leadership to a preferred voter (`--take-back`).
//!
//! Each transfer interrupts the leader's work, so the voter must first respond steadily, and one that fails to take over has to wait longer
//! each time.

use std::time::Duration;

use raft_core::{Message, NodeId, Term};
use tracing::info;

/// How many election timeouts a preferred voter must respond without a gap before it gets the leadership.
const STEADY_TIMEOUTS: u32 = 10;
/// Upper bound of the back-off for a voter that was handed leadership but did not take it.
const MAX_BACK_OFF: Duration = Duration::from_secs(3600);

/// Selects the voter to which a leader transfers leadership.
#[derive(Debug)]
pub(crate) struct PreferredLeaders {
    node: NodeId,
    election_timeout: Duration,
    /// The voters that are preferred to this node, the most preferred first. Empty without `--take-back`.
    preferred: Vec<Preferred>,
}

#[derive(Debug)]
struct Preferred {
    id: NodeId,
    /// Since when it has responded to this leader without a gap, and when it last did.
    steady: Option<(Duration, Duration)>,
    /// The term in which it was asked to take over, until it leads in a later one.
    asked: Option<Term>,
    /// How often in a row it has failed to take over. Without a back-off, a voter that responds but cannot win would cause an election
    /// every few seconds.
    failures: u32,
}

impl PreferredLeaders {
    /// `prefer` are the preferred voters, the most preferred first.
    pub(crate) fn new(
        node: NodeId,
        prefer: &[NodeId],
        election_timeout: Duration,
    ) -> PreferredLeaders {
        let before = prefer.iter().take_while(|id| **id != node);
        let preferred = before.map(|id| Preferred {
            id: *id,
            steady: None,
            asked: None,
            failures: 0,
        });
        PreferredLeaders {
            node,
            election_timeout,
            preferred: preferred.collect(),
        }
    }

    /// Records a message that the core has accepted.
    pub(crate) fn note(&mut self, from: NodeId, message: &Message, now: Duration) {
        let Some(voter) = self.preferred.iter_mut().find(|voter| voter.id == from) else {
            return;
        };
        match message {
            // It leads, so it can win.
            Message::Heartbeat(request) if voter.asked.is_none_or(|asked| request.term > asked) => {
                voter.asked = None;
                voter.failures = 0;
            }
            Message::HeartbeatResponse(response) => {
                let is_silent = |last| now.saturating_sub(last) > self.election_timeout;
                let since = match voter.steady {
                    Some((since, last)) if !is_silent(last) => since,
                    Some(_) | None => now,
                };
                voter.steady = response.can_campaign.then_some((since, now));
            }
            _ => {}
        }
    }

    /// Called when a leadership begins, because responses to an earlier one are outdated.
    pub(crate) fn forget_responses(&mut self) {
        self.preferred
            .iter_mut()
            .for_each(|voter| voter.steady = None);
    }

    /// Whether a preferred voter is responding, and so may soon be the successor.
    pub(crate) fn has_candidate(&self, now: Duration) -> bool {
        let mut responses = self.preferred.iter().filter_map(|voter| voter.steady);
        responses.any(|(_, last)| now.saturating_sub(last) <= self.election_timeout)
    }

    /// The most preferred voter that has responded steadily for long enough, and `is_fit`. Call this only while the node leads.
    pub(crate) fn successor(
        &mut self,
        now: Duration,
        is_fit: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let (node, timeout) = (self.node.0, self.election_timeout);
        for voter in &mut self.preferred {
            if voter.asked.take().is_some() {
                voter.failures = voter.failures.saturating_add(1);
                voter.steady = None;
                let (peer, wait) = (voter.id.0, voter.steady_time(timeout).as_secs_f64());
                info!(event = "did_not_take_over", node, peer, wait);
            }
        }
        let is_steady = |voter: &&Preferred| {
            voter.steady.is_some_and(|(since, last)| {
                now.saturating_sub(last) <= timeout
                    && now.saturating_sub(since) >= voter.steady_time(timeout)
            })
        };
        let steady = self.preferred.iter().filter(is_steady);
        steady.map(|voter| voter.id).find(|id| is_fit(*id))
    }

    /// A voter was asked to take over from the leader of `term`.
    pub(crate) fn asked(&mut self, id: NodeId, term: Term) {
        let mut voters = self.preferred.iter_mut();
        if let Some(voter) = voters.find(|voter| voter.id == id) {
            voter.asked = Some(term);
        }
    }
}

impl Preferred {
    /// How long this voter must respond without a gap. It doubles with each consecutive failure.
    fn steady_time(&self, election_timeout: Duration) -> Duration {
        let time = election_timeout * STEADY_TIMEOUTS;
        let doubled = time.saturating_mul(2_u32.saturating_pow(self.failures));
        doubled.min(time.max(MAX_BACK_OFF))
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Heartbeat, HeartbeatResponse, Round};

    use super::*;

    const T: Duration = Duration::from_millis(500);
    const ME: NodeId = NodeId(1);
    const PREFERRED: NodeId = NodeId(2);

    /// Lets the preferred voter respond once per T. Returns how many T it takes to become the successor.
    fn responses_needed(take_back: &mut PreferredLeaders, now: &mut Duration) -> u32 {
        let response = HeartbeatResponse {
            term: Term(1),
            success: true,
            round: Round(1),
            can_campaign: true,
            commit: raft_core::LogIndex(0),
        };
        (0..)
            .find(|_| {
                *now += T;
                take_back.note(PREFERRED, &Message::HeartbeatResponse(response), *now);
                take_back.successor(*now, |_| true).is_some()
            })
            .expect("a successor")
    }

    #[test]
    fn a_voter_that_does_not_take_over_backs_off_until_it_has_led() {
        let mut now = T;
        let mut take_back = PreferredLeaders::new(ME, &[PREFERRED, ME], T);
        assert_eq!(responses_needed(&mut take_back, &mut now), 10);
        for (term, needed) in [(1, 20), (2, 40), (3, 80)] {
            take_back.asked(PREFERRED, Term(term));
            // The next call of `successor` notices the failure, and forgets the responses.
            assert_eq!(take_back.successor(now, |_| true), None);
            assert_eq!(responses_needed(&mut take_back, &mut now), needed);
        }
        let heartbeat = |term| {
            Message::Heartbeat(Heartbeat {
                term: Term(term),
                round: Round(1),
                lease: T,
            })
        };
        // A heartbeat from before the request says nothing about it.
        take_back.asked(PREFERRED, Term(4));
        take_back.note(PREFERRED, &heartbeat(4), now);
        assert_eq!(take_back.successor(now, |_| true), None);
        take_back.asked(PREFERRED, Term(5));
        take_back.note(PREFERRED, &heartbeat(6), now);
        take_back.forget_responses();
        assert_eq!(responses_needed(&mut take_back, &mut now), 10);
    }

    #[test]
    fn a_silent_voter_must_respond_steadily_again() {
        let mut now = T;
        let mut take_back = PreferredLeaders::new(ME, &[PREFERRED], T);
        assert_eq!(responses_needed(&mut take_back, &mut now), 10);
        now += T * 2;
        assert_eq!(take_back.successor(now, |_| true), None);
        assert_eq!(responses_needed(&mut take_back, &mut now), 10);
    }

    #[test]
    fn a_leader_transfers_only_to_voters_before_it_and_only_if_enabled() {
        for prefer in [&[ME, PREFERRED][..], &[]] {
            assert!(PreferredLeaders::new(ME, prefer, T).preferred.is_empty());
        }
    }
}

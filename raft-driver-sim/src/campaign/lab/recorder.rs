//! Observes a test, to time its elections, enforce the heartbeat limit and check the applied
//! commands.

use core::time::Duration;
use std::collections::VecDeque;

use raft_core::{Action, Leadership, LogIndex, NodeId, Term};

use super::HEARTBEATS_A_SECOND;
use super::applied::Applied;
use crate::time::Time;
use crate::world::{Observation, ObservedFault, Observer};

/// Records elections, heartbeat rounds and applied commands.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    /// When each leader was elected, in order of time.
    pub(super) elected: Vec<(Time, Term)>,
    /// The first leader with too many heartbeats.
    pub(super) too_many_heartbeats: Option<String>,
    pub(super) applied: Applied,
    /// The latest rounds of each server in its present leadership.
    rounds: Vec<VecDeque<Time>>,
}

impl Observer for Recorder {
    fn observe(&mut self, time: Time, node: NodeId, observation: Observation<'_>) {
        match observation {
            Observation::Action(Action::Leadership(Leadership::Gained { term, .. })) => {
                self.elected.push((time, *term));
                // Count each leadership separately, because its first round is sent immediately on
                // election.
                self.rounds_of(node).clear();
            }
            Observation::Action(Action::Leadership(Leadership::RoundStarted { .. })) => {
                self.round(time, node)
            }
            Observation::Applied { index, entry } => {
                self.applied.apply(node.0 as usize, index, entry);
            }
            Observation::Loaded { position } => {
                self.applied.load(node.0 as usize, position.index);
            }
            Observation::Fault(ObservedFault::Restart) => {
                self.applied.load(node.0 as usize, LogIndex(0));
            }
            _ => {}
        }
    }
}

impl Recorder {
    fn round(&mut self, time: Time, leader: NodeId) {
        let rounds = self.rounds_of(leader);
        rounds.push_back(time);
        if rounds.len() > HEARTBEATS_A_SECOND
            && let Some(since) = rounds.pop_front()
            && time < since + Duration::from_secs(1)
        {
            self.too_many_heartbeats.get_or_insert_with(|| {
                format!("{leader} sent more than {HEARTBEATS_A_SECOND} rounds of heartbeats in the second from {since} s on")
            });
        }
    }

    fn rounds_of(&mut self, leader: NodeId) -> &mut VecDeque<Time> {
        let index = leader.0 as usize;
        if self.rounds.len() <= index {
            self.rounds.resize(index + 1, VecDeque::new());
        }
        &mut self.rounds[index]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::message::Round;

    fn rounds_every(milliseconds: u64, count: u64) -> Option<String> {
        let mut recorder = Recorder::default();
        for number in 0..count {
            let time = Time::from_nanos(number * milliseconds * 1_000_000);
            let action = Action::Leadership(Leadership::RoundStarted {
                term: Term(1),
                round: Round(number + 1),
            });
            recorder.observe(time, NodeId(0), Observation::Action(&action));
        }
        recorder.too_many_heartbeats
    }

    #[test]
    fn ten_heartbeats_a_second_are_allowed_and_eleven_are_not() {
        assert_eq!(rounds_every(100, 50), None);
        assert!(rounds_every(99, 50).is_some());
    }
}

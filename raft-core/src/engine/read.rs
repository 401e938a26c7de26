//! Linearizable reads that need no log entry: ReadIndex and lease reads (section 8 of the paper,
//! thesis section 6.4).
//!
//! A read must observe every write that was committed before it arrived. So the leader confirms
//! that it had not been replaced at that time, and the read waits until the state machine has
//! applied the commit index of that time.

use core::ops::Add;
use core::time::Duration;

use rand_core::Rng;

use crate::engine::{Engine, Payload};
use crate::role::{Leader, Role};
use crate::types::{LogIndex, Round, Term};

/// A read request that a leader has accepted. Serve it from the state machine once
/// [`Engine::read_index`] returns an index and the state machine has applied the entry at that
/// index.
///
/// Reads become ready in the order of their arrival, so keep them in a queue and check the oldest
/// one before each wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[doc(alias = "ReadIndex")]
pub struct Read {
    term: Term,
    /// The first round that starts after the read arrived. Zero if the leader had a valid lease.
    round: Round,
    index: LogIndex,
}

impl<R: Rng, I: Copy + Ord + Add<Duration, Output = I>, E: Payload> Engine<R, I, E> {
    /// Starts a read. Returns `None` if this node is not the leader or is transferring leadership;
    /// retry on the leader in that case. With a valid lease, the read does not have to wait for a
    /// round of heartbeats. `now` must be a clock reading taken after the request arrived.
    ///
    /// A follower can also serve reads: it requests the read index from the leader, and waits until
    /// its own state machine has applied that entry. Number these requests, so that a late response
    /// is not mistaken for the response to a newer one.
    pub fn read(&self, now: I) -> Option<Read> {
        let state = self.raft().state();
        let leader = self.undisputed_leader()?;
        let term = state.current_term();
        // Until an entry of its own term is committed, a new leader does not know how much is
        // committed.
        let first = leader.replication.as_ref()?.first;
        let has_lease = self.lease().valid_at(now) == Some(term);
        let next_round = Round(state.round().0.saturating_add(1));
        Some(Read {
            term,
            round: if has_lease { Round(0) } else { next_round },
            index: state.commit().max(first),
        })
    }

    /// The index that the state machine must have applied before the read is served. Without a
    /// lease, this is `None` until a majority has acknowledged a round that started after the read.
    ///
    /// # Errors
    ///
    /// [`LeadershipLost`] if the read must be retried on the new leader.
    pub fn read_index(&self, read: &Read) -> Result<Option<LogIndex>, LeadershipLost> {
        let leader = self.undisputed_leader().ok_or(LeadershipLost)?;
        if self.raft().state().current_term() != read.term {
            return Err(LeadershipLost);
        }
        let members = self.raft().state().membership();
        let answered = |slot| leader.answered.get(slot).copied().unwrap_or_default();
        let confirmed = read.round == Round(0) || members.reached(answered) >= read.round;
        Ok(confirmed.then_some(read.index))
    }

    fn undisputed_leader(&self) -> Option<&Leader> {
        let Role::Leader(leader) = self.raft().state().role() else {
            return None;
        };
        leader.transfer.is_none().then_some(leader)
    }
}

/// The node that accepted a read has lost its leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeadershipLost;

impl core::fmt::Display for LeadershipLost {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("this node has lost its leadership: ask the new leader")
    }
}

impl core::error::Error for LeadershipLost {}

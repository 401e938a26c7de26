//! Checks votes, leaders, confirmed rounds and leases against the history of the cluster. The
//! nodes' local states and the set of all messages ever sent contain everything that these checks
//! need.
//!
//! Together the checks imply that no term ever has two leaders: every leader has the votes of a
//! majority, and no voter votes twice in a term.

use raft_core::message::Round;
use raft_core::{Message, Term};

use super::ensure::ensure;
use super::key::{Key, is_majority};
use super::messages::Envelope;
use super::outcome::QuorumEvents;

/// The error for two messages that [contradict](Envelope::contradicts) each other.
pub(super) fn contradiction(one: &Envelope, other: &Envelope) -> String {
    format!("VoteOncePerTerm or OneLeaderPerTerm: {one:?} was sent, and so was {other:?}")
}

/// The history of a cluster after a step.
pub(super) struct History<'a> {
    /// The state of each node.
    pub(super) nodes: Vec<&'a Key>,
    /// All messages ever sent, except [obsolete](super::obsolete) ones.
    pub(super) sent: Vec<Envelope>,
}

impl History<'_> {
    /// Checks that the history justifies what `node` concluded in its last step.
    #[cold]
    pub(super) fn check(&self, node: usize, quorum_events: &QuorumEvents) -> Result<(), String> {
        let Key { me, term, .. } = *self.nodes[node];
        if let Some(asked) = quorum_events.pre_vote_won {
            let granted = |message: &Message| match message {
                Message::RequestPreVoteResponse(response) => {
                    response.vote_granted && response.nonce == asked
                }
                _ => false,
            };
            ensure(self.majority(me, granted), || {
                format!("PreVoteBacked: no majority granted a pre-vote for term {asked}")
            })?;
        }
        if let Some(Term(gained)) = quorum_events.gained {
            let granted = |message: &Message| match message {
                Message::RequestVoteResponse(response) => {
                    response.vote_granted && response.term.0 == gained
                }
                _ => false,
            };
            ensure(self.majority(me, granted), || {
                format!("QuorumBacked: no majority voted for node {me} in term {gained}")
            })?;
            ensure(!self.other_leads(me, |term| term == gained), || {
                format!("OneLeaderPerTerm: term {gained} had a leader before node {me}")
            })?;
        }
        if let Some(Round(round)) = quorum_events.confirmed {
            let acknowledged = |message: &Message| match message {
                Message::HeartbeatResponse(response) => {
                    response.success && response.term.0 == term && response.round.0 >= round
                }
                _ => false,
            };
            ensure(self.majority(me, acknowledged), || {
                format!("QuorumBacked: no majority acknowledged round {round} of term {term}")
            })?;
        }
        self.check_leases()
    }

    /// Whether the senders of such messages to `me`, together with `me`, form a majority.
    fn majority(&self, me: u8, wanted: impl Fn(&Message) -> bool) -> bool {
        let mut voters = 1_u8 << me;
        for Envelope { from, to, message } in &self.sent {
            if *to == me && wanted(message) {
                voters |= 1 << from;
            }
        }
        let known = self.nodes.iter().find(|key| key.me == me);
        known.is_some_and(|key| is_majority(voters, key.voters(self.nodes.len())))
    }

    /// Checks leases without a clock. A lease expires before any voter of the majority that
    /// confirmed it is free to vote for another leader. So no later leader may exist while all of
    /// these voters still refuse votes. This also covers the lease of a former leader, whose
    /// application may not have stopped yet. A transfer is exempt, because it ends the lease first.
    fn check_leases(&self) -> Result<(), String> {
        for holder in &self.nodes {
            let Some(lease) = holder.held_lease() else {
                continue;
            };
            let promises = |voter: &&Key| {
                let to_holder = voter
                    .promises
                    .iter()
                    .find(|promise| (promise.leader, promise.term) == (holder.me, lease.term));
                voter.me == holder.me
                    || lease.voters & 1 << voter.me == 0
                    || to_holder.is_some_and(|promise| promise.round >= lease.round)
            };
            let later = self.other_leads(holder.me, |term| term > lease.term);
            ensure(!later || !self.nodes.iter().all(promises), || {
                format!(
                    "OneLease: a later leader exists while every voter that confirmed round {} of node {} in term {} \
                     still refuses votes",
                    lease.round, holder.me, lease.term
                )
            })?;
        }
        Ok(())
    }

    /// Whether another node is or was leader in a term that satisfies `wanted`.
    fn other_leads(&self, me: u8, wanted: impl Fn(u64) -> bool) -> bool {
        let leads = |key: &&Key| key.me != me && key.leads() && wanted(key.term);
        let led = |sent: &Envelope| {
            let heartbeat = matches!(sent.message, Message::Heartbeat(_));
            sent.from != me && heartbeat && wanted(sent.message.term().0)
        };
        self.nodes.iter().any(leads) || self.sent.iter().any(led)
    }
}

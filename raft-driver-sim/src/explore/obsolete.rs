//! Decides which messages are obsolete, which means that they can no longer affect any node. The
//! search discards them, so that states that differ only in obsolete messages are merged.
//!
//! Terms never decrease, because the term is durable after every step. So a message that a higher
//! term has made obsolete stays obsolete. A message is obsolete in these cases, where "the last
//! term" is the highest one that the bounds allow:
//!
//! - It is a refusal, and its term is not above the receiver's, because a refusal conveys only a
//!   term. The exception is a leader's refusal of a pre-vote, which also tells a pre-candidate in
//!   the same term that the leader is alive.
//! - It grants a pre-vote, and the receiver has reached the requested term.
//! - It acknowledges a round, and the receiver can no longer lead in that term, has started a
//!   transfer, or has already counted this acknowledgement and confirmed the round. Plain Raft
//!   confirms no rounds, so there it is always obsolete.
//! - It is a `TimeoutNow`, and the receiver is in a higher term, or the next term is out of bounds.
//!   A paused or removed receiver starts no election, but still learns the term from it.
//! - It requests a pre-vote, membership changes are disabled, the receiver has reached the
//!   requested term, and the sender is in the last term. The receiver refuses, and the refusal
//!   cannot raise the sender's term.
//! - It is a vote request or heartbeat, the receiver is in a higher term, and the sender is in the
//!   last term. It causes only a refusal.
//! - It grants a vote, the receiver is no longer a candidate in that term, and the sender is in a
//!   higher term, so that it cannot vote in that term again.
//! - It is a replication message, and the receiver is in a higher term, because the model [sends no
//!   refusals](super::ranges) for these. An acknowledgement is also obsolete if the receiver has
//!   committed the entries or is not the leader.
//!
//! With two membership changes, a voter may leave and rejoin. Its old responses to the leader then
//! become relevant again.
//!
//! The [history](super::history) checks lose no information. They look for a candidate's votes, a
//! leader's acknowledgements and a voter's second vote only while that node is in the same term.
//! The heartbeats that they look for come from a later leader, whose term is higher than the
//! receiver's.
//!
//! This argument assumes that the core is correct, so an [audit](super::audit) verifies it at the
//! end of every search.

use raft_core::Message;
use raft_core::message::AppendResult;

use super::bounds::Bounds;
use super::key::{Key, KeyRole};
use super::messages::{Envelope, MAX_WORDS, MessageSet, Messages, contains, insert, members};

/// The messages from and to a node that are obsolete in one of its local states.
#[derive(Clone, Debug, Default)]
pub(super) struct Obsolete {
    /// These are obsolete whatever the other node's state is.
    certain: MessageSet,
    /// These incoming messages are obsolete if they are also in the sender's `as_sender` set.
    as_receiver: MessageSet,
    /// These outgoing messages are obsolete if they are also in the receiver's `as_receiver` set.
    as_sender: MessageSet,
}

impl Obsolete {
    /// Classifies the messages from number `first` onwards.
    pub(super) fn extend(&mut self, key: &Key, messages: &Messages, first: usize, bounds: &Bounds) {
        for number in first..messages.len() {
            let envelope = messages.get(number);
            if envelope.to == key.me {
                match by_receiver(key, &envelope, bounds) {
                    Verdict::Obsolete => insert(&mut self.certain, number),
                    Verdict::IfSenderAgrees => insert(&mut self.as_receiver, number),
                    Verdict::Useful => {}
                }
            } else if envelope.from == key.me && by_sender(key, &envelope.message, bounds) {
                insert(&mut self.as_sender, number);
            }
        }
    }

    /// Whether the message is obsolete whatever the other node's state is.
    pub(super) fn is_certain(&self, message: usize) -> bool {
        contains(&self.certain, message)
    }

    /// Whether the message, to this node, is obsolete if the sender's state agrees.
    pub(super) fn if_sender_agrees(&self, message: usize) -> bool {
        contains(&self.as_receiver, message)
    }

    /// A message that is obsolete in this state, and less so in `later`.
    pub(super) fn revived(&self, later: &Obsolete) -> Option<usize> {
        let revived: Vec<u64> = (0..MAX_WORDS)
            .map(|word| {
                let certain = later.certain[word];
                self.certain[word] & !certain
                    | self.as_receiver[word] & !(later.as_receiver[word] | certain)
                    | self.as_sender[word] & !(later.as_sender[word] | certain)
            })
            .collect();
        members(&revived).next()
    }

    #[cfg(test)]
    pub(super) fn declare(&mut self, message: usize) {
        insert(&mut self.certain, message);
    }

    /// A mask of the messages in one word of a set that are not obsolete, given the classification
    /// of every node.
    pub(super) fn useful<'a>(nodes: impl Iterator<Item = &'a Obsolete>, word: usize) -> u64 {
        let mut certain = 0;
        let mut as_receiver = 0;
        let mut as_sender = 0;
        for node in nodes {
            certain |= node.certain[word];
            as_receiver |= node.as_receiver[word];
            as_sender |= node.as_sender[word];
        }
        !(certain | (as_receiver & as_sender))
    }
}

#[derive(Clone, Copy, Debug)]
enum Verdict {
    Useful,
    IfSenderAgrees,
    Obsolete,
}

/// Classifies a message by the state of its receiver.
fn by_receiver(key: &Key, envelope: &Envelope, bounds: &Bounds) -> Verdict {
    let past = key.term > envelope.message.term().0;
    let reached = key.term >= envelope.message.term().0;
    let obsolete = match envelope.message {
        Message::RequestVote(_) | Message::Heartbeat(_) if past => {
            return Verdict::IfSenderAgrees;
        }
        // With a log, the check of the disk is enough to show that a voter votes only once.
        Message::RequestVote(_)
            if key.log.is_some()
                && reached
                && envelope.message.term().0 >= bounds.terms
                && key.voted_for.is_some_and(|vote| vote != envelope.from) =>
        {
            return Verdict::IfSenderAgrees;
        }
        // A leader responds to a removed member with the entry that removes it.
        Message::RequestPreVote(_) if bounds.changes > 0 => false,
        Message::RequestPreVote(_) if reached => return Verdict::IfSenderAgrees,
        Message::RequestVote(_) | Message::Heartbeat(_) | Message::RequestPreVote(_) => false,
        Message::RequestVoteResponse(response) if response.vote_granted => {
            if past || reached && !matches!(key.role, KeyRole::Candidate { .. }) {
                if key.log.is_some() {
                    return Verdict::Obsolete;
                }
                return Verdict::IfSenderAgrees;
            }
            false
        }
        Message::RequestPreVoteResponse(response) if response.vote_granted => {
            reached && key.term >= response.nonce
        }
        Message::HeartbeatResponse(response) if response.success => {
            let round = response.round.0;
            let counts = match &key.role {
                KeyRole::Leader { .. } if bounds.changes > 1 => true,
                KeyRole::Leader {
                    answered,
                    confirmed,
                    transfer: None,
                } => {
                    let latest = answered.get(usize::from(envelope.from));
                    *confirmed < round || latest.is_some_and(|latest| *latest < round)
                }
                // It may still win this term.
                KeyRole::Candidate { .. } => true,
                _ => false,
            };
            past || reached && !(counts && bounds.counts_acks())
        }
        Message::RequestPreVoteResponse(response) => past || reached && !response.leading,
        Message::RequestVoteResponse(_) | Message::HeartbeatResponse(_) => reached,
        Message::AppendEntries(offer) if offer.compacted => {
            let base = key.log.as_ref().map(|log| log.base.index);
            past && base >= Some(offer.prev_log.index)
        }
        Message::AppendEntries(_) => past,
        Message::AppendEntriesResponse(response) => {
            let AppendResult::Matched { through } = response.result else {
                return Verdict::Obsolete;
            };
            past || reached && !key.counts(envelope.from, through, bounds)
        }
        Message::TimeoutNow(request) => {
            let only_teaches = request.term.0 >= bounds.terms;
            let idle = bounds.pauses || bounds.changes > 0;
            past || only_teaches && (reached || !idle)
        }
    };
    if obsolete {
        Verdict::Obsolete
    } else {
        Verdict::Useful
    }
}

/// Whether the sender's state allows its message to be considered obsolete.
fn by_sender(key: &Key, message: &Message, bounds: &Bounds) -> bool {
    match message {
        Message::RequestPreVote(_) | Message::RequestVote(_) | Message::Heartbeat(_) => {
            key.term >= bounds.terms
        }
        Message::RequestVoteResponse(response) => {
            response.vote_granted && key.term > response.term.0
        }
        Message::HeartbeatResponse(_)
        | Message::AppendEntries(_)
        | Message::AppendEntriesResponse(_)
        | Message::RequestPreVoteResponse(_)
        | Message::TimeoutNow(_) => false,
    }
}

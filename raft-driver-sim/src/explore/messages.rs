//! Numbers all distinct messages, so that a set of messages can be stored as a bit set.
//!
//! The network is the set of all messages ever sent. Each of them may arrive at any time, in any
//! order, any number of times, or never. This covers loss, duplication, reordering and replay.

use std::collections::HashMap;

use raft_core::Message;
use serde::Serialize;

use super::ranges::covers;
use super::step::message_renamed;

/// The size of a message set, in 64-bit words.
pub(super) const MAX_WORDS: usize = 16;
/// The maximum number of distinct messages. A search with more would not fit into memory.
pub(super) const MAX_MESSAGES: usize = 64 * MAX_WORDS;

/// A set of messages, with one bit per message.
pub(super) type MessageSet = [u64; MAX_WORDS];

/// A message with its sender and its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct Envelope {
    pub(super) from: u8,
    pub(super) to: u8,
    pub(super) message: Message,
}

/// The table of messages. Each content is registered for all pairs of sender and receiver at once,
/// so a message's number is `content * pairs + pair`.
pub(super) struct Messages {
    nodes: usize,
    contents: Vec<Message>,
    numbers: HashMap<Message, usize>,
    /// By receiver.
    received_by: Vec<MessageSet>,
    /// By message, the messages that [contradict](Envelope::contradicts) it.
    contradictions: Vec<Option<Box<MessageSet>>>,
    /// For each replication message: the messages that [cover](covers) it, and the messages that it
    /// covers.
    cover: Vec<Option<Box<[MessageSet; 2]>>>,
}

impl Messages {
    pub(super) fn new(nodes: usize) -> Messages {
        Messages {
            nodes,
            contents: Vec::new(),
            numbers: HashMap::new(),
            received_by: vec![[0; MAX_WORDS]; nodes],
            contradictions: Vec::new(),
            cover: Vec::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.contradictions.len()
    }

    /// The number of words that a set needs.
    pub(super) fn words(&self) -> usize {
        self.len().div_ceil(64)
    }

    pub(super) fn received_by(&self, node: usize) -> &MessageSet {
        &self.received_by[node]
    }

    pub(super) fn contradictions(&self, number: usize) -> Option<&MessageSet> {
        self.contradictions[number].as_deref()
    }

    pub(super) fn cover(&self, number: usize) -> Option<&[MessageSet; 2]> {
        self.cover[number].as_deref()
    }

    pub(super) fn get(&self, number: usize) -> Envelope {
        let others = self.nodes - 1;
        let content = number / (self.nodes * others);
        let pair = number % (self.nodes * others);
        let from = pair / others;
        let to = pair % others;
        Envelope {
            from: from as u8,
            // A node sends nothing to itself.
            to: (to + usize::from(to >= from)) as u8,
            message: self.contents[content],
        }
    }

    /// Returns the number of a message, registering it if it is new. `None` if the table is full.
    pub(super) fn enter(&mut self, envelope: &Envelope) -> Option<usize> {
        let content = match self.numbers.get(&envelope.message) {
            Some(content) => *content,
            None => {
                // A membership change names a node, so register one variant for each node.
                for node in 0..self.nodes as u8 {
                    let renamed = message_renamed(envelope.message, &vec![node; self.nodes]);
                    if !self.numbers.contains_key(&renamed) {
                        self.enter_content(renamed)?;
                    }
                }
                self.numbers[&envelope.message]
            }
        };
        Some(self.number(content, envelope.from, envelope.to))
    }

    /// The number of the same message with each node `i` renamed to `image[i]`.
    pub(super) fn renamed(&self, number: usize, image: &[u8]) -> usize {
        let Envelope { from, to, .. } = self.get(number);
        let content = number / (self.nodes * (self.nodes - 1));
        let content = self.numbers[&message_renamed(self.contents[content], image)];
        self.number(content, image[usize::from(from)], image[usize::from(to)])
    }

    fn number(&self, content: usize, from: u8, to: u8) -> usize {
        let to = usize::from(to) - usize::from(to > from);
        (content * self.nodes + usize::from(from)) * (self.nodes - 1) + to
    }

    fn enter_content(&mut self, message: Message) -> Option<usize> {
        let first = self.len();
        let end = self.len() + self.nodes * (self.nodes - 1);
        if end > MAX_MESSAGES {
            return None;
        }
        let content = self.contents.len();
        self.contents.push(message);
        self.numbers.insert(message, content);
        self.contradictions.resize(end, None);
        self.cover.resize(end, None);
        for new in first..end {
            let envelope = self.get(new);
            insert(&mut self.received_by[usize::from(envelope.to)], new);
            for other in 0..end {
                let pair = self.get(other);
                if (envelope.from, envelope.to) == (pair.from, pair.to) && new != other {
                    for (one, other) in [(new, other), (other, new)] {
                        if covers(&self.get(one).message, &self.get(other).message) {
                            insert(&mut self.cover[one].get_or_insert_default()[1], other);
                            insert(&mut self.cover[other].get_or_insert_default()[0], one);
                        }
                    }
                }
                if envelope.contradicts(&pair) {
                    for (one, other) in [(new, other), (other, new)] {
                        insert(self.contradictions[one].get_or_insert_default(), other);
                    }
                }
            }
        }
        Some(content)
    }
}

impl Envelope {
    /// Whether the two messages together prove that a term has two leaders, or that a voter voted
    /// twice in one term.
    pub(super) fn contradicts(&self, other: &Envelope) -> bool {
        if self.message.term() != other.message.term() {
            return false;
        }
        match (self.leads(), other.leads()) {
            (true, true) => self.from != other.from,
            (false, false) => match (self.vote(), other.vote()) {
                (Some(vote), Some(second)) => self.from == other.from && vote != second,
                _ => false,
            },
            _ => false,
        }
    }

    fn leads(&self) -> bool {
        matches!(self.message, Message::Heartbeat(_))
    }

    /// The candidate that gets the sender's vote.
    fn vote(&self) -> Option<u8> {
        match self.message {
            Message::RequestVote(_) => Some(self.from),
            Message::RequestVoteResponse(response) if response.vote_granted => Some(self.to),
            _ => None,
        }
    }
}

pub(super) fn insert(set: &mut MessageSet, message: usize) {
    set[message / 64] |= 1 << (message % 64);
}

pub(super) fn contains(set: &MessageSet, message: usize) -> bool {
    set[message / 64] & 1 << (message % 64) != 0
}

/// The messages of a set, ascending.
pub(super) fn members(set: &[u64]) -> impl Iterator<Item = usize> + '_ {
    set.iter().enumerate().flat_map(|(index, word)| {
        let mut rest = *word;
        core::iter::from_fn(move || {
            if rest == 0 {
                return None;
            }
            let bit = rest.trailing_zeros() as usize;
            rest &= rest - 1;
            Some(index * 64 + bit)
        })
    })
}

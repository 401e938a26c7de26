//! Pub/sub channels and keyspace notifications.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use crate::budget::{Budget, STEPS_PER_SLICE, VISIT_STEPS};
use crate::bytes::Bytes;
use crate::call::Call;
use crate::interest::{Interest, KEYEVENT_CHANNEL, KEYSPACE_CHANNEL, Name, Topic};
use crate::limits::{MAX_REPLY_BYTES, limit_exceeded};
use crate::reply::Reply;
use crate::store::{Change, ChangeId, ChangeRef, Event, Store, matches};

use super::buffers::Output;

/// The memory of a subscription, excluding its name. It also approximates the subscription's size
/// in a reply.
const SUBSCRIPTION_OVERHEAD: usize = 80;

/// The subscriptions of one client.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    channels: BTreeSet<Bytes>,
    patterns: BTreeSet<Bytes>,
    pub(super) memory: usize,
    /// Whether the subscriptions have changed since the service last asked for the client's
    /// interests.
    pub(super) are_new: bool,
    /// False if no subscription so far could match a keyspace notification. Key changes are then
    /// skipped cheaply.
    wants_events: bool,
    /// The last change that has been fully delivered.
    pub(super) seen: ChangeId,
    /// Delivery can pause within one change, because it may match many patterns. `done` counts the
    /// change's finished messages, and `pattern` is the last pattern that the next message has been
    /// matched against.
    done: usize,
    pattern: Option<Bytes>,
}

impl Subscriptions {
    pub(super) fn len(&self) -> usize {
        self.channels.len() + self.patterns.len()
    }

    /// The number of channels, and that of patterns.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.channels.len(), self.patterns.len())
    }

    fn names(&mut self, are_patterns: bool) -> &mut BTreeSet<Bytes> {
        if are_patterns {
            &mut self.patterns
        } else {
            &mut self.channels
        }
    }

    pub(super) fn interests(&self) -> Vec<Interest> {
        let names = |is_wanted: fn(&&Bytes) -> bool| {
            let channels = self.channels.iter().filter(is_wanted);
            let patterns = self.patterns.iter().filter(is_wanted);
            channels
                .map(|channel| Name::Exact(channel))
                .chain(patterns.map(|pattern| Name::Pattern(pattern)))
        };
        let mut interests = Interest::list(Topic::Message, names(|_| true));
        if self.wants_events {
            let names = names(|name| may_match_notification(name));
            interests.extend(Interest::list(Topic::Notification, names));
        }
        interests
    }

    /// `SUBSCRIBE` and `PSUBSCRIBE`
    pub(super) fn add(&mut self, names: Vec<Bytes>, are_patterns: bool, store: &Store) -> Reply {
        // `UNSUBSCRIBE` lists all subscriptions in one reply, so they must fit the reply limit.
        if self.memory + names.iter().map(|name| size(name)).sum::<usize>() > MAX_REPLY_BYTES {
            return too_many();
        }
        if self.len() == 0 {
            *self = Subscriptions::default();
            self.seen = store.changes().last();
        }
        self.are_new = true;
        let kind = Reply::text(if are_patterns {
            "psubscribe"
        } else {
            "subscribe"
        });
        let replies = names.into_iter().map(|name| {
            if self.names(are_patterns).insert(name.clone()) {
                self.memory += size(&name);
                self.wants_events |= may_match_notification(&name);
            }
            Reply::Push(vec![
                kind.clone(),
                Reply::Bytes(name),
                Reply::count(self.len()),
            ])
        });
        Reply::Several(replies.collect())
    }

    /// `UNSUBSCRIBE` and `PUNSUBSCRIBE`
    pub(super) fn remove(&mut self, call: &Call, are_patterns: bool) -> Reply {
        let named = || call.arguments.iter().skip(1);
        if named().map(size).sum::<usize>() > MAX_REPLY_BYTES {
            return too_many();
        }
        let names: Vec<Bytes> = match call.len() {
            1 => self.names(are_patterns).iter().cloned().collect(),
            _ => named().map(Bytes::from).collect(),
        };
        self.are_new = true;
        let kind = Reply::text(if are_patterns {
            "punsubscribe"
        } else {
            "unsubscribe"
        });
        if names.is_empty() {
            return Reply::Push(vec![kind, Reply::Nil, Reply::count(self.len())]);
        }
        let replies = names.into_iter().map(|name| {
            if self.names(are_patterns).remove(&name) {
                self.memory -= size(&name);
            }
            Reply::Push(vec![
                kind.clone(),
                Reply::Bytes(name),
                Reply::count(self.len()),
            ])
        });
        Reply::Several(replies.collect())
    }

    /// Writes some of the new messages to `output`. Returns whether all have been written, or an
    /// error that closes the connection.
    pub(super) fn send(
        &mut self,
        store: &Store,
        output: &mut Output,
        version: u8,
    ) -> Result<bool, Reply> {
        if self.len() == 0 {
            return Ok(true);
        }
        let changes = store.changes().after(self.seen).ok_or(Reply::error(
            "ERR this subscriber lags too far and has missed messages: connect again",
        ))?;
        let mut budget = Budget::default();
        for change in changes {
            while let Some((channel, message)) = self.next_message(change) {
                if budget.steps > STEPS_PER_SLICE || !output.accepts_messages() {
                    return Ok(false);
                }
                budget.steps += VISIT_STEPS;
                if self.pattern.is_none() && self.channels.contains(&channel) {
                    output.push(&[&"message".into(), &channel, &message], version);
                }
                let begin = self.pattern.take().map_or(Unbounded, Excluded);
                for pattern in self.patterns.range((begin, Unbounded)) {
                    if matches(pattern, &channel, &mut budget)? {
                        output.push(&[&"pmessage".into(), pattern, &channel, &message], version);
                    }
                    if budget.steps > STEPS_PER_SLICE || !output.accepts_messages() {
                        self.pattern = Some(pattern.clone());
                        return Ok(false);
                    }
                }
                self.done += 1;
            }
            self.seen = change.id;
            self.done = 0;
            budget.steps += 1;
            if budget.steps > STEPS_PER_SLICE {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes a message that is not in the log, if the client has subscribed to its channel.
    pub(super) fn send_local(&self, channel: &[u8], text: &str, output: &mut Output, version: u8) {
        let channel = Bytes::from(channel);
        let message = text.into();
        if self.channels.contains(&channel) {
            output.push(&[&"message".into(), &channel, &message], version);
        }
        let budget = &mut Budget::default();
        for pattern in &self.patterns {
            if matches(pattern, &channel, budget) == Ok(true) {
                output.push(&[&"pmessage".into(), pattern, &channel, &message], version);
            }
        }
    }

    /// The channel and payload of the next message for a change.
    fn next_message(&self, change: ChangeRef) -> Option<(Bytes, Bytes)> {
        if !self.wants_events && !matches!(change.event(), Event::Message(_)) {
            return None;
        }
        let Change { event, key } = &change.to_change();
        let channel = |kind: &[u8], name: &[u8]| [kind, name].concat().into();
        match (event, self.done) {
            (Event::Message(message), 0) => Some((key.clone(), message.clone())),
            // Redis has no event for a flush.
            (Event::Message(_) | Event::Flushed, _) => None,
            (_, 0) => Some((channel(KEYSPACE_CHANNEL, key), event.name().into())),
            (_, 1) => Some((
                channel(KEYEVENT_CHANNEL, event.name().as_bytes()),
                key.clone(),
            )),
            _ => None,
        }
    }
}

fn may_match_notification(name: &[u8]) -> bool {
    name.first().is_some_and(|byte| b"_*?[\\".contains(byte))
}

fn size(name: &[u8]) -> usize {
    SUBSCRIPTION_OVERHEAD + name.len()
}

fn too_many() -> Reply {
    limit_exceeded(
        "answer",
        MAX_REPLY_BYTES,
        "the list of this connection's subscriptions",
    )
}

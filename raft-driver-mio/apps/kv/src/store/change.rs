//! A change of a key, or a message.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bytes::Bytes;

/// The id of a change: the index of its log entry, and its sequence number within that entry.
/// Clients see it as a stream id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ChangeId(pub(crate) u64, pub(crate) u64);

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.0, self.1)
    }
}

/// What happened to a key. The events correspond to Redis keyspace notifications.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Event {
    #[serde(rename = "S")]
    Set,
    #[serde(rename = "I")]
    Increased,
    #[serde(rename = "A")]
    Appended,
    #[serde(rename = "D")]
    Deleted,
    #[serde(rename = "E")]
    Expires,
    #[serde(rename = "P")]
    Persists,
    #[serde(rename = "X")]
    Expired,
    /// All keys are deleted. The key is empty.
    #[serde(rename = "F")]
    Flushed,
    /// `PUBLISH`. The key is the channel.
    #[serde(rename = "M")]
    Message(Bytes),
}

impl Event {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Event::Set => "set",
            Event::Increased => "incrby",
            Event::Appended => "append",
            Event::Deleted => "del",
            Event::Expires => "expire",
            Event::Persists => "persist",
            Event::Expired => "expired",
            Event::Flushed => "flushall",
            Event::Message(_) => "message",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Change {
    #[serde(rename = "e")]
    pub(crate) event: Event,
    #[serde(rename = "k")]
    pub(crate) key: Bytes,
}

impl Change {
    pub(super) fn size(&self) -> usize {
        let message = match &self.event {
            Event::Message(message) => message.len(),
            _ => 0,
        };
        self.key.len() + message
    }
}

//! Describes the changes that a client waits for, so that the service can leave it alone while
//! other keys change.

use super::bytes::Bytes;
use super::store::escape;

/// The prefixes of the two channels on which a change of a key is announced. The first is followed
/// by the key, the second by the event.
pub(crate) const KEYSPACE_CHANNEL: &[u8] = b"__keyspace@0__:";
pub(crate) const KEYEVENT_CHANNEL: &[u8] = b"__keyevent@0__:";

/// A client that waits for more names than this, or for a longer name, is woken by every change of
/// that topic. This bounds the memory of its interests, and the work of updating them with each
/// `SUBSCRIBE`.
const MAX_PATTERNS: usize = 256;
const MAX_PATTERN_BYTES: usize = 4 * 1024;

/// The memory of an interest in the service's index, excluding the bytes of its pattern.
const INTEREST_OVERHEAD: usize = 320;

/// What a pattern is matched against.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Topic {
    /// The key that has changed, for `XREAD`.
    Key,
    /// The channel of a `PUBLISH`.
    Message,
    /// The channels of a keyspace notification.
    Notification,
}

/// A glob pattern that a client waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Interest {
    pub(crate) topic: Topic,
    pub(crate) pattern: Bytes,
}

/// A name as a client has specified it.
#[derive(Clone, Copy)]
pub(crate) enum Name<'a> {
    Exact(&'a [u8]),
    Prefix(&'a [u8]),
    Pattern(&'a [u8]),
}

impl Interest {
    /// The interests that cover `names`.
    pub(crate) fn list<'a>(topic: Topic, names: impl Iterator<Item = Name<'a>>) -> Vec<Interest> {
        let mut list = Vec::new();
        for name in names {
            let (Name::Exact(text) | Name::Prefix(text) | Name::Pattern(text)) = name;
            if list.len() == MAX_PATTERNS || text.len() > MAX_PATTERN_BYTES {
                let pattern = "*".into();
                return vec![Interest { topic, pattern }];
            }
            let pattern = match name {
                Name::Exact(_) => escape(text).into(),
                Name::Prefix(_) => [&escape(text)[..], b"*"].concat().into(),
                Name::Pattern(_) => text.into(),
            };
            list.push(Interest { topic, pattern });
        }
        list
    }

    pub(crate) fn memory(&self) -> usize {
        // The index holds the pattern, and a token of two bytes for each of its bytes.
        INTEREST_OVERHEAD + 3 * self.pattern.len()
    }
}

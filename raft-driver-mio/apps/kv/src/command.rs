//! Parsed commands: writes, which go into the log, and reads.
//!
//! These types are stored in the log and in snapshots of client sessions, so they follow the rules
//! under "When types change" in the documentation of `raft-replica`. The serialized names are
//! single letters, because every member writes them to disk with each entry.

use serde::{Deserialize, Serialize};

use super::bytes::{Bytes, Key};
use super::reply::Reply;

/// A batch of client commands that share one log entry. An empty batch only removes expired keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Command {
    /// The memory and value limits of the member that proposed the entry. Storing them in the entry
    /// makes all members agree on its effect, even if they are configured with different limits.
    ///
    /// An empty batch with a memory limit [announces](super::Store::announcement) the capacity of
    /// the node whose id is in `value`. One with only a `value` [reports](super::pressure) that a
    /// node is short of memory. A new field would stop the members of an older release.
    #[serde(rename = "m")]
    pub(crate) memory: u64,
    #[serde(rename = "v")]
    pub(crate) value: u64,
    #[serde(rename = "w")]
    pub(crate) writes: Vec<Write>,
    /// The approximate size in memory. It is not serialized, so it is only valid until the command
    /// is proposed.
    #[serde(skip)]
    pub(crate) size: usize,
}

impl Command {
    /// Appends the command of another client of this member. Its replies follow those of the
    /// existing commands.
    pub fn append(&mut self, mut other: Command) {
        self.memory = other.memory;
        self.value = other.value;
        self.writes.append(&mut other.writes);
        self.size += other.size;
    }

    /// The number of replies that this command produces. If the replies are very large, the last
    /// commands do not run and their replies are missing.
    pub fn answers(&self) -> usize {
        self.writes.len()
    }

    /// The approximate size in memory, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn shrinks(&self) -> bool {
        self.writes.iter().all(Write::shrinks)
    }
}

/// An operation that goes into the log. Each variant replies like the Redis command that its
/// comment names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Write {
    /// `SET`
    #[serde(rename = "S")]
    Set(Set),
    /// `MSET`. With a condition it sets all keys or none, which implements `MSETNX` and the locks
    /// of some libraries.
    #[serde(rename = "M")]
    SetMany {
        #[serde(rename = "p")]
        pairs: Vec<(Key, Bytes)>,
        #[serde(rename = "e", default, skip_serializing_if = "is_default")]
        expiry: Expiry,
        #[serde(rename = "i", default, skip_serializing_if = "is_default")]
        when: When,
        /// Whether a successful conditional write replies with the number of keys instead of 1.
        #[serde(rename = "c", default, skip_serializing_if = "is_default")]
        counts: bool,
    },
    /// `DEL` and `DELEX`
    #[serde(rename = "D")]
    Delete {
        #[serde(rename = "k")]
        keys: Vec<Key>,
        #[serde(rename = "i", default, skip_serializing_if = "is_default")]
        when: When,
    },
    /// `GETDEL`
    #[serde(rename = "G")]
    Take {
        #[serde(rename = "k")]
        key: Key,
    },
    /// `INCRBY`
    #[serde(rename = "I")]
    Add {
        #[serde(rename = "k")]
        key: Key,
        #[serde(rename = "b")]
        by: i64,
    },
    /// `APPEND`
    #[serde(rename = "A")]
    Append {
        #[serde(rename = "k")]
        key: Key,
        #[serde(rename = "v")]
        value: Bytes,
    },
    /// `PEXPIRE` and `PERSIST`. With `get` it is `GETEX`, which replies with the value.
    #[serde(rename = "E")]
    Expire {
        #[serde(rename = "k")]
        key: Key,
        #[serde(rename = "e")]
        expiry: Expiry,
        #[serde(rename = "i", default, skip_serializing_if = "is_default")]
        when: When,
        #[serde(rename = "o", default, skip_serializing_if = "is_default")]
        only: Only,
        #[serde(rename = "g", default, skip_serializing_if = "is_default")]
        get: bool,
    },
    /// `FLUSHALL`
    #[serde(rename = "F")]
    Flush,
    /// `EXEC` with at least one write.
    #[serde(rename = "T")]
    Transaction {
        #[serde(rename = "w", default, skip_serializing_if = "is_default")]
        watched: Vec<(Key, Version)>,
        #[serde(rename = "s")]
        steps: Vec<Write>,
        /// If the steps implement a script, how its result follows from theirs. Only the connection
        /// needs that, so it is not stored.
        #[serde(skip)]
        script: Option<Returns>,
    },
    /// `RAFT ONCE`: a retry with the same id gets the original reply instead of running again.
    #[serde(rename = "O")]
    Once {
        #[serde(rename = "n")]
        id: Key,
        #[serde(rename = "s")]
        write: Box<Write>,
    },
    /// `PUBLISH`
    #[serde(rename = "P")]
    Publish {
        #[serde(rename = "c")]
        channel: Bytes,
        #[serde(rename = "m")]
        message: Bytes,
    },
    /// `RAFT RAISE`
    #[serde(rename = "U")]
    Raise(u64),
    /// A read inside a transaction, or between two writes of a pipeline.
    #[serde(rename = "R")]
    Read(Read),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Set {
    #[serde(rename = "k")]
    pub(crate) key: Key,
    #[serde(rename = "v")]
    pub(crate) value: Bytes,
    #[serde(rename = "e", default, skip_serializing_if = "is_default")]
    pub(crate) expiry: Expiry,
    #[serde(rename = "i", default, skip_serializing_if = "is_default")]
    pub(crate) when: When,
    /// Whether to reply with the old value.
    #[serde(rename = "g", default, skip_serializing_if = "is_default")]
    pub(crate) get: bool,
}

/// What a script returns.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Returns {
    /// The results if the lock is missing, held by another client, held by the caller, and held by
    /// the caller without an expiry.
    Lock(Box<[Reply; 4]>),
    /// The new value, or nil if the key is missing.
    Counter,
}

/// When a key expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Expiry {
    #[default]
    #[serde(rename = "N")]
    Never,
    /// Keeps the current expiry.
    #[serde(rename = "K")]
    Keep,
    #[serde(rename = "I")]
    In {
        /// Milliseconds of cluster time, counted from the time of the log entry.
        #[serde(rename = "m")]
        millis: u64,
        /// The same instant as Unix time in milliseconds, for `EXPIRETIME` and similar commands.
        #[serde(rename = "u")]
        unix: u64,
    },
    /// Extends the current expiry by this many milliseconds.
    #[serde(rename = "L")]
    Later(u64),
}

/// A condition on the current value of a key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum When {
    #[default]
    #[serde(rename = "A")]
    Always,
    /// `NX`
    #[serde(rename = "M")]
    Missing,
    /// `XX`
    #[serde(rename = "E")]
    Exists,
    /// `IFEQ`
    #[serde(rename = "S")]
    Equal(Bytes),
    /// `IFNE`. A missing key differs from every value.
    #[serde(rename = "D")]
    Differs(Bytes),
}

/// A condition on the current expiry of a key, which must hold for the expiry to be changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Only {
    #[default]
    #[serde(rename = "A")]
    Always,
    /// `NX`
    #[serde(rename = "N")]
    Without,
    /// `XX`
    #[serde(rename = "X")]
    With,
    /// `GT`
    #[serde(rename = "G")]
    Earlier,
    /// `LT`
    #[serde(rename = "L")]
    Later,
    /// `XX LT`
    #[serde(rename = "B")]
    WithLater,
}

/// The version of a key, which `EXEC` compares to detect a change since `WATCH`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Version {
    #[serde(rename = "e")]
    pub(crate) exists: bool,
    /// The last entry that changed the key. For a missing key, an entry after which the key has not
    /// been created.
    #[serde(rename = "i")]
    pub(crate) index: u64,
}

/// A read-only operation. Each variant replies like the Redis command that its comment names.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Read {
    /// `GET`
    #[serde(rename = "G")]
    Get(Key),
    /// `MGET`
    #[serde(rename = "M")]
    GetMany(Vec<Key>),
    /// `STRLEN`
    #[serde(rename = "L")]
    Length(Key),
    /// `EXISTS`
    #[serde(rename = "E")]
    Exists(Vec<Key>),
    /// `TYPE`
    #[serde(rename = "Y")]
    Type(Key),
    /// `PTTL`, `TTL`, `PEXPIRETIME` and `EXPIRETIME`
    #[serde(rename = "T")]
    Expiry {
        #[serde(rename = "k")]
        key: Key,
        #[serde(rename = "s")]
        in_seconds: bool,
        #[serde(rename = "u")]
        since_1970: bool,
    },
    /// `SCAN`
    #[serde(rename = "S")]
    Scan {
        #[serde(rename = "c")]
        cursor: u64,
        #[serde(rename = "n")]
        count: u64,
        #[serde(rename = "p")]
        pattern: Bytes,
    },
    /// `KEYS`
    #[serde(rename = "K")]
    Keys(Bytes),
    /// `DBSIZE`
    #[serde(rename = "N")]
    Size,
    /// `INFO` with the given sections, or all sections if the list is empty.
    #[serde(rename = "I")]
    Info(Vec<String>),
    /// `RAFT INDEX`: the last entry that changed the key.
    #[serde(rename = "F")]
    Index(Key),
    /// `RAFT LAST`: the id of the last change in the streams.
    #[serde(rename = "A")]
    Last,
    /// `EXEC` with reads only.
    #[serde(rename = "X")]
    Transaction(Vec<(Key, Version)>, Vec<Read>),
}

impl Write {
    /// The store version that all members must support before this write is proposed.
    pub(crate) fn needs(&self) -> u32 {
        match self {
            Write::Raise(_) => 2,
            Write::Transaction { steps, .. } => steps.iter().map(Write::needs).fold(1, u32::max),
            _ => 1,
        }
    }

    /// Whether this write can only delete data, and so is allowed on a full disk. `RAFT ONCE` and
    /// `PUBLISH` do not qualify, because they store a reply or a message.
    pub(crate) fn shrinks(&self) -> bool {
        match self {
            Write::Delete { .. } | Write::Take { .. } | Write::Flush | Write::Read(_) => true,
            Write::Expire { expiry, .. } => {
                matches!(expiry, Expiry::Keep | Expiry::In { millis: 0, .. })
            }
            Write::Transaction { steps, .. } => steps.iter().all(Write::shrinks),
            _ => false,
        }
    }

    /// The total size of the values that multi-key writes set. It can exceed the size of the
    /// request, because a lock script sends its token once and sets it for every key.
    pub(crate) fn values(&self) -> usize {
        match self {
            Write::SetMany { pairs, .. } => pairs.iter().map(|(_, value)| value.len()).sum(),
            Write::Transaction { steps, .. } => steps.iter().map(Write::values).sum(),
            Write::Once { write, .. } => write.values(),
            _ => 0,
        }
    }
}

impl Read {
    /// Whether this read must stay out of the log even between two writes, either because every
    /// member would repeat an expensive search, or because its reply differs between members.
    pub(crate) fn is_local(&self) -> bool {
        match self {
            Read::Scan { .. } | Read::Keys(_) | Read::Info(_) => true,
            Read::Transaction(_, reads) => reads.iter().any(Read::is_local),
            _ => false,
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

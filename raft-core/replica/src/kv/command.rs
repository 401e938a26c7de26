//! What enters the log, and what only reads the state.
//!
//! These types are in the log and in images of sessions, so they follow the rules in "When types change" of the crate's
//! documentation. One letter names each part, because every member writes it to its disk.

use serde::{Deserialize, Serialize};

use super::bytes::{Bytes, Key};
use super::reply::Reply;

/// Commands of one client that share a log entry. An empty one removes keys whose time has come.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Command {
    /// The limits of the member that proposed it. So the members agree on its effect if their limits differ.
    #[serde(rename = "m")]
    pub(crate) memory: u64,
    #[serde(rename = "v")]
    pub(crate) value: u64,
    #[serde(rename = "w")]
    pub(crate) writes: Vec<Write>,
    /// About, and only until it is proposed.
    #[serde(skip)]
    pub(crate) size: usize,
}

impl Command {
    /// Adds the command of another client of this member. Its answers follow.
    pub fn append(&mut self, mut other: Command) {
        (self.memory, self.value) = (other.memory, other.value);
        self.writes.append(&mut other.writes);
        self.size += other.size;
    }

    /// How many answers it gets, unless they are so large that the last ones are missing.
    pub fn answers(&self) -> usize {
        self.writes.len()
    }

    /// The memory that it takes, in bytes.
    pub fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn shrinks(&self) -> bool {
        self.writes.iter().all(Write::shrinks)
    }
}

/// A change of the state. Its answer is that of the Redis command in the comment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Write {
    /// `SET`
    #[serde(rename = "S")]
    Set(Set),
    /// `MSET`, or all or none with a condition: `MSETNX`, and the locks of some libraries.
    #[serde(rename = "M")]
    SetMany {
        #[serde(rename = "p")]
        pairs: Vec<(Key, Bytes)>,
        #[serde(rename = "e", default, skip_serializing_if = "is_default")]
        expiry: Expiry,
        #[serde(rename = "i", default, skip_serializing_if = "is_default")]
        when: When,
        /// Whether the answer is the number of keys instead of 1.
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
    /// `PEXPIRE` and `PERSIST`, or `GETEX`, which answers with the value.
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
    /// `EXEC` with a command that changes the state.
    #[serde(rename = "T")]
    Transaction {
        #[serde(rename = "w", default, skip_serializing_if = "is_default")]
        watched: Vec<(Key, Version)>,
        #[serde(rename = "s")]
        steps: Vec<Write>,
        /// If the steps stand for a lock script: its answers. Only the connection needs them.
        #[serde(skip)]
        script: Option<Box<Returns>>,
    },
    /// `RAFT ONCE`: a repeat gets the first answer.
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
    /// A read in a transaction, or between two changes.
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
    /// Whether the answer is the old value.
    #[serde(rename = "g", default, skip_serializing_if = "is_default")]
    pub(crate) get: bool,
}

/// The answers of a lock script if the lock is missing, foreign, held, and held without an expiry.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Returns(pub(crate) [Reply; 4]);

/// When a key expires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Expiry {
    #[default]
    #[serde(rename = "N")]
    Never,
    /// As before.
    #[serde(rename = "K")]
    Keep,
    #[serde(rename = "I")]
    In {
        /// In this many milliseconds of the cluster's time, from the log entry on.
        #[serde(rename = "m")]
        millis: u64,
        /// The same as milliseconds since 1970, for clients that ask for it.
        #[serde(rename = "u")]
        unix: u64,
    },
    /// This many milliseconds later than before.
    #[serde(rename = "L")]
    Later(u64),
}

/// The value that a key must have.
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

/// The expiry that a key must have before it gets another one.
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

/// Tells whether a key has changed since a client looked.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Version {
    #[serde(rename = "e")]
    pub(crate) exists: bool,
    /// The last entry that changed the key. For a missing one, an entry since which it was not created.
    #[serde(rename = "i")]
    pub(crate) index: u64,
}

/// Looks at the state. Its answer is that of the Redis command in the comment.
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
    /// `INFO`, for the named sections or all.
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
    /// The version that all members must know.
    pub(crate) fn needs(&self) -> u32 {
        match self {
            Write::Raise(_) => 2,
            Write::Transaction { steps, .. } => steps.iter().map(Write::needs).fold(1, u32::max),
            _ => 1,
        }
    }

    /// Whether it at most deletes keys. `RAFT ONCE` keeps an answer, and `PUBLISH` a message.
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

    /// The bytes of the values that it sets. A lock script names its token once, and sets it for each key.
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
    /// Whether it stays out of the log when it stands between two writes: all members would do its search, or its answer differs
    /// between members.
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

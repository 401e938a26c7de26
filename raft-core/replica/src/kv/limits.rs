//! What a client may ask for. A command above a limit is refused before it enters the log.

use std::fmt;

use super::reply::Reply;

/// The largest answer to a command, or to commands that share a log entry. It is the same everywhere, because the members keep answers
/// until they have arrived.
pub(crate) const ANSWER: usize = 16 * 1024 * 1024;

/// The limits for clients. Members may have different ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The bytes of a key. 1 KiB.
    pub key: usize,
    /// The bytes of a value, and of any other argument. 1 MiB.
    pub value: usize,
    /// The bytes of a command with its arguments, or of a transaction. 4 MiB.
    pub request: usize,
    /// The bytes of commands that wait for earlier ones of the same client. Further commands stay unparsed. 64 KiB.
    pub pipeline: usize,
    /// The memory for all keys and values. 1 GiB. The answers of `RAFT ONCE` may take another quarter of it.
    pub memory: u64,
    /// The memory for the commands and answers of all clients of a member. Above it, the client with the most is disconnected. 256 MiB.
    pub clients: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            key: 1024,
            value: 1024 * 1024,
            request: 4 * 1024 * 1024,
            pipeline: 64 * 1024,
            memory: 1024 * 1024 * 1024,
            clients: 256 * 1024 * 1024,
        }
    }
}

/// The memory for the answers of `RAFT ONCE`, beside that for keys and values.
pub(crate) fn once_memory(memory: u64) -> u64 {
    memory / 4
}

/// Names the limit.
pub(crate) fn above(limit: &str, most: impl fmt::Display, what: &str) -> Reply {
    Reply::Error(format!("ERR {what} is above the limit `{limit}`, {most} bytes").into())
}

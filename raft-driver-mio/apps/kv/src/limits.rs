//! Limits on client requests. A command that exceeds a size limit is rejected before it goes into
//! the log.

use std::fmt;

use super::reply::Reply;

/// The maximum size of the reply to a command, or to the commands of one log entry. It is not
/// configurable, because every member stores a reply until the client's member has received it.
pub(crate) const MAX_REPLY_BYTES: usize = 16 * 1024 * 1024;

/// The limits for clients. They may differ between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum size of a key, in bytes. The default is 1 KiB.
    pub key: usize,
    /// The maximum size of a value or any other argument, in bytes. The default is 1 MiB.
    pub value: usize,
    /// The maximum size of a command with its arguments, or of a transaction, in bytes. The default
    /// is 4 MiB.
    pub request: usize,
    /// How many bytes of commands may wait behind earlier commands of the same client. Further
    /// input is not parsed until they complete. The default is 64 KiB.
    pub pipeline: usize,
    /// The memory for all keys and values, in bytes. The stored replies of `RAFT ONCE` may use a
    /// quarter of this in addition. The default is 1 GiB.
    pub memory: u64,
    /// The memory for the commands and replies of all clients of a member, in bytes. When it is
    /// exceeded, the client that uses the most gets an error and is disconnected. The default is
    /// 256 MiB.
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

/// The memory for the stored replies of `RAFT ONCE`, in addition to the `memory` for keys and
/// values.
pub(crate) fn once_memory(memory: u64) -> u64 {
    memory / 4
}

/// The error for exceeding a limit. It names the limit and its value.
pub(crate) fn limit_exceeded(limit: &str, max_size: impl fmt::Display, what: &str) -> Reply {
    Reply::Error(format!("ERR {what} is above the limit `{limit}`, {max_size} bytes").into())
}

//! The messages between supervisor and keeper: one JSON object a line, over a socket.

use serde::{Deserialize, Serialize};

/// From the supervisor. Points in time are readings of CLOCK_BOOTTIME, in nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Order {
    /// Start the program. Its lease ends at `until`.
    Start {
        term: u64,
        until: u64,
        environment: Vec<(String, String)>,
    },
    /// The lease of this term is extended until then.
    Extend { term: u64, until: u64 },
    /// The lease has ended.
    GiveUp,
    /// Send a signal to the process group of the program.
    Signal { signal: i32 },
    /// End the program: send this signal, and SIGKILL after `timeout` nanoseconds.
    Stop { signal: i32, timeout: u64 },
}

/// From the keeper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Notice {
    /// The program runs. Its process leads its process group.
    Started { pid: i32 },
    /// The program and all its descendants are dead, or were not started.
    Ended(End),
}

/// How the program ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum End {
    /// By itself or after [`Order::Stop`], with this exit status; 128+N after signal N.
    Status(u8),
    /// The lease ended.
    LeaseOver,
    /// It could not be started, for this reason.
    Failed(String),
}

/// Encodes a message as a line.
pub(crate) fn line(message: &impl Serialize) -> Vec<u8> {
    // These messages can always be encoded.
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}

/// Takes the first complete line out of `bytes`.
pub(crate) fn next_line(bytes: &mut Vec<u8>) -> Option<Vec<u8>> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some(bytes.drain(..=end).collect())
}

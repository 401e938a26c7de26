//! The messages between supervisor and keeper, sent over a socket as one JSON object per line.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::options::Recipients;

/// A process that is still there this long after SIGKILL is reported. The kill is then repeated at
/// the same interval.
pub(crate) const KILL_TIME: Duration = Duration::from_secs(1);

/// From the supervisor. Points in time are readings of CLOCK_BOOTTIME, in nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Order {
    Start(Start),
    /// The lease of this term now expires at `until`.
    Extend {
        term: u64,
        until: u64,
    },
    /// The lease has ended.
    GiveUp,
    /// Send a signal to the child's process group.
    Signal {
        signal: i32,
    },
    /// Stop the child and its descendants: send this signal, and SIGKILL after `timeout`
    /// nanoseconds.
    Stop {
        signal: i32,
        timeout: u64,
    },
    /// The supervisor is about to close the connection and wait for the keeper's exit. So the
    /// keeper must not wait for the supervisor's, to send its prepared transfer.
    Dismiss,
}

/// The order to start the child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) term: u64,
    /// When its lease expires.
    pub(crate) until: u64,
    /// No extension of the lease counts beyond this time.
    pub(crate) limit: u64,
    pub(crate) environment: Vec<(String, String)>,
    /// The processes that get the signal when the child is asked to exit, if they were chosen.
    pub(crate) recipients: Option<Recipients>,
    pub(crate) no_new_privs: bool,
}

/// From the keeper.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Notice {
    /// The child is running, as the leader of its own process group.
    Started { pid: i32 },
    /// The child is about to be signalled, because its lease has ended here. The supervisor may
    /// have renewed it too late to notice that.
    LeaseOver,
    /// The timeout of [`Order::Stop`] has passed, so the remaining processes are killed.
    StopCutShort,
    /// A process has outlived its kill by [`KILL_TIME`]. The keeper reads no orders until all are
    /// dead, and then reports that.
    Survived(End),
    /// The child and all its descendants are dead, or were never started.
    Ended(End),
}

/// Why the child is not running.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum End {
    /// It exited by itself or after [`Order::Stop`], with this status, which is 128+N for signal N.
    Status(u8),
    /// The lease ended.
    LeaseOver,
    /// It could not be started, for this reason.
    Failed(String),
}

/// A duration, or a reading of the clock, as an order carries it.
pub(crate) fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Encodes a message as a line.
pub(crate) fn line(message: &impl Serialize) -> Vec<u8> {
    // Encoding these types cannot fail.
    let mut line = serde_json::to_vec(message).unwrap_or_default();
    line.push(b'\n');
    line
}

/// Takes the first complete line out of `bytes`.
pub(crate) fn next_line(bytes: &mut Vec<u8>) -> Option<Vec<u8>> {
    let end = bytes.iter().position(|byte| *byte == b'\n')?;
    Some(bytes.drain(..=end).collect())
}

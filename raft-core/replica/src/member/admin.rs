//! The requests of operators and hosts, and their replies.

use std::collections::BTreeMap;
use std::fmt;

use raft_core::{LogPosition, NodeId, TransferRefusal};
use serde::{Deserialize, Serialize};

/// The host's number for a read or a request. The reply repeats it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Token(pub u64);

/// A request of an operator or of the host.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Admin {
    /// Take the next step of a change of members. The reply is [`Reply::Step`].
    ChangeMembers(MemberChange),
    /// Hand the leadership to this voter, or to the best one. A host with a [stop timeout](super::Settings::stop_timeout) is
    /// [asked](super::View::handing_over) to end its work first. The reply is [`Reply::Transfer`].
    Transfer(Option<NodeId>),
    /// The same, after the host has ended its work or has tried to.
    HandOver(Option<NodeId>, Work),
    /// Whether an operator lets this member vote without campaigning.
    SetPaused(bool),
    /// Whether the host can do the work of a leader. If not, the member does not campaign.
    SetFit(bool),
    /// Replace [`Settings::peers`](super::Settings::peers).
    SetAddresses(BTreeMap<NodeId, String>),
    /// Replace [`Settings::last_log`](super::Settings::last_log).
    SetLastLog(LogPosition),
    /// Stop, after a hand-over if this member leads.
    ShutDown(Work),
    /// Stop without a hand-over.
    Abort,
}

/// The reply to an [`Admin`] request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// How far a change of members is.
    Step(Step),
    /// This successor receives the rest of the log first. [`Reply::Transfer`] follows.
    TransferPending(NodeId),
    /// The successor, or why there is none.
    Transfer(Result<NodeId, TransferError>),
}

/// A change of the members, named by its result. Whoever wants it repeats it until it is [done](Step::Done).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberChange {
    /// This node votes. It listens at this address.
    Add(NodeId, String),
    /// This node is no member.
    Remove(NodeId),
    /// This node is or was a member. Changes nothing: ask it before you remove a node, to find a wrong number.
    Known(NodeId),
}

/// How far a change of members is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// The members are as they should be, on the disks of a majority.
    Done,
    /// It goes on. The text tells what it waits for.
    Waiting(String),
    /// It is not possible. The text tells why.
    Refused(String),
}

/// Whether the work that a host did under its node's leadership has ended. A successor relies on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Work {
    /// Work may still run, here or in a program that asked for the lease. The successor waits for the
    /// [kill delay](super::Settings::kill_delay), as after a crash.
    #[default]
    MayRun,
    /// All work has ended. The successor starts its own at once.
    Ended,
}

/// Why a leadership transfer did not begin.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// The node refused.
    #[error("{0}")]
    Refused(TransferRefusal),
    /// The named voter was silent for an election timeout.
    #[error("node {0} is not heard: see that it runs and can be reached, or name another")]
    Silent(NodeId),
    /// The named voter would not campaign.
    #[error(
        "node {0} would not campaign, being paused, unfit or a witness: run raft resume there if it is paused, or name \
         another"
    )]
    WouldNotCampaign(NodeId),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
}

// `main` prints the error that it returns with `Debug`, so that is the message, too.
impl fmt::Debug for TransferError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

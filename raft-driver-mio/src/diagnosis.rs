//! Explains why a node's calls fail. Their errors are small `Copy` values, which cannot carry what
//! the node knows.

use raft_net::Drops;
use raft_replica::Refusal;
use raft_replica::member::Cause;

use crate::handle::Handle;
use crate::status::{Condition, Status};

impl Handle {
    /// Says why calls to this node fail or time out, as a sentence with the remedy. Show it beside
    /// the error of such a call, because a timeout is [`Refusal::NoLeader`] or
    /// [`CommandError::Unknown`](crate::CommandError::Unknown), whatever has caused it.
    ///
    /// | cause | what it names | log event |
    /// |---|---|---|
    /// | an error has stopped the node | that [error](Handle::failure). For a panic, it has the method and the message | `node_failed` |
    /// | the state machine has been busy in one call for three seconds | the method and the entry, or a closure of `read` or `peek` | `state_machine_busy` |
    /// | the node is bootstrapping or rejoining | what it waits for, such as an initial member that is not running | |
    /// | the cluster cannot commit | the [`Cause`], and its remedy | `cannot_commit` |
    /// | the [latest status](Handle::latest) has another problem | its [conditions](Status::conditions) | |
    ///
    /// If a node that uses [its user's key](crate::Keyring#the-users-key) is not ready, and has
    /// dropped datagrams with another key, the text also names its key file.
    ///
    /// This never blocks. The text is for people, and may change in any release.
    #[must_use]
    pub fn diagnosis(&self) -> String {
        // A status that says "stopped" is published after the failure, so read it first.
        let status = self.latest();
        if let Some(error) = self.failure() {
            return format!("this node has stopped: {error}");
        }
        let text = explain(&status, self.shared().slow_call());
        match self.shared().key_remedy() {
            Some(remedy) if may_have_wrong_key(&status) => {
                format!("{text}. A sender has another key or none: {remedy}")
            }
            _ => text,
        }
    }
}

/// The counters never fall, so they explain nothing once the node works.
fn may_have_wrong_key(status: &Status) -> bool {
    let mut reasons = status.dropped.keys();
    !status.stopped && !status.is_ready() && reasons.any(|reason| Drops::is_about_key(reason))
}

/// Names the first problem, because it may cause the later ones.
fn explain(status: &Status, slow_call: Option<String>) -> String {
    let log = status.log.as_ref();
    let no_leader = status.leader.is_none().then_some(Cause::NoLeader);
    if status.stopped {
        "this node was told to stop: use another one".to_owned()
    } else if status.is_stale {
        format!(
            "this node's thread has not run for {:.0} s: check its disk, and if the process forks, start the node after that; \
             if it was told to stop, it may be waiting for a call of its state machine to return",
            status.age_seconds
        )
    } else if let Some(slow_call) = slow_call {
        slow_call
    } else if log.is_some_and(|log| log.stopping) {
        "this node is stopping: use another one".to_owned()
    } else if log.is_some_and(|log| log.removed) {
        Refusal::Removed.to_string()
    } else if let Some(reason) = log.and_then(|log| log.waits_for.as_ref()) {
        format!("this node is not ready: {reason}")
    } else if let Some(cause) = log.and_then(|log| log.cannot_commit).or(no_leader) {
        match log {
            Some(log) => format!("{cause}: {}", log.remedy(cause, status.tcp)),
            None => format!("{cause}: {}", cause.remedy_for(status.tcp)),
        }
    } else if status.conditions.contains(&Condition::WrongState) {
        format!("this node {}", Condition::WrongState)
    } else if !status.is_ready() {
        "this node is catching up with the leader: try again, or use another one".to_owned()
    } else if !status.conditions.is_empty() {
        let sentences = status
            .conditions
            .iter()
            .map(|condition| format!("this node {condition}"));
        Vec::from_iter(sentences).join("; ")
    } else {
        "this node knows of no problem now: its log shows earlier ones".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;
    use raft_replica::member::LogStatus;

    use super::*;

    #[test]
    fn each_problem_hides_those_that_it_may_cause() {
        fn log(status: &mut Status) -> &mut LogStatus {
            status.log.get_or_insert_default()
        }
        type Problem = fn(&mut Status);
        let problems: [(Problem, &str); 11] = [
            (|status| status.leader = Some(NodeId(1)), "no problem"),
            (
                |status| status.conditions = [Condition::SnapshotFailed].into(),
                "cannot write a snapshot",
            ),
            (|status| log(status).term_committed = false, "catching up"),
            (
                |status| status.conditions = [Condition::WrongState].into(),
                "upgrade the next member",
            ),
            (|status| status.leader = None, Cause::NoLeader.remedy()),
            (
                |status| log(status).cannot_commit = Some(Cause::DiskFull),
                Cause::DiskFull.remedy(),
            ),
            (
                |status| log(status).waits_for = Some("node 3".into()),
                "node 3",
            ),
            (|status| log(status).removed = true, "removed"),
            (|status| log(status).stopping = true, "is stopping"),
            (|status| status.is_stale = true, "has not run"),
            (|status| status.stopped = true, "told to stop"),
        ];
        let mut status = Status::default();
        for (add, expected) in problems {
            add(&mut status);
            let text = explain(&status, None);
            assert!(text.contains(expected), "{text}");
        }
    }
}

//! Data directories that were copied file by file, and the check that they stay out of elections
//! until they are known to be current.
//!
//! The check follows what the simulator has delivered and what the cluster has committed, so it
//! does not rely on the member's own account.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::{LogIndex, Message, NodeId};
use raft_replica::files::Dir;
use raft_replica::member::{Condition, Input, LinkEvent, Member, Output, Packet};

use super::Crash;
use super::failure::Promise;
use super::hosts::Hosts;

/// The machines whose copies must still wait.
pub(super) type FileCopies = BTreeMap<NodeId, Wait>;

pub(super) struct Wait {
    disk: u64,
    /// The last entry that the cluster had committed when the copy was put in place.
    commit: LogIndex,
    /// The senders of the handshakes that the present process has received.
    heard: BTreeSet<NodeId>,
}

impl Wait {
    fn may_end(&self, member: &Member) -> bool {
        let state = member.state();
        let own = member.settings().config.id();
        let mut voters = state.membership().voters();
        member.disk() != Some(self.disk)
            || voters.all(|id| id == own || self.heard.contains(&id))
            || state.leader().is_some() && state.commit() >= self.commit
    }
}

fn is_part_of_election(message: Message, member: &Member) -> bool {
    match message {
        // A follower only probes its leader with it.
        Message::RequestPreVote(_) => !member.state().in_part_one(),
        Message::RequestVote(_) => true,
        Message::RequestPreVoteResponse(response) => response.vote_granted,
        Message::RequestVoteResponse(response) => response.vote_granted,
        _ => false,
    }
}

impl Hosts<'_> {
    /// Kills a node, and replaces the files of its data directory with copies, as `cp`, `tar` or
    /// `rsync` would make them. They have the same content, but new birth times.
    pub fn copy_files(&mut self, node: NodeId) {
        self.crash(node, Crash::Kill);
        self.disk(node).renew_birth_times();
        if self.disk(node).birth_time("disk").is_some() {
            let wait = Wait {
                disk: self.host(node).disk,
                commit: self.agreement.commit(),
                heard: BTreeSet::new(),
            };
            self.file_copies.insert(node, wait);
        }
    }

    /// No restart, power cut or copy of a whole disk may be taken for a copy of its files.
    pub(super) fn check_start_of_copy(&mut self, node: NodeId, member: &Member) {
        if let Some(wait) = self.file_copies.get_mut(&node) {
            wait.heard.clear();
        }
        if !self.disk(node).was_copied()
            && member
                .stats()
                .conditions
                .contains(&Condition::DirectoryCopied)
        {
            let text = format!("node {node} takes its own files for copies");
            self.fail(Promise::Durable, text);
        }
    }

    pub(super) fn note_input_of_copy(&mut self, node: NodeId, input: &Input) {
        if let Some(wait) = self.file_copies.get_mut(&node)
            && let Input::Packet {
                from,
                packet: Packet::Hello(_),
            }
            | Input::Link {
                peer: from,
                event: LinkEvent::Detoured(_),
            } = input
        {
            wait.heard.insert(*from);
        }
    }

    pub(super) fn check_output_of_copy(&mut self, node: NodeId, member: &Member, output: &Output) {
        let Some(wait) = self.file_copies.get(&node) else {
            return;
        };
        if wait.may_end(member) {
            self.file_copies.remove(&node);
        } else if let Output::Send { packet, .. } = output
            && packet
                .message()
                .is_some_and(|message| is_part_of_election(message, member))
        {
            let text = format!(
                "node {node} takes part in an election on copied files, although it has not caught up, and has heard only {:?}",
                wait.heard
            );
            self.fail(Promise::Durable, text);
        }
    }
}

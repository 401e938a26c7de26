//! Maps one step of a core to actions of the specification, and compares the states after it.
//!
//! The mapping follows what the core did, and not what it should have done: its new term, vote and
//! role, and its actions on the log. A step that maps to no action, such as a pre-vote or a
//! heartbeat, must therefore leave all of these unchanged.

use raft_core::log::{Append, LogAction};
use raft_core::message::{AppendEntries, AppendResult};
use raft_core::state::{Role as RealRole, State};
use raft_core::{Action as Output, Event, LogIndex, Message, NodeId, Term};

use super::actions::Action;
use super::logs::{EMPTY, Log, Members};
use super::state::Role;
use super::{Checked, Conformance, differs, equal};

/// A step of a core. The step that restores a node has no event.
#[derive(Clone, Copy)]
pub(super) struct Step<'a> {
    pub(super) id: NodeId,
    pub(super) event: Option<&'a Event>,
    pub(super) outputs: &'a [Output],
    pub(super) state: &'a State,
}

impl Step<'_> {
    fn role(&self) -> Role {
        match self.state.role() {
            RealRole::Follower(_) | RealRole::PreCandidate(_) => Role::Follower,
            RealRole::Candidate(_) => Role::Candidate,
            RealRole::Leader(_) => Role::Leader,
        }
    }

    fn received_entries(&self) -> Option<&AppendEntries> {
        match self.event? {
            Event::Receive {
                message: Message::AppendEntries(request),
                ..
            } => Some(request),
            _ => None,
        }
    }

    fn appends(&self) -> impl Iterator<Item = &Append> {
        self.outputs.iter().filter_map(|output| match output {
            Output::Log(LogAction::Append(append)) => Some(append),
            _ => None,
        })
    }
}

/// The log that a message reaches.
pub(super) fn end_of_message(request: &AppendEntries) -> Log {
    match request.entries.count {
        0 => request.prev_log,
        _ => Log {
            term: request.entries.term,
            index: request.end(),
        },
    }
}

/// The log after a write.
pub(super) fn end_of_write(append: &Append) -> Log {
    Log {
        term: append.entries.term,
        index: LogIndex(append.after.0 + u64::from(append.entries.count)),
    }
}

impl Conformance {
    pub(super) fn map_step(&mut self, step: Step<'_>) -> Checked {
        let before = self.spec.node(step.id).log;
        self.compare_persist(step)?;
        self.map_election(step)?;
        match step.received_entries() {
            Some(request) => self.map_received_entries(step, request)?,
            None => {
                for append in step.appends() {
                    self.map_new_entries(step, append)?;
                }
            }
        }
        for output in step.outputs {
            self.map_output(step, output)?;
        }
        let base = step.state.log().map_or(EMPTY, |log| log.base());
        if base.index > self.spec.node(step.id).snapshot.index {
            self.take(step.id, Action::Compact { entry: base })?;
        }
        self.compare(step)?;
        self.compare_evidence(step)?;
        if self.spec.node(step.id).log != before || step.event.is_none() {
            self.compare_terms(step)?;
        }
        self.counts.steps += 1;
        Ok(())
    }

    fn map_election(&mut self, step: Step<'_>) -> Checked {
        let id = step.id;
        let term = step.state.current_term();
        let vote = step.state.voted_for();
        let campaigns = vote == Some(id) && term > self.spec.node(id).term;
        let learned = Term(term.0 - u64::from(campaigns));
        if learned != self.spec.node(id).term {
            self.take(id, Action::RaiseTerm { term: learned })?;
        }
        if campaigns {
            self.take(id, Action::Campaign)?;
        }
        if let Some(candidate) = vote
            && self.spec.node(id).votes.get(&term) != Some(&candidate)
        {
            self.take(id, Action::GrantVote { candidate })?;
        }
        match (self.spec.node(id).role, step.role()) {
            (Role::Candidate | Role::Leader, Role::Follower) => self.take(id, Action::StepDown),
            (Role::Follower | Role::Candidate, Role::Leader) => {
                let has_voted =
                    |voter: &NodeId| self.spec.node(*voter).votes.get(&term) == Some(&id);
                let quorum = self.ids().filter(has_voted).collect();
                self.take(id, Action::BecomeLeader { quorum })
            }
            _ => Ok(()),
        }
    }

    fn map_new_entries(&mut self, step: Step<'_>, append: &Append) -> Checked {
        let id = step.id;
        let entry = end_of_write(append);
        // An engine adds a proposal to the write of the previous one, if the driver has not taken
        // that yet.
        if !self.driver(id).extend_write(append.after, entry) {
            let end = self.spec.node(id).log.index;
            equal("the index before a leader's write", append.after, end)?;
            self.driver(id).queue_write(append.after, entry);
        }
        let members = self.spec.logs.config(self.spec.node(id).log).members;
        match append.change.map(|change| members.after(change)) {
            Some(members) => self.take(id, Action::ChangeMembers { entry, members }),
            None => self.take(id, Action::AppendCommands { entry }),
        }
    }

    fn map_received_entries(&mut self, step: Step<'_>, request: &AppendEntries) -> Checked {
        let id = step.id;
        let node = self.spec.node(step.id);
        let before = node.log;
        let known = node.verified.index.max(node.commit.index);
        let previous = request.prev_log;
        let entry = end_of_message(request);
        let verified = step.state.log().map_or(known, |log| log.verified());
        let append = step.appends().next();
        if append.is_none() && !(known < entry.index && entry.index <= verified) {
            return Ok(());
        }
        let own = self.spec.logs.at(before, previous.index).unwrap_or(before);
        let action = Action::ReceiveEntries {
            previous,
            entry,
            own,
        };
        self.take(id, action)?;
        // A write that replaced equal entries would have the same result, but a crash in it could
        // lose acknowledged ones.
        let after = self.spec.node(id).log;
        let kept = self.spec.logs.common(before, after).index;
        let write = append.map(|append| (append.after, end_of_write(append)));
        let specified = (after != before).then_some((kept, after));
        equal("the range of the write", write, specified)?;
        if let Some(append) = append {
            equal("the change in the write", append.change, request.change)?;
            self.driver(id).queue_write(kept, after);
        }
        Ok(())
    }

    fn map_output(&mut self, step: Step<'_>, output: &Output) -> Checked {
        let id = step.id;
        match *output {
            Output::Log(LogAction::Commit { through }) => {
                self.take(id, self.commit_action(step, through))
            }
            // A node that joins may install an empty snapshot, which only tells it the initial
            // members.
            Output::Log(LogAction::InstallSnapshot { position: entry }) => {
                let kept = self.spec.logs.common(self.spec.node(id).log, entry);
                self.driver(id).queue_write(kept.index, entry);
                match entry {
                    EMPTY => Ok(()),
                    _ => self.take(id, Action::InstallSnapshot { entry }),
                }
            }
            Output::Send {
                message: Message::AppendEntriesResponse(response),
                ..
            } => match response.result {
                AppendResult::Matched { through } => self.take(id, Action::QueueAck { through }),
                AppendResult::Refused { .. } | AppendResult::NoBase => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// The event shows on which grounds the node commits the entry.
    fn commit_action(&self, step: Step<'_>, own: Log) -> Action {
        match (step.event, step.role()) {
            (None, _) => Action::LearnCommit { entry: own, own },
            (
                Some(
                    &Event::LearnCommit {
                        position: entry, ..
                    }
                    | &Event::SnapshotReceived {
                        position: entry, ..
                    },
                ),
                _,
            ) => Action::LearnCommit { entry, own },
            (Some(_), Role::Leader) => {
                let term = step.state.current_term();
                let has_acked =
                    |voter: &NodeId| self.spec.node(*voter).acks(term).sent >= own.index;
                let quorum = self.ids().filter(has_acked).chain([step.id]).collect();
                Action::AdvanceCommit { entry: own, quorum }
            }
            (Some(_), Role::Follower | Role::Candidate) => Action::FollowCommit { entry: own },
        }
    }

    /// Checks that the disk will have the term and the vote after the step. The specification has
    /// no volatile copy of them.
    fn compare_persist(&self, step: Step<'_>) -> Checked {
        let persisted = step.outputs.iter().rev().find_map(|output| match output {
            Output::Persist(hard) => Some((hard.current_term, hard.voted_for)),
            _ => None,
        });
        let stored = persisted.unwrap_or_else(|| self.term_and_vote(step.id));
        let after = (step.state.current_term(), step.state.voted_for());
        equal("the persisted term and vote", stored, after)
    }

    fn compare(&self, step: Step<'_>) -> Checked {
        let state = step.state;
        let node = self.spec.node(step.id);
        let vote = node.votes.get(&node.term).copied();
        equal("the term", state.current_term(), node.term)?;
        equal("the vote", state.voted_for(), vote)?;
        equal("the role", step.role(), node.role)?;
        equal("the last entry", state.last_log(), node.log)?;
        equal("the commit index", state.commit(), node.commit.index)?;
        // A node that joins knows no members until it has a snapshot.
        let Some(log) = state.log().filter(|log| log.has_base()) else {
            return Ok(());
        };
        let verified = node.verified.index.max(node.commit.index);
        equal("the verified index", log.verified(), verified)?;
        equal("the last compacted entry", log.base(), node.snapshot)?;
        let members = state.membership();
        let config = self.spec.logs.config(node.log);
        equal("the latest change", members.entry(), config.entry)?;
        equal("the membership", Members::of(members), config.members)
    }

    /// Checks that each vote and acknowledgement that the node has recorded was sent. Otherwise
    /// only the later step that reaches a majority would fail.
    fn compare_evidence(&self, step: Step<'_>) -> Checked {
        let members = step.state.membership();
        let term = step.state.current_term();
        let sender = match step.event {
            Some(Event::Receive { from, .. }) => Some(*from),
            Some(Event::ChangeMembers { change, .. }) => Some(change.id()),
            _ => None,
        };
        let Some((peer, slot)) = sender.and_then(|sender| Some((sender, members.slot_of(sender)?)))
        else {
            return Ok(());
        };
        let Some(specified) = self.spec.nodes.get(peer.0 as usize) else {
            return Ok(());
        };
        match step.state.role() {
            RealRole::Candidate(candidate) if candidate.granted.contains(slot) => {
                let vote = specified.votes.get(&term).copied();
                equal("a vote that the candidate counts", Some(step.id), vote)
            }
            RealRole::Leader(leader) if peer != step.id => {
                let progress = leader
                    .replication
                    .as_ref()
                    .map(|replication| replication.progress[slot]);
                let matched = progress.map_or(LogIndex(0), |progress| progress.matched);
                let acked = specified.acks(term).sent;
                if matched <= acked {
                    Ok(())
                } else {
                    Err(differs("the follower's match index", &matched, &acked))
                }
            }
            _ => Ok(()),
        }
    }

    /// Compares the entries on both sides of each change of the term, and so all entries that are
    /// not compacted.
    fn compare_terms(&self, step: Step<'_>) -> Checked {
        let logs = &self.spec.logs;
        let node = self.spec.node(step.id);
        let ends = logs.ends_of_terms(node.log).map(|position| position.index);
        for end in ends.take_while(|end| *end >= node.snapshot.index) {
            for index in [end, LogIndex(end.0 + 1)] {
                let real = step.state.log().and_then(|log| log.term_at(index));
                let specified = logs.at(node.log, index).map(|position| position.term);
                equal("the term of an entry", (index, real), (index, specified))?;
            }
        }
        Ok(())
    }
}

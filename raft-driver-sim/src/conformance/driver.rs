//! Maps what a driver does to actions of the specification: it persists, writes, syncs, sends,
//! applies, restarts and serves reads.
//!
//! In the specification, a new term or vote is durable at once. So a step with a `Persist`, and
//! every step after it, is mapped only when that `Persist` is durable. If a crash comes first,
//! these steps never happened. Nothing is hidden by this: if the driver executes one of their
//! messages, writes or commits earlier, the specification does not have it, and the check fails.

use std::collections::VecDeque;

use raft_core::log::LogAction;
use raft_core::message::{AppendEntries, AppendResult, HeartbeatResponse, Round};
use raft_core::state::State;
use raft_core::{Action as Output, Event, HardState, Leadership, LogIndex, Message, NodeId, Term};

use super::actions::Action;
use super::logs::{EMPTY, Log};
use super::steps::{Step, end_of_message, end_of_write};
use super::{Checked, Conformance, differs, equal};

/// The work that a node's driver has not completed.
#[derive(Clone, Debug, Default)]
pub(super) struct Driver {
    /// The steps that are not mapped yet. The first one has a `Persist`.
    deferred: VecDeque<Deferred>,
    /// The writes that are not durable: the last index that each keeps, and the log after it.
    writes: VecDeque<(LogIndex, Log)>,
    /// How many of them the driver has executed, and how many the current sync covers.
    written: usize,
    syncing: usize,
    /// The reads that this leader has not served, each with the term and the round that confirm it.
    reads: Vec<(u64, Term, Round)>,
}

#[derive(Clone, Debug)]
struct Deferred {
    event: Option<Event>,
    outputs: Vec<Output>,
    state: State,
}

fn persists(outputs: &[Output]) -> bool {
    outputs
        .iter()
        .any(|action| matches!(action, Output::Persist(_)))
}

impl Driver {
    pub(super) fn queue_write(&mut self, kept: LogIndex, log: Log) {
        self.writes.push_back((kept, log));
    }

    /// Lengthens the latest write, if it starts at the same index in the same term and has not been
    /// executed. Returns whether it did.
    pub(super) fn extend_write(&mut self, kept: LogIndex, log: Log) -> bool {
        let latest = self.writes.range_mut(self.written..).next_back();
        let latest = latest.filter(|write| write.0 == kept && write.1.term == log.term);
        latest.map(|write| write.1 = log).is_some()
    }
}

impl Conformance {
    /// A core has taken a step. The step that restores it has no event.
    pub(crate) fn stepped(
        &mut self,
        id: NodeId,
        event: Option<&Event>,
        outputs: &[Output],
        state: &State,
    ) -> Checked {
        let deferred = &mut self.driver(id).deferred;
        if deferred.is_empty() && !persists(outputs) {
            return self.map_step(Step {
                id,
                event,
                outputs,
                state,
            });
        }
        deferred.push_back(Deferred {
            event: event.cloned(),
            outputs: outputs.to_vec(),
            state: state.clone(),
        });
        Ok(())
    }

    /// The node's oldest pending `Persist` is durable.
    pub(crate) fn persisted(&mut self, id: NodeId) -> Checked {
        while let Some(step) = self.driver(id).deferred.pop_front() {
            self.map_step(Step {
                id,
                event: step.event.as_ref(),
                outputs: &step.outputs,
                state: &step.state,
            })?;
            if self
                .driver(id)
                .deferred
                .front()
                .is_some_and(|next| persists(&next.outputs))
            {
                break;
            }
        }
        Ok(())
    }

    /// The driver executes an action of the core. A `Persist` or an `Append` is not durable yet,
    /// but the installation of a snapshot is.
    pub(crate) fn executed(&mut self, id: NodeId, output: &Output) -> Checked {
        match *output {
            Output::Send { to, message } => self.sent(id, to, &message),
            Output::Leadership(Leadership::Gained { term, .. }) => self.acts_as_leader(id, term),
            Output::Log(LogAction::Append(append)) => self.wrote(id, end_of_write(&append)),
            Output::Log(LogAction::Commit { through: entry }) => {
                self.take(id, Action::Apply { entry })
            }
            Output::Log(LogAction::InstallSnapshot { position: entry }) => {
                self.wrote(id, entry)?;
                self.sync_began(id);
                self.synced(id)?;
                match entry {
                    EMPTY => Ok(()),
                    _ => self.take(id, Action::Apply { entry }),
                }
            }
            _ => Ok(()),
        }
    }

    pub(super) fn wrote(&mut self, id: NodeId, log: Log) -> Checked {
        let driver = self.driver(id);
        let next = driver.writes.get(driver.written).map(|write| write.1);
        equal("the log after the next write", Some(log), next)?;
        driver.written += 1;
        Ok(())
    }

    /// The driver begins to sync the writes that it has executed.
    pub(crate) fn sync_began(&mut self, id: NodeId) {
        let driver = self.driver(id);
        driver.syncing = driver.written;
    }

    /// That sync is complete. The entries that a later write replaces do not become durable.
    pub(crate) fn synced(&mut self, id: NodeId) -> Checked {
        let driver = self.driver(id);
        let count = core::mem::take(&mut driver.syncing);
        driver.written -= count;
        let Some((_, on_disk)) = driver.writes.drain(..count).next_back() else {
            return Ok(());
        };
        let kept = driver.writes.iter().map(|write| write.0);
        let kept = kept.fold(on_disk.index, LogIndex::min);
        match self.spec.logs.at(on_disk, kept) {
            Some(entry) if kept > self.spec.node(id).durable.index => {
                self.take(id, Action::Sync { entry })
            }
            _ => Ok(()),
        }
    }

    /// A process restarts, and finds this state and the log from `base` to `entry` on its disk.
    pub(crate) fn restarted(
        &mut self,
        id: NodeId,
        disk: &HardState,
        base: Log,
        entry: Log,
    ) -> Checked {
        let found = (disk.current_term, disk.voted_for);
        if found != self.term_and_vote(id) {
            // The `Persist` that was in progress has survived.
            self.driver(id).deferred.truncate(1);
            self.persisted(id)?;
        }
        equal("the stored term and vote", found, self.term_and_vote(id))?;
        let old = core::mem::take(self.driver(id));
        for (read, ..) in old.reads {
            self.spec.reads.remove(&read);
        }
        self.take(id, Action::Restart { entry, base })
    }

    pub(super) fn term_and_vote(&self, id: NodeId) -> (Term, Option<NodeId>) {
        let node = self.spec.node(id);
        (node.term, node.votes.get(&node.term).copied())
    }

    fn sent(&mut self, id: NodeId, to: NodeId, message: &Message) -> Checked {
        let node = self.spec.node(id);
        let term = message.term();
        match message {
            Message::RequestVote(request) => {
                let log = node.requests.get(&term);
                equal("the log in a vote request", Some(&request.last_log), log)
            }
            Message::RequestVoteResponse(response) if response.vote_granted => {
                equal("the vote that it sends", Some(&to), node.votes.get(&term))
            }
            Message::Heartbeat(_) => self.acts_as_leader(id, term),
            Message::HeartbeatResponse(response) => self.answers_reads(id, to, response),
            Message::AppendEntries(request) => self.sent_entries(id, request),
            Message::AppendEntriesResponse(response) => match response.result {
                AppendResult::Matched { through } => {
                    self.take(id, Action::SendAck { term, through })
                }
                AppendResult::Refused { .. } | AppendResult::NoBase => Ok(()),
            },
            // These can only raise a term or start a campaign, which the specification allows at
            // any time.
            Message::RequestVoteResponse(_)
            | Message::RequestPreVote(_)
            | Message::RequestPreVoteResponse(_)
            | Message::TimeoutNow(_) => Ok(()),
        }
    }

    fn acts_as_leader(&self, id: NodeId, term: Term) -> Checked {
        let winner = self.spec.logs.winner(term);
        equal("the leader of the term", Some(id), winner)
    }

    fn sent_entries(&mut self, id: NodeId, request: &AppendEntries) -> Checked {
        let term = request.term;
        let commit = request.leader_commit;
        let previous = request.prev_log;
        let entry = end_of_message(request);
        self.acts_as_leader(id, term)?;
        let latest = self.spec.logs.branches[&term].latest_log;
        let base = self.spec.logs.at(latest, commit);
        let base =
            base.ok_or_else(|| differs("the commit index in a message", &commit, &latest))?;
        self.take(id, Action::SendEntries { term, entry, base })?;
        let logs = &self.spec.logs;
        let specified = logs.at(entry, previous.index);
        equal("the entry before a message", Some(previous), specified)?;
        if let Some(first) = logs.at(entry, LogIndex(previous.index.0 + 1)) {
            equal("the term of a message's entries", entry.term, first.term)?;
        }
        let has_change = logs.config(entry).entry != logs.config(previous).entry;
        let what = "whether a message has a change";
        equal(what, request.change.is_some(), has_change)
    }

    /// A leader without a lease accepts a read in this state. Each read has a new number above
    /// zero.
    pub(crate) fn read_began(&mut self, id: NodeId, read: u64, state: &State) -> Checked {
        let term = state.current_term();
        let round = Round(state.round().0 + 1);
        self.driver(id).reads.push((read, term, round));
        self.take(id, Action::BeginRead { read })
    }

    /// A response to a round that began after a read is an answer to that read.
    fn answers_reads(&mut self, id: NodeId, to: NodeId, response: &HeartbeatResponse) -> Checked {
        let reads = self.drivers.get(to.0 as usize).into_iter();
        let reads = reads
            .flat_map(|driver| &driver.reads)
            .filter(|(read, term, round)| {
                let is_later =
                    response.success && response.term == *term && response.round >= *round;
                is_later && !self.spec.reads[read].answers.contains_key(&id)
            });
        let reads: Vec<u64> = reads.map(|pending| pending.0).collect();
        let mut reads = reads.into_iter();
        reads.try_for_each(|read| self.take(id, Action::AnswerRead { read }))
    }

    /// The leader serves a read from the entries up to `applied`.
    pub(crate) fn read_served(&mut self, id: NodeId, read: u64, applied: LogIndex) -> Checked {
        self.read_confirmed(id, read, applied)?;
        self.read_served_from(id, read, self.spec.node(id).last_applied)
    }

    /// The leader confirms a read with this read index.
    pub(super) fn read_confirmed(&mut self, id: NodeId, read: u64, index: LogIndex) -> Checked {
        let node = self.spec.node(id);
        let specified = node.last_applied.index;
        let answers = self.spec.reads[&read].answers.iter();
        let supporters = answers.filter_map(|(voter, term)| (*term <= node.term).then_some(*voter));
        let quorum = supporters.chain([id]).collect();
        self.take(id, Action::ConfirmRead { read, quorum })?;
        equal("the read index", index, specified)
    }

    /// Any node serves a read from its entries up to `entry`.
    pub(super) fn read_served_from(&mut self, id: NodeId, read: u64, entry: Log) -> Checked {
        let shortest = self.spec.reads[&read].confirmed.first();
        let base = shortest.copied().unwrap_or(EMPTY);
        self.take(id, Action::ServeRead { read, entry, base })
    }

    /// The leader has served a read or refused it.
    pub(crate) fn read_ended(&mut self, id: NodeId, read: u64) {
        self.driver(id).reads.retain(|pending| pending.0 != read);
        self.spec.reads.remove(&read);
    }
}

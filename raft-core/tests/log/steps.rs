//! Short names for the messages and actions of the tests.

use core::time::Duration;

use raft_core::log::{Change, Entries, LogAction};
use raft_core::message::{AppendEntries, AppendEntriesResponse, AppendResult, Round};
use raft_core::{Action, Event, LogIndex, LogPosition, Membership, Message, NodeId, Report, Term};

use super::replicas::{Entry, Replicas};

pub(crate) fn at(term: u64, index: u64) -> LogPosition {
    LogPosition {
        term: Term(term),
        index: LogIndex(index),
    }
}

/// `count` entries of the term `of`, from the leader of `term` in its first round.
pub(crate) fn entries(term: u64, prev_log: LogPosition, of: u64, count: u32) -> AppendEntries {
    AppendEntries {
        term: Term(term),
        round: Round(1),
        lease: Duration::from_millis(400),
        prev_log,
        entries: Entries {
            term: Term(of),
            count,
        },
        change: None,
        leader_commit: LogIndex(0),
        compacted: false,
    }
}

/// A message without entries.
pub(crate) fn probe(term: u64, prev_log: LogPosition) -> AppendEntries {
    entries(term, prev_log, 0, 0)
}

pub(crate) fn committed(request: AppendEntries, index: u64) -> AppendEntries {
    AppendEntries {
        leader_commit: LogIndex(index),
        ..request
    }
}

pub(crate) fn matched(through: u64) -> AppendResult {
    AppendResult::Matched {
        through: LogIndex(through),
    }
}

pub(crate) fn refused(prev: u64, hint: LogPosition) -> AppendResult {
    AppendResult::Refused {
        prev: LogIndex(prev),
        hint,
    }
}

impl Replicas {
    /// The index of the last entry.
    pub(crate) fn last(&self, id: u64) -> u64 {
        self.raft(id).state().last_log().index.0
    }

    /// Node 2 receives this from node 1.
    pub(crate) fn follow(&mut self, request: AppendEntries) -> Vec<Action> {
        let entry = |place| Entry {
            term: request.entries.term,
            change: request.change,
            command: request.prev_log.index.0 + 1 + u64::from(place),
        };
        let entries: Vec<Entry> = (0..request.entries.count).map(entry).collect();
        let from = NodeId(1);
        let message = Message::AppendEntries(request);
        self.step_with(2, Event::Receive { from, message }, &entries, usize::MAX)
    }

    /// The leader, node 1, receives this response in its newest round.
    pub(crate) fn respond(&mut self, from: u64, result: AppendResult) -> Vec<Action> {
        let round = self.raft(1).state().round();
        self.respond_to(round, from, result)
    }

    /// A node receives a snapshot with the initial members.
    pub(crate) fn install(&mut self, id: u64, position: LogPosition) -> Vec<Action> {
        let initial_members: Vec<NodeId> = (1..=3).map(NodeId).collect();
        let members = Membership::new(&initial_members).unwrap();
        let disk = &mut self.nodes.get_mut(&id).unwrap().disk;
        disk.snapshot = (position, Some(members.clone()));
        let members = Box::new(members);
        self.step(id, Event::SnapshotReceived { position, members })
    }

    /// A new node becomes a learner and catches up.
    pub(crate) fn join(&mut self, id: u64) {
        self.start(id, None);
        self.change(1, Change::AddLearner(NodeId(id)));
        for _ in 0..3 {
            self.round(1);
        }
    }

    pub(crate) fn respond_to(
        &mut self,
        round: Round,
        from: u64,
        result: AppendResult,
    ) -> Vec<Action> {
        let term = self.raft(1).state().current_term();
        let response = AppendEntriesResponse {
            term,
            round,
            result,
        };
        let from = NodeId(from);
        let message = Message::AppendEntriesResponse(response);
        self.step(1, Event::Receive { from, message })
    }
}

/// The result in the `AppendEntries` response.
pub(crate) fn result(actions: &[Action]) -> Option<AppendResult> {
    actions.iter().find_map(|action| match action {
        Action::Send {
            message: Message::AppendEntriesResponse(response),
            ..
        } => Some(response.result),
        _ => None,
    })
}

/// The `AppendEntries` messages to this node.
pub(crate) fn sent_to(id: u64, actions: &[Action]) -> Vec<AppendEntries> {
    let sent = actions.iter().filter_map(|action| match action {
        Action::Send {
            to: NodeId(to),
            message: Message::AppendEntries(request),
        } if *to == id => Some(*request),
        _ => None,
    });
    sent.collect()
}

pub(crate) fn log_actions(actions: &[Action]) -> Vec<LogAction> {
    let of_log = actions.iter().filter_map(|action| match action {
        Action::Log(action) => Some(*action),
        _ => None,
    });
    of_log.collect()
}

pub(crate) fn reports(actions: &[Action]) -> Vec<Report> {
    let reports = actions.iter().filter_map(|action| match action {
        Action::Report(report) => Some(*report),
        _ => None,
    });
    reports.collect()
}

/// The position of the first action of a kind.
#[track_caller]
pub(crate) fn place(actions: &[Action], is: impl Fn(&Action) -> bool) -> usize {
    let place = actions.iter().position(is);
    place.unwrap_or_else(|| panic!("no such action: {actions:?}"))
}

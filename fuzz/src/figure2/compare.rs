//! Steps the model beside a node, and compares the two.

use std::assert_matches;

use raft_core::log::{Append, LogAction};
use raft_core::state::Role;
use raft_core::{Action, Actions, Event, NodeId, Options, Report, Timer, TransitionReason};

use super::model::{Entry, Id, Is, Rpc};
use super::{Pair, entries_of, restore, translate};

impl Pair {
    /// Writes the first entries of an append.
    pub(super) fn write(&mut self, append: &Append, count: u32) {
        let after = append.after.0 as usize;
        assert!(after <= self.disk.log.len(), "a gap in the log");
        self.disk.log.truncate(after);
        let new = self.model.log.get(after..after + count as usize);
        let new = new.expect("the model has these entries");
        assert!(new.iter().all(|entry| entry.term == append.entries.term.0));
        self.disk.log.extend_from_slice(new);
    }

    pub(super) fn restart(&mut self, options: Options) {
        let servers = self.raft.state().membership().voters().count() as u64;
        let (raft, actions) = restore(self.model.id, servers, options, &self.disk);
        assert!(
            !actions
                .iter()
                .any(|action| matches!(action, Action::Send { .. }))
        );
        self.raft = raft;
        // The crash may have come before a write.
        self.model.current_term = self.disk.state.current_term.0;
        self.model.voted_for = self.disk.state.voted_for.map(|id| id.0);
        self.model.log.clone_from(&self.disk.log);
        self.model.restart();
    }

    /// Returns the messages that the model sends.
    pub(super) fn step_model(
        &mut self,
        event: &Event,
        entries: &[Entry],
        actions: &Actions,
    ) -> Vec<(Id, Rpc)> {
        let gives_up = |action: &Action| {
            matches!(
                action,
                Action::Report(Report::Transition {
                    reason: TransitionReason::LogStalled,
                    ..
                })
            )
        };
        match *event {
            Event::Receive { from, message } => {
                let rpc = translate(&message, entries).expect("a message of plain Raft");
                self.model.receive(from.0, rpc)
            }
            Event::TimerFired { timer, .. } => match timer {
                Timer::Election => self.model.election_timeout_elapses(),
                Timer::Heartbeat if actions.iter().any(gives_up) => {
                    self.model.follow(self.model.leader);
                    Vec::new()
                }
                Timer::Heartbeat => self.model.send_heartbeats(),
                Timer::Repeat => Vec::new(),
            },
            Event::Propose { .. } => {
                for entry in entries {
                    self.model.receive_command(entry.command);
                }
                Vec::new()
            }
            _ => Vec::new(),
        }
    }

    pub(super) fn compare(&self, event: &Event, actions: &Actions, expected: &[(Id, Rpc)]) {
        let sent = actions.iter().filter_map(|action| match action {
            Action::Send { to, message } => {
                Some((to.0, translate(message, &entries_of(&self.model, message))?))
            }
            _ => None,
        });
        let sent: Vec<(Id, Rpc)> = sent.collect();
        for (to, rpc) in &sent {
            assert!(self.model.may_send(*to, rpc), "Figure 2 forbids {rpc:?}");
        }
        let compared = |rpc: &Rpc| {
            !matches!(
                rpc,
                Rpc::HeartbeatResult { .. }
                    | Rpc::AppendEntries { .. }
                    | Rpc::AppendEntriesResult { .. }
            )
        };
        let of = |all: &[(Id, Rpc)]| -> Vec<(Id, Rpc)> {
            let some = all.iter().filter(|(_, rpc)| compared(rpc));
            some.cloned().collect()
        };
        if matches!(
            event,
            Event::TimerFired {
                timer: Timer::Repeat,
                ..
            }
        ) {
            self.check_repeated(&sent);
        } else {
            assert_eq!(
                of(&sent),
                of(expected),
                "other messages than in Figure 2 after {event:?}"
            );
        }
        let responses = |all: &[(Id, Rpc)]| -> Vec<(u64, bool, u64)> {
            let responses = all.iter().filter_map(|(_, rpc)| match *rpc {
                Rpc::AppendEntriesResult {
                    term,
                    success,
                    match_index,
                } => Some((term, success, match_index)),
                _ => None,
            });
            responses.collect()
        };
        let sent = responses(&sent);
        let expected = responses(expected);
        let commits = |action: &Action| matches!(action, Action::Log(LogAction::Commit { .. }));
        let only_commits = sent.is_empty() && actions.iter().any(commits);
        assert!(
            only_commits || sent.len() == expected.len(),
            "responses after {event:?}"
        );
        for (sent, expected) in sent.iter().zip(&expected) {
            assert_eq!((sent.0, sent.1), (expected.0, expected.1));
            assert!(!sent.1 || sent.2 >= expected.2, "{sent:?} {expected:?}");
        }
        self.compare_states(event);
    }

    /// A candidate asks only voters again that have not voted for it.
    pub(super) fn check_repeated(&self, sent: &[(Id, Rpc)]) {
        for (to, rpc) in sent {
            let current = self.model.current_term;
            assert_matches!(rpc, Rpc::RequestVote { term, .. } if *term == current);
            assert!(self.model.is == Is::Candidate && !self.model.votes.contains(to));
        }
    }

    pub(super) fn compare_states(&self, after: &dyn core::fmt::Debug) {
        let state = self.raft.state();
        let model = &self.model;
        let voters: Vec<NodeId> = state.membership().voters().collect();
        let (is, votes) = match state.role() {
            Role::Follower(_) => (Is::Follower, Vec::new()),
            Role::Candidate(candidate) => {
                let granted = (0..voters.len()).filter(|index| candidate.granted.contains(*index));
                let votes = granted.map(|index| voters[index].0).collect();
                (Is::Candidate, votes)
            }
            Role::Leader(_) => (Is::Leader, Vec::new()),
            Role::PreCandidate(_) => panic!("plain Raft has no pre-vote"),
        };
        let last = state.last_log();
        let code = (
            state.current_term().0,
            state.voted_for().map(|id| id.0),
            state.leader().map(|id| id.0),
            is,
            (last.index.0, Some(last.term.0)),
        );
        let last = model.last_index();
        let figure = (
            model.current_term,
            model.voted_for,
            model.leader,
            model.is,
            (last, model.term_at(last)),
        );
        assert_eq!(
            code, figure,
            "another state than in Figure 2 after {after:?}"
        );
        if is == Is::Candidate {
            assert!(model.votes.iter().copied().eq(votes), "votes differ");
        }
        self.compare_commit();
        let election = self.raft.armed(Timer::Election).is_some();
        let heartbeat = self.raft.armed(Timer::Heartbeat).is_some();
        let leads = is == Is::Leader;
        assert_eq!(
            (election, heartbeat),
            (!leads, leads),
            "the wrong timers are set"
        );
    }

    /// A leader commits exactly what Figure 2 commits. A follower may know more, and a new leader
    /// remembers that.
    pub(super) fn compare_commit(&self) {
        let commit = self.raft.state().commit().0;
        let model = &self.model;
        assert!(commit >= model.commit_index, "entries are not committed");
        if model.is == Is::Leader && model.term_at(commit) == Some(model.current_term) {
            assert_eq!(commit, model.commit_index, "commitIndex differs");
        }
    }
}

//! The order in which a driver executes actions while its disk is slow, and reads without an entry
//! in the log.

use core::assert_matches;
use core::time::Duration;

use raft_core::engine::{Engine, LeadershipLost, MemoryLog, Next};
use raft_core::log::{Append, Entries, LogAction, StoredLog};
use raft_core::message::{
    AppendEntriesResponse, Heartbeat, HeartbeatResponse, RequestPreVoteResponse,
    RequestVoteResponse, Round,
};
use raft_core::state::RoleKind;
use raft_core::{
    Action, Config, Event, HardState, Leadership, LogIndex, Membership, Message, NodeId, Options,
    Term,
};

use super::steps::*;
use crate::common::split_mix::SplitMix64;

const T: Duration = Duration::from_millis(500);

/// Node 1 with its driver. Its entries have no content.
pub(super) struct Driver {
    pub(super) node: Engine<SplitMix64, Duration, u32>,
    pub(super) now: Duration,
}

impl Driver {
    pub(super) fn new(voters: u64) -> Driver {
        let initial_members: Vec<NodeId> = (1..=voters).map(NodeId).collect();
        let log = StoredLog::new(Membership::new(&initial_members).unwrap());
        let config = Config::new(NodeId(1), Options::default()).unwrap();
        let disk = HardState::first_boot();
        Driver {
            node: Engine::restore_with_log(config, disk, log, SplitMix64(1)).unwrap(),
            now: Duration::ZERO,
        }
    }

    /// A leader whose disk has not synced its first entry.
    pub(super) fn leader(voters: u64) -> Driver {
        let mut driver = Driver::new(voters);
        driver.elect();
        driver
    }

    pub(super) fn elect(&mut self) {
        while self.node.raft().state().role().kind() != RoleKind::Leader {
            self.now += T;
            for action in self.carry_out() {
                if let Action::Send { to, message } = action {
                    self.grant(to, message);
                }
            }
        }
    }

    fn grant(&mut self, voter: NodeId, request: Message) {
        let term = self.node.raft().state().current_term();
        let vote_granted = true;
        let response = match request {
            Message::RequestPreVote(request) => {
                Message::RequestPreVoteResponse(RequestPreVoteResponse {
                    term,
                    nonce: request.nonce,
                    vote_granted,
                    leading: false,
                })
            }
            Message::RequestVote(_) => {
                Message::RequestVoteResponse(RequestVoteResponse { term, vote_granted })
            }
            _ => return,
        };
        let _ = self.node.receive(voter, response, 0);
    }

    /// Executes the actions that need not wait. A sync is started but not completed.
    pub(super) fn carry_out(&mut self) -> Vec<Action> {
        let mut actions = Vec::new();
        loop {
            match self.node.next(|| self.now) {
                Next::CarryOut(action) => actions.push(action),
                Next::Write(append, _) => actions.push(Action::Log(LogAction::Append(append))),
                Next::Sync => {}
                Next::Wait(_) => return actions,
            }
        }
    }

    pub(super) fn receive(&mut self, from: u64, message: Message) -> Vec<Action> {
        let count = match &message {
            Message::AppendEntries(request) => request.entries.count,
            _ => 0,
        };
        let _ = self.node.receive(NodeId(from), message, count);
        self.carry_out()
    }

    pub(super) fn synced(&mut self) -> Vec<Action> {
        self.node.synced();
        self.carry_out()
    }

    /// Node 2 has the log up to this entry.
    fn acknowledge(&mut self, through: u64) -> Vec<Action> {
        let response = AppendEntriesResponse {
            term: Term(1),
            round: Round(1),
            result: matched(through),
        };
        self.receive(2, Message::AppendEntriesResponse(response))
    }

    /// Node 2 acknowledges the newest heartbeat.
    pub(super) fn confirm(&mut self) {
        let state = self.node.raft().state();
        let response = HeartbeatResponse {
            term: state.current_term(),
            success: true,
            round: state.round(),
            can_campaign: true,
            commit: LogIndex(0),
        };
        let _ = self.receive(2, Message::HeartbeatResponse(response));
    }
}

pub(super) fn commits(actions: &[Action]) -> bool {
    let is_commit = |action: &LogAction| matches!(action, LogAction::Commit { .. });
    log_actions(actions).iter().any(is_commit)
}

// Without it: node 2 has the entry, the client is acknowledged, and leader 1 loses its unsynced
// copy in a power failure. Nodes 1 and 3 then elect a leader that does not have the entry.
#[test]
fn a_leader_commits_only_what_it_has_stored() {
    let mut leader = Driver::leader(3);
    assert_matches!(log_actions(&leader.carry_out())[..], [LogAction::Append(_)]);
    let actions = leader.acknowledge(1);
    assert!(!commits(&actions), "{actions:?}");
    assert!(commits(&leader.synced()));
}

// Without it: a duplicated message finds the entries in memory and is acknowledged, and then a
// power failure loses them.
#[test]
fn a_follower_acknowledges_only_what_it_has_stored() {
    let mut follower = Driver::new(3);
    let request = committed(entries(1, at(0, 0), 1, 1), 1);
    for _ in 0..2 {
        let actions = follower.receive(2, Message::AppendEntries(request));
        assert!(
            result(&actions).is_none() && !commits(&actions),
            "{actions:?}"
        );
    }
    let actions = follower.synced();
    assert!(
        result(&actions) == Some(matched(1)) && commits(&actions),
        "{actions:?}"
    );
}

// Without it: a deposed leader sends entries of another leader under its own term.
#[test]
fn entries_that_were_replaced_or_deleted_are_not_sent() {
    let mut log = MemoryLog::new(Membership::new(&[NodeId(1)]).unwrap());
    let request = Message::AppendEntries(entries(2, at(0, 0), 1, 2));
    for (term, read) in [(1, Some(vec![Some('a'); 2])), (2, None)] {
        let append = Append {
            after: LogIndex(0),
            entries: Entries {
                term: Term(term),
                count: 2,
            },
            change: None,
        };
        log.write(&append, vec![Some('a'); 2]);
        assert_eq!(log.read(&request), read);
    }
    let request = Message::AppendEntries(entries(2, at(0, 0), 2, 2));
    assert!(log.read(&request).is_some());
    let longer = Message::AppendEntries(entries(2, at(0, 0), 2, 3));
    assert_eq!(log.read(&longer), None);
    log.delete(at(2, 1), Membership::new(&[NodeId(1)]).unwrap());
    assert_eq!(log.read(&request), None);
}

#[test]
#[should_panic = "a write continues the log"]
fn a_write_beyond_the_end_of_a_log_is_refused() {
    let mut log = MemoryLog::new(Membership::new(&[NodeId(1)]).unwrap());
    let entries = Entries {
        term: Term(1),
        count: 1,
    };
    log.write(
        &Append {
            after: LogIndex(1),
            entries,
            change: None,
        },
        vec![Some(1)],
    );
}

fn heartbeat(round: u64) -> Message {
    Message::Heartbeat(Heartbeat {
        term: Term(1),
        round: Round(round),
        lease: Duration::from_millis(400),
    })
}

// Without it: each slow sync costs the leader its lease. But a node whose disk hangs must be
// replaced.
#[test]
fn heartbeats_pass_a_slow_disk_until_it_hangs() {
    let responses = |actions: &[Action]| {
        let is_response = |action: &Action| matches!(action, Action::Send { .. });
        actions.iter().filter(|action| is_response(action)).count()
    };
    let mut follower = Driver::new(3);
    follower.receive(2, Message::AppendEntries(entries(1, at(0, 0), 1, 1)));
    assert_eq!(responses(&follower.receive(2, heartbeat(2))), 1);
    follower.now += 3 * T;
    assert_eq!(responses(&follower.receive(2, heartbeat(3))), 0);
    assert!(responses(&follower.synced()) > 0);
}

// Without it: each slow sync costs the cluster its leader, or one whose disk hangs leads forever.
#[test]
fn a_leader_outlasts_a_slow_disk_but_not_one_that_hangs() {
    let mut leader = Driver::leader(3);
    leader.carry_out();
    for (passed, leads) in [(T, true), (T, true), (T, false)] {
        leader.now += passed;
        let sends = |action: &Action| matches!(action, Action::Send { .. });
        assert_eq!(leader.carry_out().iter().any(sends), leads);
        leader.confirm();
    }
    assert!(!leader.synced().is_empty(), "it goes on");
}

// Each sync takes 1.5 T. Without it: entries that come during a sync wait for 3 T, and nobody else
// is elected.
#[test]
fn entries_that_wait_for_two_syncs_count_from_the_first() {
    let mut leader = Driver::leader(3);
    leader.carry_out();
    leader.node.propose(1).unwrap();
    leader.carry_out();
    for stalled in [false, true] {
        leader.now += T + T / 2;
        assert_eq!(leader.node.is_stalled(leader.now), stalled);
        leader.synced();
    }
    assert!(!leader.node.is_stalled(leader.now));
}

// Without it: followers receive a round before the leader has read its clock for it, and the lease
// outlasts their promise not to vote.
#[test]
fn entries_leave_after_their_round_has_begun() {
    let mut leader = Driver::leader(3);
    let mut actions = leader.carry_out();
    for _ in 0..3 {
        leader.now += Duration::from_millis(51);
        leader.node.propose(1).unwrap();
        actions.extend(leader.carry_out());
    }
    actions.extend(leader.synced());
    let mut begun = Round(0);
    for action in actions {
        match action {
            Action::Leadership(Leadership::RoundStarted { round, .. }) => begun = round,
            Action::Send {
                message: Message::AppendEntries(request),
                ..
            } => assert!(request.round <= begun),
            _ => {}
        }
    }
    assert_eq!(begun, Round(4));
}

// A new leader does not know yet how much was committed. A single voter does not either, after a
// restart.
#[test]
fn a_read_waits_for_an_entry_of_the_leaders_term() {
    for voters in [1, 3] {
        let mut leader = Driver::leader(voters);
        leader.carry_out();
        let read = leader.node.read(leader.now).unwrap();
        leader.now += Duration::from_millis(51);
        leader.carry_out();
        leader.confirm();
        assert_eq!(leader.node.read_index(&read), Ok(Some(LogIndex(1))));
    }
}

// Without it: a response that was already in flight before another leader was elected confirms the
// read.
#[test]
fn a_read_waits_for_a_round_that_began_after_it() {
    let mut leader = Driver::leader(3);
    leader.carry_out();
    let read = leader.node.read(leader.now).unwrap();
    leader.confirm();
    assert_eq!(leader.node.read_index(&read), Ok(None));
    leader.now += Duration::from_millis(51);
    leader.carry_out();
    leader.confirm();
    assert_eq!(leader.node.read_index(&read), Ok(Some(LogIndex(1))));
}

// Without it: a slow state machine serves the read before it has applied entry 2.
#[test]
fn a_read_waits_until_everything_committed_is_applied() {
    let mut leader = Driver::leader(3);
    leader.carry_out();
    leader.confirm();
    leader.node.propose(1).unwrap();
    leader.synced();
    leader.acknowledge(2);
    assert!(commits(&leader.synced()));
    let read = leader.node.read(leader.now).unwrap();
    assert_eq!(leader.node.read_index(&read), Ok(Some(LogIndex(2))));
}

// Node 1 learns of a later term, and is then elected again. Without it: its read misses what
// another leader committed in between.
#[test]
fn a_read_ends_with_the_term_of_its_leader() {
    let mut leader = Driver::leader(3);
    leader.carry_out();
    leader.synced();
    let read = leader.node.read(leader.now).unwrap();
    let term = Term(2);
    let vote_granted = false;
    let later = RequestVoteResponse { term, vote_granted };
    leader.receive(2, Message::RequestVoteResponse(later));
    assert_eq!(leader.node.read_index(&read), Err(LeadershipLost));
    leader.elect();
    assert_eq!(leader.node.read_index(&read), Err(LeadershipLost));
}

#[test]
fn a_transfer_ends_all_reads() {
    let mut leader = Driver::leader(3);
    leader.carry_out();
    leader.confirm();
    let read = leader.node.read(leader.now).unwrap();
    assert_eq!(leader.node.read_index(&read), Ok(Some(LogIndex(1))));
    leader.acknowledge(1);
    let to = Some(NodeId(2));
    let stopped = true;
    let _ = leader.node.step(Event::TransferLeadership { to, stopped });
    assert_eq!(leader.node.read_index(&read), Err(LeadershipLost));
    assert_eq!(leader.node.read(leader.now), None);
}

// Without it: two leases overlap, or a restart reverts the term.
#[test]
fn a_leader_that_raises_its_term_ends_its_lease_and_keeps_its_promise() {
    let mut leader = Driver::leader(3);
    leader.carry_out();
    leader.synced();
    leader.confirm();
    assert_eq!(leader.node.step(Event::RaiseTerm { at_least: Term(1) }), []);
    assert_eq!(leader.node.lease().valid_at(leader.now), Some(Term(1)));
    let raised = Term(1_800_000_000_000);
    leader.node.step(Event::RaiseTerm { at_least: raised });
    assert_matches!(
        leader.carry_out()[..],
        [Action::Leadership(Leadership::Lost { .. }), Action::Persist(state), ..]
            if state.current_term == raised
    );
    assert_eq!(leader.node.lease().valid_at(leader.now), None);
    assert!(leader.node.raft().state().in_part_one());
    assert_eq!(leader.node.deadlines().earliest(), Some(leader.now + T));
    leader.elect();
    assert!(leader.node.raft().state().current_term() > raised);
}

#[test]
fn a_follower_that_raises_its_term_keeps_its_promise_and_terms_for_elections() {
    let mut follower = Driver::new(3);
    follower.receive(2, heartbeat(1));
    let mut raft = follower.node.raft().clone();
    assert_matches!(
        raft.step(Event::RaiseTerm {
            at_least: Term::MAX
        })[..],
        [
            Action::Persist(_),
            Action::Timer(raft_core::TimerAction::Cancel(raft_core::Timer::Repeat)),
            Action::Report(_)
        ]
    );
    assert!(raft.state().in_part_one());
    assert_eq!(raft.state().current_term(), Term(u64::MAX / 4));
}

//! A step accepts any event with any field values. The fuzz target `node` tests this more
//! thoroughly.

use std::assert_matches;
use std::time::Duration;

use raft_core::log::{Change, LogError, StoredLog};
use raft_core::message::{AppendEntriesResponse, AppendResult, Round};
use raft_core::state::RestoreError;
use raft_core::{
    Config, Event, HardState, LogIndex, Membership, Message, NodeId, Options, Raft, Report, Term,
    Timer,
};

use super::replicas::Replicas;
use super::steps::{at, entries, reports};
use crate::common::split_mix::SplitMix64;

#[test]
fn the_largest_numbers_are_harmless() {
    let largest = at(u64::MAX, u64::MAX);
    let many: Vec<NodeId> = (0..64).map(NodeId).collect();
    let mut cluster = Replicas::new(3, Options::default());
    cluster.elect(1);
    let mut leader = cluster.raft(1).clone();
    let mut follower = cluster.raft(2).clone();
    let response = |result| {
        Message::AppendEntriesResponse(AppendEntriesResponse {
            term: Term(1),
            round: Round(1),
            result,
        })
    };
    let mut events = vec![
        Event::Propose { count: u32::MAX },
        Event::Propose { count: u32::MAX },
        Event::Compacted {
            through: LogIndex(u64::MAX),
        },
        Event::ChangeMembers {
            change: Change::Promote(NodeId(u64::MAX)),
            since: Some(at(1, u64::MAX)),
        },
        Event::SnapshotReceived {
            position: largest,
            members: Box::new(Membership::new(&many).unwrap()),
        },
    ];
    events.push(Event::ExpectSyncTime {
        time: Duration::MAX,
    });
    for follower in [1, 2, u64::MAX].map(NodeId) {
        events.push(Event::NotifyCommit { follower });
        events.push(Event::ForgetProgress { follower });
    }
    let through = LogIndex(u64::MAX);
    let messages = [
        response(AppendResult::Matched { through }),
        response(AppendResult::Refused {
            prev: through,
            hint: largest,
        }),
        Message::AppendEntries(entries(2, largest, u64::MAX, u32::MAX)),
        Message::AppendEntries(entries(2, at(1, u64::MAX - 1), 1, 1)),
    ];
    events.extend(messages.map(|message| Event::Receive {
        from: NodeId(3),
        message,
    }));
    for event in events {
        for raft in [&mut leader, &mut follower] {
            let actions = raft.step(event.clone());
            assert!(actions.len() < 20, "{event:?}");
            raft.state().check(raft.config()).unwrap();
        }
    }
}

#[test]
fn a_log_does_not_begin_at_the_last_index() {
    let log = StoredLog::behind(at(1, u64::MAX), Membership::new(&[NodeId(1)]).unwrap());
    let state = HardState {
        current_term: Term(1),
        ..HardState::first_boot()
    };
    let config = Config::new(NodeId(1), Options::default()).unwrap();
    let restored = Raft::restore_with_log(config, state, log, SplitMix64(1));
    assert_eq!(restored.err(), Some(RestoreError::Log(LogError::TooLong)));
}

#[test]
fn a_membership_change_after_the_last_index_is_refused() {
    let initial_member = Membership::new(&[NodeId(1)]).unwrap();
    let log = StoredLog::behind(at(0, u64::MAX - 3), initial_member);
    let config = Config::new(NodeId(1), Options::default()).unwrap();
    let state = HardState::first_boot();
    let (mut leader, _) = Raft::restore_with_log(config, state, log, SplitMix64(1)).unwrap();
    let timer = Timer::Election;
    let number = leader.armed(timer).unwrap();
    let _ = leader.step(Event::TimerFired { timer, number });
    let mut add = |id| {
        let change = Change::AddLearner(NodeId(id));
        let event = Event::ChangeMembers {
            change,
            since: None,
        };
        reports(&leader.step(event))
    };
    assert_eq!(add(2), []);
    assert_matches!(add(3)[..], [Report::ChangeRefused { .. }]);
}

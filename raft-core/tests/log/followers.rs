//! How a leader tracks and repairs its followers' logs: section 5.3.

use std::assert_matches;

use raft_core::log::Change;
use raft_core::message::{AppendResult, Round};
use raft_core::state::{Progress, Role};
use raft_core::{Event, LogIndex, Message, NodeId, Options, Report, Timer};

use super::replicas::{Parcel, Replicas};
use super::steps::*;

/// What the leader, node 1, knows of a follower.
fn progress(replicas: &Replicas, id: u64) -> Progress {
    let state = replicas.raft(1).state();
    let Role::Leader(leader) = state.role() else {
        panic!("node 1 does not lead");
    };
    let slot = state.membership().slot_of(NodeId(id)).unwrap();
    leader.replication.as_ref().unwrap().progress[slot]
}

/// A leader and its followers, which have four entries.
fn replicated() -> Replicas {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.propose(1, 3);
    replicas.deliver_all();
    replicas
}

#[test]
fn late_and_duplicated_responses_change_nothing() {
    let mut replicas = replicated();
    let before = progress(&replicas, 2);
    for late in [
        matched(2),
        matched(4),
        refused(3, at(1, 2)),
        refused(9, at(1, 4)),
    ] {
        assert_eq!(sent_to(2, &replicas.respond(2, late)), []);
        assert_eq!(progress(&replicas, 2), before);
    }
}

// Without it: a follower that has all entries of the leader loads a snapshot.
#[test]
fn a_late_refusal_does_not_reach_behind_acknowledged_entries() {
    let mut replicas = replicated();
    replicas.compact(1, 0);
    replicas.propose(1, 3);
    let again = sent_to(2, &replicas.respond(2, refused(6, at(1, 2))));
    assert_eq!(again.len(), 1);
    assert_eq!((again[0].prev_log, again[0].entries.count), (at(1, 4), 3));
    assert!(!again[0].compacted);
}

// Without it: 99 rejections resend the same entries 99 times.
#[test]
fn after_one_loss_the_entries_are_sent_once_more() {
    let mut replicas = replicated();
    replicas.entries_sent = 0;
    for _ in 0..100 {
        replicas.propose(1, 1);
    }
    let to_2 = |(_, to, _): &(u64, u64, Parcel)| *to == 2;
    let first = replicas.queue.iter().position(to_2).unwrap();
    replicas.queue.remove(first);
    replicas.deliver_all();
    assert_eq!(replicas.last(2), 104);
    assert_eq!(replicas.entries_sent, 300);
}

// Without it: with each late refusal, the same entries are sent again.
#[test]
fn a_leader_goes_back_once_a_round() {
    let mut replicas = replicated();
    replicas.propose(1, 3);
    let back = |replicas: &mut Replicas, hint| {
        let actions = replicas.respond(2, refused(6, at(1, hint)));
        let entries = sent_to(2, &actions);
        entries
            .iter()
            .map(|append| append.entries.count)
            .sum::<u32>()
    };
    assert_eq!(back(&mut replicas, 4), 3);
    replicas.respond(2, matched(5));
    assert_eq!(back(&mut replicas, 5), 0);
    replicas.fire(1, Timer::Heartbeat);
    assert_eq!(back(&mut replicas, 5), 2);
}

// Without it: replication deadlocks. The leader sends nothing because the window is full, and the
// follower has nothing to acknowledge.
#[test]
fn a_full_window_that_was_lost_is_sent_again() {
    let options = Options {
        window: 4,
        ..Options::default()
    };
    let mut replicas = Replicas::new(3, options);
    replicas.elect(1);
    replicas.entries_sent = 0;
    replicas.propose(1, 10);
    assert_eq!(replicas.entries_sent, 8);
    replicas.queue.clear();
    replicas.round(1);
    assert_eq!([2, 3].map(|id| replicas.last(id)), [11; 2]);
}

// Without it: the leader repeats what a slow follower is still writing, and makes it slower.
#[test]
fn a_slow_disk_does_not_look_like_loss() {
    let mut replicas = replicated();
    replicas.entries_sent = 0;
    replicas.propose(1, 5);
    let on_its_way = core::mem::take(&mut replicas.queue);
    for _ in 0..5 {
        // The heartbeats arrive, and messages about the log wait.
        replicas.fire(1, Timer::Heartbeat);
        replicas.deliver_if(|parcel| {
            matches!(
                parcel,
                Parcel::Message(Message::Heartbeat(_) | Message::HeartbeatResponse(_), _)
            )
        });
    }
    replicas.queue = on_its_way;
    replicas.round(1);
    assert_eq!(replicas.last(2), 9);
    assert_eq!(replicas.entries_sent, 10);
}

#[test]
fn a_response_to_an_old_round_counts_for_the_log() {
    let mut replicas = replicated();
    replicas.propose(1, 1);
    replicas.queue.clear();
    replicas.round(1);
    replicas.propose(1, 1);
    replicas.respond_to(Round(1), 2, matched(6));
    assert_eq!(replicas.commit_of(1), 6);
}

// A lower `matched` would hide that a committed entry has too few copies. One report is enough, and
// a round comes every 100 ms.
#[test]
fn a_follower_that_lost_entries_is_reported_once() {
    let follower = NodeId(2);
    for lost in [refused(3, at(1, 2)), AppendResult::NoBase] {
        let mut replicas = replicated();
        replicas.round(1);
        let actions = replicas.respond(2, lost);
        assert_eq!(reports(&actions), [Report::EntriesLost { follower }]);
        assert_eq!(progress(&replicas, 2).matched, LogIndex(4));
        replicas.round(1);
        assert_eq!(reports(&replicas.respond(2, lost)), []);
    }
}

#[test]
fn a_leader_that_forgets_a_followers_progress_probes_its_log_again() {
    let mut replicas = replicated();
    for follower in [1, 2].map(NodeId) {
        assert_eq!(replicas.step(1, Event::ForgetProgress { follower }), []);
    }
    assert_eq!(progress(&replicas, 1).matched, LogIndex(4));
    assert_eq!(progress(&replicas, 2).matched, LogIndex(0));
    replicas.round(1);
    assert_eq!(progress(&replicas, 2).matched, LogIndex(4));
}

#[test]
fn only_a_leader_sends_the_commit_index_on_request() {
    let mut replicas = replicated();
    let follower = NodeId(2);
    let actions = replicas.step(1, Event::NotifyCommit { follower });
    let [notice] = sent_to(2, &actions)[..] else {
        panic!("{actions:?}");
    };
    assert_eq!(notice.leader_commit, LogIndex(4));
    assert_eq!(notice.entries.count, 0);
    assert_eq!(replicas.step(3, Event::NotifyCommit { follower }), []);
}

// Node 1 leads twice, and entries of its first term arrive in its second. Without it: a healthy
// follower is reported.
#[test]
fn the_refusal_of_an_earlier_term_is_no_loss_of_entries() {
    let mut replicas = replicated();
    replicas.round(1);
    replicas.propose(1, 1);
    let late = replicas.queue.clone();
    replicas.deliver_all();
    replicas.restart(1);
    replicas.elect(1);
    for _ in 0..5 {
        replicas.round(1);
    }
    replicas.queue = late;
    replicas.deliver_all();
    assert!(!progress(&replicas, 2).lost_entries);
}

// Without it: the old member's acknowledgements and promises count for the new member, which may
// have the same id.
#[test]
fn a_new_member_in_an_old_slot_starts_from_zero() {
    for id in [4, 2] {
        let mut replicas = replicated();
        replicas.round(1);
        replicas.respond(2, AppendResult::NoBase);
        replicas.change(1, Change::Remove(NodeId(2)));
        replicas.deliver_all();
        replicas.start(id, None);
        replicas.change(1, Change::AddLearner(NodeId(id)));
        let state = replicas.raft(1).state();
        assert_eq!(state.membership().slot_of(NodeId(id)), Some(1));
        assert_eq!(progress(&replicas, id).matched, LogIndex(0));
        assert_matches!(state.role(), Role::Leader(leader) if leader.answered[1] == Round(0));
        for _ in 0..4 {
            replicas.round(1);
        }
        assert_eq!(
            reports(&replicas.change(1, Change::Promote(NodeId(id)))),
            []
        );
    }
}

/// The log of the leader in Figure 7, and those of its followers.
const LEADER: &[u64] = &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
const FIGURE_7: [&[u64]; 6] = [
    &[1, 1, 1, 4, 4, 5, 5, 6, 6],
    &[1, 1, 1, 4],
    &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
    &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
    &[1, 1, 1, 4, 4, 4, 4],
    &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
];

#[test]
fn a_leader_repairs_every_log_of_figure_7() {
    for (follower, window) in FIGURE_7.iter().flat_map(|log| [(log, 1), (log, 4_096)]) {
        let options = Options {
            window,
            ..Options::default()
        };
        // Node 3 has an empty log and votes.
        let mut replicas = Replicas::with_logs(&[LEADER, follower, &[]], options);
        replicas.elect(1);
        let logs = [1, 2, 3].map(|id| replicas.nodes[&id].disk.log.clone());
        assert!(
            logs[0].len() == 11 && logs[1] == logs[0] && logs[2] == logs[0],
            "{logs:?}"
        );
    }
}

// "It is possible to skip all entries of a term": without it, the repair of a long log takes
// minutes.
#[test]
fn the_search_for_a_common_entry_takes_at_most_one_message_a_term() {
    let long = |term, before: &[u64]| [before, &[term; 50]].concat();
    let cases = [
        (long(4, &[1, 3]), long(2, &[1]), 1),
        (long(2, &[1]), long(3, &[1]), 1),
        (long(4, &long(2, &[1])), long(3, &long(1, &[1])), 2),
        (long(5, &long(3, &[1])), long(4, &long(2, &[1])), 2),
        (long(1, &[]), vec![], 1),
    ];
    for (leader, follower, most) in cases {
        let mut replicas = Replicas::with_logs(&[&leader, &follower, &[]], Options::default());
        replicas.win(1);
        replicas.cut.push(3);
        let refusals = core::cell::Cell::new(0);
        replicas.deliver_if(|parcel| {
            if let Parcel::Message(Message::AppendEntriesResponse(response), _) = parcel {
                let refused = matches!(response.result, AppendResult::Refused { .. });
                refusals.set(refusals.get() + u32::from(refused));
            }
            true
        });
        assert_eq!(replicas.nodes[&1].disk.log, replicas.nodes[&2].disk.log);
        assert_eq!(refusals.get(), most, "{leader:?} {follower:?}");
    }
}

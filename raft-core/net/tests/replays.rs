//! Replays of each kind of message, within a term and across restarts of either side. They must not
//! change the node's state, extend a lease, or lock out a peer.

use raft_core::message::{
    Heartbeat, HeartbeatResponse, RequestPreVote, RequestPreVoteResponse, RequestVote,
    RequestVoteResponse,
};
use raft_core::state::RoleKind;
use raft_core::{LogIndex, Message, Term};

use crate::network::T;
use crate::scripted::{Scripted, each_kind, heartbeat, unknown_address};

/// Sends one message of each kind, and returns the datagrams.
fn record_each_kind(test: &mut Scripted, term: Term) -> Vec<Vec<u8>> {
    let send = |message| test.send(Some(&message));
    each_kind(term).map(send).into()
}

/// Checks that the node drops every replay as stale, without a change of state.
#[track_caller]
fn assert_stale(test: &mut Scripted, recordings: &[Vec<u8>], replays: u64) {
    let before = test.decisions();
    let stale = test.stale();
    for _ in 0..replays {
        test.deliver(recordings);
    }
    assert_eq!(test.decisions(), before);
    assert_eq!(test.stale(), stale + replays * recordings.len() as u64);
}

#[test]
fn a_replay_within_its_term_changes_nothing() {
    let mut test = Scripted::connected();
    let stale = test.stale();
    let mut recordings = Vec::new();
    let mut changes = 0;
    for message in each_kind(Term(7)) {
        let before = test.decisions();
        recordings.push(test.send(Some(&message)));
        let after = test.decisions();
        changes += u32::from(after != before);
        for _ in 0..5 {
            test.deliver(&recordings);
            assert_eq!(test.decisions(), after, "after {message:?}");
        }
    }
    // The originals did have an effect: the node followed, voted, followed again, and campaigned.
    assert_eq!(changes, 5);
    assert_eq!(test.decisions().term, Term(9));
    assert!(test.node().dropped("message_stale") > 0);
    assert_eq!(test.stale(), stale, "some replays did not reach the core");
    test.assert_alive();
}

#[test]
fn replays_after_a_restart_of_the_receiver_change_nothing() {
    let mut test = Scripted::connected();
    let recordings = record_each_kind(&mut test, Term(7));
    test.restart_node();
    let before = test.decisions();
    assert_eq!(before.term, Term(9));
    assert_stale(&mut test, &recordings, 5);
    test.connect();
    assert_stale(&mut test, &recordings, 1);
    assert_eq!(test.decisions(), before);
    test.assert_alive();
}

#[test]
fn replays_after_a_restart_of_the_sender_change_nothing() {
    let mut test = Scripted::connected();
    let recordings = record_each_kind(&mut test, Term(7));
    test.restart_peer();
    test.connect();
    assert_stale(&mut test, &recordings, 5);
    test.assert_alive();
}

#[test]
fn replays_after_two_renewals_change_nothing() {
    let mut test = Scripted::connected();
    let recording = test.send(Some(&heartbeat(Term(70), 1)));
    assert_eq!(test.view().term, Term(70));
    // The node renews its challenge every two election timeouts, and accepts only the last two.
    test.network.run_for(4 * T);
    assert_stale(&mut test, &[recording], 100);
}

/// The response of a voter that grants every vote and follows every leader.
fn response_to(message: &Message) -> Option<Message> {
    match *message {
        Message::RequestPreVote(RequestPreVote {
            prospective_term,
            nonce,
            ..
        }) => Some(Message::RequestPreVoteResponse(RequestPreVoteResponse {
            term: Term(prospective_term.0 - 1),
            nonce,
            vote_granted: true,
            leading: false,
        })),
        Message::RequestVote(RequestVote { term, .. }) => {
            Some(Message::RequestVoteResponse(RequestVoteResponse {
                term,
                vote_granted: true,
            }))
        }
        Message::Heartbeat(Heartbeat { term, round, .. }) => {
            Some(Message::HeartbeatResponse(HeartbeatResponse {
                term,
                success: true,
                round,
                can_campaign: true,
                commit: LogIndex(0),
            }))
        }
        _ => None,
    }
}

#[test]
fn recorded_responses_extend_no_lease() {
    let mut test = Scripted::connected();
    let mut recordings = Vec::new();
    while recordings.len() < 10 {
        assert!(test.network.now < 10 * T, "the node was not elected");
        test.network.step();
        for response in test.receive().iter().filter_map(response_to) {
            let datagram = test.send(Some(&response));
            if matches!(response, Message::HeartbeatResponse(_)) {
                recordings.push(datagram);
            }
        }
    }
    let (term, end) = test.view().lease.expect("a lease");
    assert!(test.network.now < end);

    // The peer falls silent, but its recorded responses keep arriving during the lease and after
    // it.
    while test.view().role == RoleKind::Leader {
        assert!(test.network.now < end + 4 * T, "the leader stays");
        test.deliver(&recordings);
        let lease = test.view().lease;
        assert!(lease.is_none_or(|lease| lease == (term, end)), "{lease:?}");
        test.network.step();
    }
    assert_eq!(test.view().lease_at(test.network.now), None);
    assert_eq!(test.view().lost.expect("a lost leadership").0, term);
}

/// Replays exhaust the rate limit for responses to stale datagrams. A restarted peer must learn the
/// challenge regardless.
#[test]
fn a_restarted_peer_connects_during_replays_of_its_datagrams() {
    let mut test = Scripted::connected();
    let recording = [test.send(Some(&heartbeat(Term(7), 1)))];
    let step_with_replays = |test: &mut Scripted| {
        test.network.step();
        test.deliver_from(unknown_address(), &recording);
        test.deliver_from(unknown_address(), &recording);
    };
    while test.node().dropped("stale_elsewhere") <= 20 {
        assert!(test.network.now < 5 * T, "the recording stays fresh");
        step_with_replays(&mut test);
    }

    test.restart_peer();
    let deadline = test.network.now + 4 * T;
    let mut round = 0;
    while test.view().term != Term(1000) {
        assert!(test.network.now < deadline, "the peer is locked out");
        step_with_replays(&mut test);
        test.receive();
        round += 1;
        test.send(Some(&heartbeat(Term(1000), round)));
    }
}

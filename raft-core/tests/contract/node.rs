//! Properties of one node.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::state::Part;

use super::arbitrary::{self, Choice, check, event, is_plain, run};
use crate::common::*;

#[test]
fn no_event_panics_or_breaks_an_invariant() {
    check_steps!(|_: &Node, _, _: &[Action], after: &Node| {
        assert_eq!(after.raft.state().check(after.raft.config()), Ok(()));
    });
}

// Without it: the properties below may hold only because the runs do nothing.
#[test]
fn the_runs_reach_every_transition() {
    let mut reached = BTreeMap::new();
    let mut rng = SplitMix64(1);
    for setup in 0..200u64 {
        let choices: Vec<Choice> = (0..150)
            .map(|_| rand_core::Rng::next_u64(&mut rng).to_le_bytes())
            .map(|bytes| (bytes[0], bytes[1], bytes[2], bytes[3]))
            .collect();
        run(setup as u8, &choices, |_, _, actions, _| {
            for reason in transitions(actions) {
                *reached.entry(format!("{reason:?}")).or_insert(0) += 1;
            }
        });
    }
    assert_eq!(reached.len(), 13, "{reached:?}");
}

/// Whether the state that a message depends on is in `disk`.
fn supports(disk: &HardState, me: NodeId, to: NodeId, message: &Message) -> bool {
    let in_term = disk.current_term == message.term();
    let voted_for = |id| disk.voted_for == Some(id);
    match message {
        Message::RequestVote(_) | Message::Heartbeat(_) | Message::TimeoutNow(_) => {
            in_term && voted_for(me)
        }
        Message::RequestVoteResponse(m) => in_term && (!m.vote_granted || voted_for(to)),
        Message::HeartbeatResponse(m) => in_term && !(m.success && disk.election_timeout.is_zero()),
        Message::RequestPreVote(m) => disk.current_term.next() == Some(m.prospective_term),
        Message::RequestPreVoteResponse(_) => in_term,
        Message::AppendEntries(_) | Message::AppendEntriesResponse(_) => false,
    }
}

// Without it: a node that crashes after a message forgets the vote or the promise in it.
#[test]
fn the_disk_supports_each_message_before_it_is_sent() {
    check_steps!(|before: &Node, _, actions: &[Action], after: &Node| {
        let me = after.raft.config().id();
        let mut disk = before.disk;
        for action in actions {
            match action {
                Action::Persist(state) => disk = *state,
                Action::Send { to, message } => {
                    let plain_response =
                        is_plain(after) && matches!(message, Message::HeartbeatResponse(_));
                    let holds = supports(&disk, me, *to, message);
                    assert!(holds || plain_response, "{disk:?}: {action:?}");
                }
                Action::Leadership(Leadership::Gained { term, .. }) => {
                    assert_eq!((disk.current_term, disk.voted_for), (*term, Some(me)));
                }
                _ => {}
            }
        }
        assert_eq!(disk, after.raft.state().hard_state());
    });
}

#[test]
fn the_term_never_falls_and_the_vote_never_changes_within_a_term() {
    check_steps!(|before: &Node, _, _: &[Action], after: &Node| {
        assert!(after.term() >= before.term());
        if after.term() == before.term() && before.vote().is_some() {
            assert_eq!(after.vote(), before.vote());
        }
    });
}

#[test]
fn the_same_events_lead_to_the_same_actions() {
    fn property(setup: u8, choices: Vec<Choice>) {
        let mut twin = arbitrary::node(setup, 7);
        run(setup, &choices, |_, event, actions, after| {
            assert_eq!(&*twin.step(event.clone()), actions);
            assert_eq!(twin.raft.state(), after.raft.state());
        });
    }
    check(500, 150, property as fn(u8, Vec<Choice>));
}

/// The action without the random parts: durations, and the first number of the pre-vote requests.
fn without_randomness(action: &Action, first_nonce: u64) -> Action {
    let mut action = *action;
    match &mut action {
        Action::Timer(TimerAction::Set { after, .. }) => *after = Duration::ZERO,
        Action::Send {
            message: Message::RequestPreVote(m),
            ..
        } => m.nonce = m.nonce.wrapping_sub(first_nonce),
        _ => {}
    }
    action
}

#[test]
fn the_random_generator_decides_only_durations_and_the_first_nonce() {
    fn property(setup: u8, choices: Vec<Choice>) {
        let mut nodes = [1, 2].map(|seed| arbitrary::node(setup, seed));
        let first = nodes.each_ref().map(Node::nonce);
        for choice in choices {
            let [one, other] = [0, 1].map(|index| {
                let node = &mut nodes[index];
                let actions = node.step(event(node, choice));
                let actions = actions.iter().map(|a| without_randomness(a, first[index]));
                let state = node.raft.state();
                (
                    actions.collect::<Vec<_>>(),
                    (state.hard_state(), state.role().clone(), state.leader()),
                    (state.round(), state.paused()),
                    node.nonce().wrapping_sub(first[index]),
                )
            });
            assert_eq!(one, other);
        }
    }
    check(500, 150, property as fn(u8, Vec<Choice>));
}

#[test]
fn each_role_sets_its_timers() {
    check_steps!(|_: &Node, event, actions: &[Action], after: &Node| {
        let unstopped = matches!(event, Event::TransferLeadership { stopped: false, .. });
        let waits = unstopped && !is_plain(after);
        let stands_back = matches!(
            event,
            Event::Receive {
                message: Message::RequestPreVote(_),
                ..
            }
        );
        let is_received = matches!(event, Event::Receive { .. });
        for timer in Timer::ALL {
            let Some(time) = set_for(actions, timer) else {
                continue;
            };
            match timer {
                Heartbeat => assert_eq!(time, HEARTBEAT),
                Repeat if waits => assert_eq!(time, T / 5),
                Repeat if stands_back => assert!(time < T),
                Repeat if is_received && after.in_part_one() => assert_eq!(time, T / 2),
                Repeat => assert_eq!(time, HEARTBEAT / 2),
                Election => assert!(time <= QUORUM_WINDOW),
            }
        }
        let armed = |timer| after.raft.armed(timer).is_some();
        let transferring =
            matches!(after.raft.state().role(), Role::Leader(l) if l.transfer.is_some());
        let asks = matches!(after.role(), Candidate | PreCandidate);
        let leads = after.role() == Leader;
        assert_eq!(armed(Heartbeat), leads && !transferring);
        let own = after.raft.config().id().0;
        let follows = after.known_leader().is_some_and(|leader| leader != own);
        let probes = after.in_part_one() && follows;
        // A follower that could not campaign anyway does not set the timer again when it has fired.
        let mut voters = after.raft.state().membership().voters();
        let may_campaign = voters.any(|voter| voter.0 == own) && after.term() != u64::MAX;
        if may_campaign || !probes {
            assert_eq!(armed(Repeat), asks || transferring || probes);
        }
        if after.in_part_one() || asks || (leads && !is_plain(after)) {
            assert!(armed(Election));
        }
    });
}

// Without it: a node without a timer never campaigns again. Only a node that cannot campaign may
// wait without a timer.
#[test]
fn the_election_timer_of_a_node_that_can_campaign_is_always_set() {
    check_steps!(|_: &Node, _, _: &[Action], after: &Node| {
        let idle = after.raft.config().witness() || after.raft.state().paused();
        let leads = after.role() == Leader;
        if !idle && after.term() != u64::MAX && !(leads && is_plain(after)) {
            assert!(after.raft.armed(Election).is_some());
        }
    });
}

#[test]
fn leadership_is_gained_and_lost_in_turn_and_in_order() {
    fn property(setup: u8, choices: Vec<Choice>) {
        let mut led: Option<Term> = None;
        let mut started = 0;
        let mut confirmed = 0;
        run(setup, &choices, |_, _, actions, after| {
            let mut sent_or_persisted = false;
            let mut gained = false;
            for action in actions {
                match *action {
                    Action::Persist(_) => {
                        assert!(!gained, "{actions:?}");
                        sent_or_persisted = true;
                    }
                    Action::Send { .. } => sent_or_persisted = true,
                    Action::Leadership(Leadership::Gained { term, .. }) => {
                        assert_eq!(led.replace(term), None);
                        gained = true;
                        started = 0;
                        confirmed = 0;
                    }
                    Action::Leadership(Leadership::RoundStarted { term, round }) => {
                        assert_eq!((led, round.0), (Some(term), started + 1));
                        started = round.0;
                    }
                    Action::Leadership(Leadership::Confirmed { term, round }) => {
                        assert!(led == Some(term) && !is_plain(after));
                        assert!(round.0 > confirmed && round.0 <= started);
                        confirmed = round.0;
                    }
                    Action::Leadership(Leadership::Lost { term, .. }) => {
                        assert!(!sent_or_persisted, "{actions:?}");
                        assert_eq!(led.take(), Some(term));
                    }
                    Action::Log(_) | Action::Timer(_) | Action::Report(_) => {}
                }
            }
            let leads =
                matches!(after.raft.state().role(), Role::Leader(l) if l.transfer.is_none());
            assert_eq!(led.is_some(), leads);
        });
    }
    check(1_000, 150, property as fn(u8, Vec<Choice>));
}

#[test]
fn a_dropped_message_changes_nothing() {
    check_steps!(|before: &Node, _, actions: &[Action], after: &Node| {
        let dropped = |report: &Report| matches!(report, Report::Dropped { .. });
        if reports(actions).iter().any(dropped) {
            assert_eq!(actions.len(), 1, "{actions:?}");
            assert_eq!(before.raft.state(), after.raft.state());
        }
    });
}

// Leases depend on this promise not to vote.
#[test]
fn a_node_in_part_one_votes_only_for_the_target_of_a_transfer() {
    check_steps!(|before: &Node, event, _: &[Action], after: &Node| {
        if !before.in_part_one() {
            return;
        }
        let refuses = match event {
            Event::Receive { message, .. } => match message {
                Message::RequestVote(m) => !m.leadership_transfer,
                Message::RequestPreVote(_) => true,
                _ => false,
            },
            _ => false,
        };
        if refuses {
            assert_eq!(before.raft.state(), after.raft.state());
        }
        let part_one = match after.raft.state().role() {
            Role::Follower(follower) => follower.part == Part::LeaderAlive,
            _ => false,
        };
        assert!(part_one || is_election_timeout(event) || is_timeout_now(event));
    });
}

/// Checks that an action gives no second vote in a term.
fn check_vote(votes: &mut BTreeMap<Term, NodeId>, me: NodeId, action: &Action) {
    let (term, voted_for) = match *action {
        Action::Send {
            to,
            message: Message::RequestVoteResponse(m),
        } if m.vote_granted => (m.term, to),
        Action::Send {
            message: Message::RequestVote(m),
            ..
        } => (m.term, me),
        Action::Leadership(Leadership::Gained { term, .. }) => (term, me),
        _ => return,
    };
    let earlier = *votes.entry(term).or_insert(voted_for);
    assert_eq!(earlier, voted_for, "two votes in term {term}");
}

// The node may crash after any action, and restarts from its disk.
#[test]
fn a_node_that_crashes_at_any_time_votes_once_a_term() {
    fn property(setup: u8, choices: Vec<(Choice, u8)>) {
        let mut node = arbitrary::node(setup, 7);
        let me = node.raft.config().id();
        let mut votes = BTreeMap::new();
        for (choice, crash) in choices {
            let disk = node.disk;
            let actions = node.step(event(&node, choice));
            let crashes = crash < 64;
            let carried_out = if crashes {
                usize::from(crash) % (actions.len() + 1)
            } else {
                actions.len()
            };
            node.disk = disk;
            for action in &actions[..carried_out] {
                check_vote(&mut votes, me, action);
                if let Action::Persist(state) = action {
                    node.disk = *state;
                }
            }
            if crashes {
                node = node.restarted();
                assert_eq!(node.raft.state().hard_state(), node.disk);
                assert!(node.in_part_one() || is_plain(&node) || node.term() == 0);
            }
        }
    }
    check(2_000, 150, property as fn(u8, Vec<(Choice, u8)>));
}

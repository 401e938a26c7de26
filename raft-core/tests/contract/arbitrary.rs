//! Arbitrary events. A run is a list of small numbers, which quickcheck shrinks well. Each number
//! is interpreted with the state of the node, so that the node accepts most messages.

use core::time::Duration;

use raft_core::message::{
    Heartbeat, HeartbeatResponse, RequestPreVote, RequestPreVoteResponse, RequestVote,
    RequestVoteResponse, TimeoutNow,
};

use crate::common::*;
pub(crate) use crate::seeded::check;
use raft_core::LogIndex;

/// One event, before it is interpreted with the state of a node.
pub(crate) type Choice = (u8, u8, u8, u8);

/// A node of a cluster of 1 to 5, under one of three configurations.
pub(crate) fn node(setup: u8, seed: u64) -> Node {
    let n = u64::from(setup % 5) + 1;
    Node::seeded(1, n, options(setup), HardState::first_boot(), seed)
}

pub(crate) fn options(setup: u8) -> Options {
    match setup / 5 % 8 {
        0 | 1 => plain(),
        2 => witness(),
        _ => Options::default(),
    }
}

/// A number near `base`, or near a bound of `u64`.
fn near(base: u64, choice: u8) -> u64 {
    match choice % 16 {
        0 => 0,
        1 => u64::MAX,
        2 => u64::MAX - 1,
        3 => base.wrapping_add(2),
        4..=6 => base.wrapping_add(1),
        7..=8 => base.wrapping_sub(1),
        _ => base,
    }
}

fn position(choice: u8) -> LogPosition {
    match choice % 8 {
        0 => log(u64::MAX, u64::MAX),
        1..=2 => log(1, u64::from(choice / 64)),
        _ => log(0, 0),
    }
}

fn lease(node: &Node, choice: u8) -> Duration {
    match choice % 8 {
        0 => Duration::from_micros(u64::MAX),
        1 => T,
        2 => Duration::ZERO,
        _ => node.raft.config().lease().unwrap_or_default(),
    }
}

/// The event for `node`.
pub(crate) fn event(node: &Node, (kind, a, b, c): Choice) -> Event {
    let voters = node.raft.state().membership().voters().count() as u64;
    match kind % 16 {
        0..=5 => timer(node, a, b),
        6 => Event::TransferLeadership {
            to: (a % 4 != 0).then_some(NodeId(u64::from(a) % (voters + 2))),
            stopped: b % 2 == 0,
        },
        7 => match a % 4 {
            0 => Event::Pause,
            1 => Event::Resume,
            _ => Event::LogTailMoved(position(b)),
        },
        _ => Event::Receive {
            from: NodeId(if a == 0 {
                u64::MAX
            } else {
                u64::from(a) % (voters + 2)
            }),
            message: message(node, kind / 16, b, c),
        },
    }
}

fn timer(node: &Node, a: u8, b: u8) -> Event {
    let armed = |timer: &Timer| node.raft.armed(*timer).is_some();
    let set: Vec<Timer> = Timer::ALL.into_iter().filter(armed).collect();
    let timer = set.get(usize::from(a) % set.len().max(1)).copied();
    let timer = timer.unwrap_or(Timer::ALL[usize::from(a) % 3]);
    let number = node.raft.armed(timer).unwrap_or(u64::from(a));
    let number = if b.is_multiple_of(16) {
        near(number, a)
    } else {
        number
    };
    Event::TimerFired { timer, number }
}

fn message(node: &Node, kind: u8, b: u8, c: u8) -> Message {
    let state = node.raft.state();
    let term = Term(near(state.current_term().0, b));
    let round = Round(near(state.round().0, c));
    let yes = !c.is_multiple_of(4);
    let last_log = position(c);
    match kind {
        0..=3 => Message::Heartbeat(Heartbeat {
            term,
            round: Round(near(state.round().0.wrapping_add(1), c)),
            lease: lease(node, b / 16),
        }),
        4..=6 => Message::HeartbeatResponse(HeartbeatResponse {
            term,
            success: !b.is_multiple_of(32),
            round,
            can_campaign: !(b / 32).is_multiple_of(4),
            commit: LogIndex(0),
        }),
        7..=8 => Message::RequestVote(RequestVote {
            term,
            last_log,
            leadership_transfer: (b / 16).is_multiple_of(3),
        }),
        9..=11 => Message::RequestVoteResponse(RequestVoteResponse {
            term,
            vote_granted: yes,
        }),
        12 => Message::RequestPreVote(RequestPreVote {
            prospective_term: term,
            last_log,
            nonce: u64::from(c),
        }),
        13..=14 => Message::RequestPreVoteResponse(RequestPreVoteResponse {
            term,
            // Relative to the number of the node, because that depends on its random generator.
            nonce: state
                .pre_vote_nonce()
                .wrapping_sub(u64::from(c.is_multiple_of(8))),
            vote_granted: yes,
            leading: (b / 16).is_multiple_of(4),
        }),
        _ => Message::TimeoutNow(TimeoutNow { term, stopped: yes }),
    }
}

/// Whether the node runs plain Raft.
pub(crate) fn is_plain(node: &Node) -> bool {
    node.raft.config().protocol() == Protocol::Plain
}

/// Steps a new node through a run, and passes each step to `look`: the node before it, the event,
/// the actions, and the node after it.
pub(crate) fn run(
    setup: u8,
    choices: &[Choice],
    mut look: impl FnMut(&Node, &Event, &[Action], &Node),
) {
    let mut node = node(setup, 7);
    for choice in choices {
        let event = event(&node, *choice);
        let before = node.clone();
        let actions = node.step(event.clone());
        look(&before, &event, &actions, &node);
    }
}

/// Checks each step of 1,000 arbitrary runs with a closure that captures nothing. See [`run`].
macro_rules! check_steps {
    ($look:expr) => {{
        fn property(setup: u8, choices: Vec<super::arbitrary::Choice>) {
            super::arbitrary::run(setup, &choices, $look);
        }
        let property = property as fn(u8, Vec<super::arbitrary::Choice>);
        super::arbitrary::check(1_000, 150, property);
    }};
}

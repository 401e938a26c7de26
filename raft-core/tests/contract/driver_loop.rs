//! `raft_core::engine::Engine` does the same as a driver loop made of `Raft`, `Deadlines` and
//! `Lease`.

use core::time::Duration;
use std::cell::Cell;

use raft_core::engine::{Engine, Next};
use raft_core::{Deadlines, Lease};

use super::arbitrary::{self, Choice, check, event};
use crate::common::{
    Action, Config, Election, Event, HardState, Leadership, LogPosition, NodeId, Options, Raft,
    SplitMix64, T, Term, heartbeat, members, set_for,
};

/// The driver loop, made of the parts.
struct Model {
    node: crate::common::Node,
    deadlines: Deadlines<Duration>,
    lease: Lease<Duration>,
}

impl Model {
    fn carry_out(&mut self, event: Event, now: Duration, done: &mut Vec<Action>) {
        for action in self.node.raft.step(event) {
            match &action {
                Action::Timer(timer) => self.deadlines.carry_out(timer, now),
                Action::Leadership(change) => self.lease.carry_out(change, || now),
                _ => {}
            }
            done.push(action);
        }
    }

    fn expire(&mut self, now: Duration, done: &mut Vec<Action>) {
        while let Some(event) = self.deadlines.expire(now) {
            self.carry_out(event, now, done);
        }
    }
}

/// Takes all actions of `node` at `now`, and returns its next deadline.
fn drain(
    node: &mut Engine<SplitMix64, Duration>,
    now: Duration,
    done: &mut Vec<Action>,
) -> Option<Duration> {
    loop {
        match node.next(|| now) {
            Next::CarryOut(action) => done.push(action),
            Next::Write(..) | Next::Sync => panic!("the node has no log"),
            Next::Wait(_) => return node.deadlines().earliest(),
        }
    }
}

fn restored(n: u64) -> Engine<SplitMix64, Duration> {
    let disk = HardState::first_boot();
    let log = LogPosition::default();
    let config = Config::new(NodeId(1), Options::default()).unwrap();
    Engine::restore(config, members(n), disk, log, SplitMix64(7)).unwrap()
}

#[test]
fn a_node_does_the_same_as_its_parts() {
    fn property(setup: u8, choices: Vec<Choice>) {
        let config = arbitrary::node(setup, 0).raft.config().clone();
        let disk = HardState::first_boot();
        let log = LogPosition::default();
        let members = arbitrary::node(setup, 0).raft.state().membership().clone();
        let (raft, actions) =
            Raft::restore(config.clone(), members.clone(), disk, log, SplitMix64(7)).unwrap();
        let mut model = Model {
            node: arbitrary::node(setup, 0),
            deadlines: Deadlines::new(),
            lease: Lease::new(config.lease()),
        };
        model.node.raft = raft;
        let mut expected = Vec::new();
        for action in actions {
            if let Action::Timer(timer) = &action {
                model.deadlines.carry_out(timer, Duration::ZERO);
            }
            expected.push(action);
        }
        let mut node = Engine::restore(config, members, disk, log, SplitMix64(7)).unwrap();
        let mut now = Duration::ZERO;
        let mut done = Vec::new();
        for choice in choices {
            let until = drain(&mut node, now, &mut done);
            model.expire(now, &mut expected);
            assert_eq!(until, model.deadlines.earliest());
            assert_eq!(node.lease(), &model.lease);
            assert_eq!(node.raft().state(), model.node.raft.state());
            // In every third step no event arrives until a timer is due, or a little longer.
            if choice.0 % 3 == 0 {
                now = until.unwrap_or(now).max(now) + T / 100 * u32::from(choice.1 % 4);
            } else {
                let event = event(&model.node, choice);
                node.step(event.clone());
                model.carry_out(event, now, &mut expected);
            }
        }
        drain(&mut node, now, &mut done);
        model.expire(now, &mut expected);
        assert_eq!(done, expected);
    }
    check(1_000, 100, property as fn(u8, Vec<Choice>));
}

// Many runtimes count timeouts in milliseconds, and treat zero as "no timeout".
#[test]
fn a_wait_that_is_rounded_down_to_milliseconds_still_reaches_the_deadline() {
    let mut node = restored(3);
    let due = drain(&mut node, Duration::ZERO, &mut Vec::new()).unwrap();
    for early in [1, 999_999, 1_000_000, 1_000_001].map(Duration::from_nanos) {
        let Next::Wait(time) = node.next(|| due - early) else {
            panic!("no timer is due");
        };
        assert!(time <= early + Duration::from_millis(1));
        let rounded = Duration::from_millis(time.as_millis() as u64);
        assert!(rounded >= early && !rounded.is_zero());
    }
}

#[test]
fn due_timers_fire_before_the_next_event() {
    let mut node = restored(3);
    let until = drain(&mut node, Duration::ZERO, &mut Vec::new()).unwrap();
    node.step(Event::Resume);
    let mut done = Vec::new();
    drain(&mut node, until, &mut done);
    assert!(set_for(&done, Election).is_some(), "{done:?}");
}

#[test]
fn several_events_are_handled_in_order() {
    let mut node = restored(1);
    let until = drain(&mut node, Duration::ZERO, &mut Vec::new()).unwrap();
    let last = drain(&mut node, until, &mut Vec::new()).unwrap();
    let mut done = Vec::new();
    drain(&mut node, last, &mut done);
    assert_eq!(node.raft().state().current_term(), Term(1));
    let transfer = |to| Event::TransferLeadership {
        to: Some(NodeId(to)),
        stopped: true,
    };
    node.step(transfer(8));
    node.step(transfer(9));
    let mut reports = Vec::new();
    drain(&mut node, last, &mut reports);
    let raft = |event| {
        let mut raft = node.raft().clone();
        raft.step(event).to_vec()
    };
    assert_eq!(reports, [raft(transfer(8)), raft(transfer(9))].concat());
}

#[test]
fn the_lease_is_valid_only_after_its_action_was_carried_out() {
    let mut node = restored(1);
    let now = Cell::new(Duration::ZERO);
    loop {
        let ahead = node.raft().state().current_term() == Term(1);
        match node.next(|| now.get()) {
            Next::CarryOut(Action::Leadership(Leadership::Confirmed { term, .. })) => {
                assert_eq!(node.lease().valid_at(now.get()), Some(term));
                return;
            }
            Next::CarryOut(_) => assert_eq!(node.lease().valid_at(now.get()), None),
            Next::Write(..) | Next::Sync => panic!("the node has no log"),
            Next::Wait(time) => {
                assert!(!ahead, "the node waits without taking its lease");
                now.set(now.get() + time);
            }
        }
    }
}

#[test]
fn actions_stay_in_order_while_more_events_arrive() {
    let mut node = restored(3);
    let mut raft = node.raft().clone();
    let mut expected = node.pending().to_vec();
    let mut done = Vec::new();
    for round in 1..=200 {
        let from = NodeId(2);
        let message = heartbeat(1, round);
        let event = Event::Receive { from, message };
        let actions = raft.step(event.clone());
        assert_eq!(node.step(event), &*actions);
        expected.extend(actions);
        if let Some(Next::CarryOut(action)) = node.next_action(|| Duration::ZERO) {
            done.push(action);
        }
        assert_eq!(node.pending(), &expected[done.len()..]);
    }
    drain(&mut node, Duration::ZERO, &mut done);
    assert_eq!(done, expected);
}

#[test]
fn a_node_without_a_timer_waits_for_an_hour() {
    let mut node = restored(3);
    node.step(Event::Pause);
    let mut now = Duration::ZERO;
    while let Some(due) = drain(&mut node, now, &mut Vec::new()) {
        now = due;
    }
    assert_eq!(node.next(|| now), Next::Wait(Duration::from_hours(1)));
}

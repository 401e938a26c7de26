//! A voter that acknowledges a leader promises not to vote for T. The promise must outlast the
//! leader's lease, even if the nodes have different election timeouts, or a node restarts with a
//! different one.

use core::time::Duration;

use crate::common::*;

const LONG: Duration = Duration::from_secs(10);

/// The default options but for T.
fn with_timeout(election_timeout: Duration) -> Options {
    Options {
        election_timeout,
        ..Options::default()
    }
}

/// The hard state of a node that promised `LONG`.
fn long_promise(voted_for: Option<u64>) -> HardState {
    HardState {
        election_timeout: LONG,
        ..disk(3, voted_for)
    }
}

// Without it: a follower with T = 300 ms acknowledges a leader with leases of 400 ms, and votes for
// another node 100 ms before the lease ends.
#[test]
fn a_follower_whose_timeout_does_not_exceed_the_lease_does_not_respond() {
    // 99/101 of 500 ms is 490.099 ms: the margin for clocks that drift by 1 % each.
    let fits = Duration::from_micros(490_099);
    let too_long = Duration::from_micros(490_100);
    let mut follower = Node::new(1, 3);
    let actions = follower.receive(2, heartbeat_with_lease(1, 1, fits));
    assert_eq!(heartbeat_response(&actions), (1, true));

    let leader = NodeId(2);
    for (round, lease) in [(2, too_long), (3, T), (4, Duration::MAX)] {
        let actions = follower.receive(2, heartbeat_with_lease(1, round, lease));
        assert_eq!(sends(&actions), []);
        assert_eq!(reports(&actions), [Report::LeaseTooLong { leader }]);
        assert_eq!(set_for(&actions, Election), Some(T));
        assert_eq!(
            (follower.known_leader(), follower.in_part_one()),
            (Some(2), true)
        );
    }
    let mut follower = Node::with(1, 3, with_timeout(Duration::from_millis(300)));
    assert_eq!(sends(&follower.receive(2, heartbeat(1, 1))), []);
    // A longer stored timeout does not help: the node lowers it when a part one ends.
    let mut follower = Node::restored(1, 3, Options::default(), long_promise(None));
    assert_eq!(
        sends(&follower.receive(2, heartbeat_with_lease(3, 1, 2 * T))),
        []
    );
}

// Without it: a voter promises 10 s, restarts with T = 500 ms, and votes while a lease of 8 s is
// valid.
#[test]
fn after_a_restart_with_a_shorter_timeout_part_one_lasts_for_the_stored_timeout() {
    let mut node = Node::restored(1, 3, Options::default(), long_promise(None));
    assert_eq!(set_for(&node.booted, Election), Some(LONG));
    assert_eq!(persisted(&node.booted), None);

    // Neither a heartbeat nor a higher term nor a restart shortens the promise.
    let actions = node.receive(2, heartbeat(3, 1));
    assert_eq!(
        (set_for(&actions, Election), persisted(&actions)),
        (Some(LONG), None)
    );
    let actions = node.receive(2, heartbeat(7, 1));
    assert_eq!(persisted(&actions).unwrap().election_timeout, LONG);
    let mut node = node.restarted();
    assert_eq!(set_for(&node.booted, Election), Some(LONG));

    // The end of part one does, on disk first.
    let actions = node.fire(Election);
    assert_eq!(persisted(&actions), Some(disk(7, None)));
    assert_order(&actions, &["persist", "set"]);
    assert_eq!(
        set_for(&node.receive(2, request_vote(8)), Election),
        Some(T)
    );
    assert_eq!(set_for(&node.restarted().booted, Election), Some(T));
}

// Without it: a node promises the longer T, crashes, restarts with the shorter T, and has forgotten
// its promise.
#[test]
fn a_longer_timeout_is_persisted_before_anything_else() {
    let node = Node::restored(1, 3, with_timeout(LONG), disk(3, Some(2)));
    assert_eq!(node.booted[0], Action::Persist(long_promise(Some(2))));
    assert_eq!(set_for(&node.booted, Election), Some(LONG));
}

#[test]
fn an_unchanged_timeout_is_not_persisted_again() {
    let mut node = Node::at_term(1, 3, 4);
    assert_eq!(persisted(&node.booted), None);
    assert_eq!(persisted(&node.fire(Election)), None);
}

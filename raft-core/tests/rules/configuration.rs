//! The bounds of options, memberships and hard states, and the errors that name them.

use core::time::Duration;

use raft_core::config::{ConfigError, Turn};
use raft_core::state::RestoreError;

use crate::common::*;

fn config(options: Options) -> Result<Config, ConfigError> {
    Config::new(NodeId(1), options)
}

fn restore(options: Options, members: Membership, disk: HardState) -> RestoreError {
    let config = config(options).unwrap();
    let log = LogPosition::default();
    let restored = Raft::restore(config, members, disk, log, SplitMix64(1));
    restored.map(|_| ()).unwrap_err()
}

#[test]
fn an_impossible_hard_state_is_refused() {
    let voted_for = NodeId(7);
    let error = restore(Options::default(), members(1), disk(0, Some(7)));
    assert_eq!(error, RestoreError::VoteInTermZero { voted_for });
    assert!(error.to_string().contains("voted_for") && error.to_string().contains('7'));

    let with_timeout = |election_timeout| HardState {
        election_timeout,
        ..disk(1, None)
    };
    let value = Config::MAX_ELECTION_TIMEOUT + Duration::from_nanos(1);
    let error = restore(Options::default(), members(1), with_timeout(value));
    assert_eq!(error, RestoreError::ElectionTimeout { value });
    assert!(error.to_string().contains("election_timeout"));
    let longest = with_timeout(Config::MAX_ELECTION_TIMEOUT);
    let node = Node::restored(1, 3, Options::default(), longest);
    assert_eq!(node.raft.state().hard_state(), longest);

    // Without it: a node that promised a leader not to vote restarts with plain Raft and votes at
    // once.
    let error = restore(plain(), members(1), disk(1, None));
    assert_eq!(error, RestoreError::PromiseInPlainRaft { value: T });
    assert!(error.to_string().contains("500ms"), "{error}");
}

#[test]
fn a_node_must_be_one_of_the_voters() {
    for voters in [&[][..], &[NodeId(2), NodeId(3)]] {
        let members = Membership::new(voters).unwrap();
        let error = restore(Options::default(), members, HardState::first_boot());
        assert_eq!(error, RestoreError::NotAVoter { id: NodeId(1) });
        assert!(error.to_string().starts_with("voters: "));
    }
}

#[test]
fn voters_are_distinct_and_at_most_64() {
    let membership = |voters: &[u64]| {
        let voters: Vec<NodeId> = voters.iter().copied().map(NodeId).collect();
        Membership::new(&voters)
    };
    let many = |count: u64| (1..=count).collect::<Vec<_>>();
    let cases: [(&[u64], ConfigError); 3] = [
        (&many(65), ConfigError::TooManyVoters { count: 65 }),
        (&[3, 1, 3], ConfigError::RepeatedVoter { id: NodeId(3) }),
        (&[1, 1], ConfigError::RepeatedVoter { id: NodeId(1) }),
    ];
    for (voters, error) in cases {
        assert_eq!(membership(voters), Err(error));
        assert!(error.to_string().starts_with("voters: "));
    }
    assert_eq!(membership(&many(64)).unwrap().majority(), 33);
    let members = membership(&[9, 1, 4]).unwrap();
    assert!(members.voters().eq([1, 4, 9].map(NodeId)));
    assert_eq!(members.slot_of(NodeId(9)), Some(2));
    let peers: Vec<_> = members.peers_of(NodeId(1)).collect();
    assert_eq!(peers, [4, 9].map(NodeId));
}

#[test]
fn durations_have_bounds_and_the_errors_name_them() {
    let ms = Duration::from_millis;
    let us = Duration::from_micros;
    let tick = Duration::from_nanos(1);
    let of = |heartbeat_interval, election_timeout, lease| Options {
        heartbeat_interval,
        election_timeout,
        lease,
        ..Options::default()
    };
    let most = Config::MAX_ELECTION_TIMEOUT;
    let least = Config::MIN_HEARTBEAT;
    assert_eq!(most, Duration::from_hours(24));
    // 99/101 of 505 ms is exactly 495 ms.
    for accepted in [
        of(ms(100), ms(300), None),
        of(least, 3 * least, None),
        of(most / 3, most, None),
        of(ms(50), ms(505), Some(ms(495))),
        of(ms(50), ms(505), Some(us(1))),
    ] {
        assert!(config(accepted).is_ok(), "{accepted:?}");
    }
    for (refused, field, bound) in [
        (
            of(ms(102), ms(303), None),
            "heartbeat_interval",
            "between 100µs and 101ms",
        ),
        (of(ms(100) + tick, ms(300), None), "heartbeat_interval", ""),
        (of(least - tick, ms(300), None), "heartbeat_interval", ""),
        (of(ms(0), ms(0), None), "heartbeat_interval", ""),
        (of(ms(50), most + tick, None), "election_timeout", ""),
        (of(ms(50), Duration::MAX, None), "election_timeout", ""),
        (of(ms(50), ms(303), Some(ms(298))), "lease", "at most 297ms"),
        (of(ms(50), ms(505), Some(us(495_001))), "lease", ""),
        (of(ms(50), ms(505), Some(Duration::MAX)), "lease", ""),
        (of(ms(50), ms(505), Some(us(1) / 2)), "lease", ""),
    ] {
        let error = config(refused).unwrap_err().to_string();
        assert!(error.starts_with(field) && error.contains(bound), "{error}");
    }
    let options = Options {
        lease: Some(ms(1)),
        ..plain()
    };
    let error = config(options).unwrap_err();
    assert_eq!(error, ConfigError::LeaseInPlainRaft { value: ms(1) });
    assert!(error.to_string().contains("plain Raft"));
}

#[test]
fn the_default_durations_are_50_ms_500_ms_and_400_ms() {
    let config = config(Options::default()).unwrap();
    assert_eq!(config.heartbeat_interval(), HEARTBEAT);
    assert_eq!(config.election_timeout(), T);
    assert_eq!(config.lease(), Some(Duration::from_millis(400)));
    assert_eq!(config.protocol(), Protocol::Standard);
    assert!(!config.witness());
}

#[test]
fn a_turn_is_one_of_at_most_64() {
    let with = |turn| Options {
        turn,
        ..Options::default()
    };
    for (index, of) in [(0, 1), (0, 64), (63, 64)] {
        let turn = Turn { index, of };
        assert_eq!(config(with(turn)).unwrap().turn(), turn);
    }
    for (index, of) in [(0, 0), (1, 1), (64, 64), (0, 65), (200, 255)] {
        let value = Turn { index, of };
        let error = config(with(value)).unwrap_err();
        assert_eq!(error, ConfigError::Turn { value });
        assert!(error.to_string().starts_with("turn: "), "{error}");
    }
}

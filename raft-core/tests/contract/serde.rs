//! Serialisation (feature `serde`).

use core::fmt::Debug;
use core::time::Duration;

use raft_core::config::Protocol;
use raft_core::state::State;
use raft_core::{Action, HardState, NodeId, Options, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::arbitrary::{self, Choice, check, event};

fn round_trip<V>(value: &V)
where
    V: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let text = serde_json::to_string(value).unwrap();
    let read: V = serde_json::from_str(&text).unwrap();
    assert_eq!(&read, value, "{text}");
}

#[test]
fn events_actions_and_states_survive_a_round_trip() {
    fn property(setup: u8, choices: Vec<Choice>) {
        let mut node = arbitrary::node(setup, 7);
        for choice in choices {
            let event = event(&node, choice);
            round_trip(&event);
            for action in node.step(event) {
                round_trip::<Action>(&action);
            }
            round_trip::<State>(node.raft.state());
            round_trip::<HardState>(&node.disk);
        }
    }
    check(200, 80, property as fn(u8, Vec<Choice>));
}

#[test]
fn options_survive_a_round_trip() {
    round_trip(&Options::default());
    round_trip(&Options {
        lease: Some(Duration::from_millis(3)),
        protocol: Protocol::Plain,
        witness: true,
        ..Options::default()
    });
}

#[test]
fn ids_and_terms_are_written_as_numbers() {
    assert_eq!(serde_json::to_string(&NodeId(7)).unwrap(), "7");
    assert_eq!(
        serde_json::to_string(&Term::MAX).unwrap(),
        u64::MAX.to_string()
    );
}

// Disks of users may hold this text. A later version must still read it:
// raft-driver-mio/docs/reference/compatibility.md.
#[test]
fn the_text_of_the_hard_state_is_stable() {
    let state = HardState {
        current_term: Term(4),
        voted_for: Some(NodeId(2)),
        election_timeout: Duration::from_millis(1_500),
    };
    let text =
        r#"{"current_term":4,"voted_for":2,"election_timeout":{"secs":1,"nanos":500000000}}"#;
    assert_eq!(serde_json::to_string(&state).unwrap(), text);
    assert_eq!(serde_json::from_str::<HardState>(text).unwrap(), state);
}

#[test]
fn members_that_no_cluster_can_have_are_refused() {
    let members = |ids: Vec<u64>, voters: u64, learners: u64| {
        let text = format!(
            r#"{{"members":{ids:?},"voters":{voters},"learners":{learners},"entry":{{"term":0,"index":0}}}}"#
        );
        serde_json::from_str::<raft_core::Membership>(&text).map_err(|error| error.to_string())
    };
    assert!(members(vec![1, 2, 3], 0b101, 0b010).is_ok());
    let refused = [
        (members((0..65).collect(), 1, 0), "more than 64"),
        (members(vec![2, 2], 0b11, 0), "repeated"),
        (members(vec![1, 2], 0b100, 0), "does not fit"),
        (members(vec![1, 2], 0b11, 0b10), "does not fit"),
    ];
    for (members, expected) in refused {
        let error = members.expect_err("an error");
        assert!(error.contains(expected), "{error}");
    }
}

//! The key/value store and its service in random clusters.
#![cfg(feature = "kv")]

use raft_driver_sim::cluster::swarm::StoreSwarm;
use raft_driver_sim::{Random, check_upgrade};
use raft_kv::{Command, Connection, Next, Now, Reply, Store};
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

#[test]
fn replies_are_linearizable_and_keys_expire_in_time() {
    let mut has_shortage = false;
    for seed in (2..=7).chain([15]) {
        let (totals, result) = StoreSwarm::new(seed).run(None);
        assert_eq!(result, Ok(()));
        assert!(totals.commands > 1 && totals.reads > 20, "{totals:?}");
        has_shortage |= totals.faults.contains_key("Shortage");
    }
    assert!(has_shortage);
}

/// In these runs, a member stops within the first second, and its service cannot close all
/// connections at once.
#[test]
fn time_passes_while_a_stopped_member_waits_for_its_clients() {
    for seed in [209_131_950_319_670, 209_131_950_320_513] {
        assert_eq!(StoreSwarm::new(seed).run(None).1, Ok(()));
    }
}

/// The store with the rules of version 1, as 0.1.0 has released them.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
struct FirstStore(Store);

impl StateMachine for FirstStore {
    type Command = Command;
    type Answer = Vec<Reply>;

    fn apply(&mut self, command: Command, at: &At) -> Vec<Reply> {
        self.0.apply(command, &At { version: 1, ..*at })
    }
}

#[test]
fn the_store_can_be_upgraded_from_version_1_and_go_back() {
    let command = |random: &mut Random| {
        let key = random.below(4);
        let value = random.below(100);
        let line = match random.below(5) {
            0 => format!("SET {key} {value} PX 5000\n"),
            1 => format!("MSET {key} {value} 0 text\n"),
            2 => format!("MULTI\nINCR {key}\nAPPEND {key} 0\nEXEC\n"),
            3 => format!("RAFT ONCE {value} INCR {key}\n"),
            _ => format!("DEL {key}\n"),
        };
        let mut connection = Connection::sharing(1, Default::default(), Default::default());
        connection.receive(line.as_bytes());
        match connection.next(&Now::default()) {
            Next::Propose(command) => command,
            _ => panic!("{line} writes nothing"),
        }
    };
    check_upgrade(
        FirstStore::default(),
        command,
        Store::default(),
        command,
        0..2,
    )
    .unwrap();
}

//! Runs the code of the recipe for a large state.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_driver_mio::raft_replica::Storage;
use raft_driver_mio::{At, StateMachine};
use serde::{Deserialize, Serialize};

include!("profiles.rs");

#[test]
fn the_document_shows_the_tested_code() {
    assert!(
        include_str!("../../../docs/reference/recipes.md").contains(include_str!("profiles.rs"))
    );
}

#[test]
fn a_persistent_map_shares_its_clones_and_has_the_snapshots_of_a_btree_map() {
    #[derive(Clone, Serialize, Deserialize)]
    struct Former(BTreeMap<u64, String>);

    impl StateMachine for Former {
        type Command = ();
        type Answer = ();

        fn apply(&mut self, (): (), _: &At) {}
    }

    let former = Former((0..1_000).map(|user| (user, user.to_string())).collect());
    let mut profiles = Profiles::default();
    let mut image = Vec::new();
    let mut again = Vec::new();
    former.image().unwrap()(&mut image).unwrap();
    profiles.restore(&mut &image[..]).unwrap();
    assert_eq!(
        profiles.fingerprint().unwrap(),
        former.fingerprint().unwrap()
    );
    assert!(profiles.0.ptr_eq(&profiles.clone().0));

    let write = profiles.image().unwrap();
    let at = At {
        index: raft_driver_mio::LogIndex(1),
        term: Default::default(),
        time: Duration::ZERO,
        seed: 0,
        version: 1,
    };
    assert_eq!(
        profiles.apply((7, "new".to_owned()), &at).as_deref(),
        Some("7")
    );
    write(&mut again).unwrap();
    assert_eq!(again, image);
}

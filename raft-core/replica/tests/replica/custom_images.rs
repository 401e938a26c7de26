//! The fingerprint of an initial state covers only what `Images::pin` says that members share.

use raft_replica::custom_encoding::Images;
use raft_replica::{At, StateMachine, Storage};
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Host {
    shared: u64,
    local: u64,
}

impl StateMachine for Host {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &At) {}

    fn images() -> Option<Images<Self>> {
        Some(Images {
            take: |_| unreachable!("a fingerprint needs no image"),
            pin: |host, hashing| {
                let shared = host.shared;
                Box::new(move || hashing.fingerprint(&shared))
            },
            read: |_| unreachable!("nothing is restored"),
            check: |_| Ok(()),
            empty: Host::default,
        })
    }
}

#[test]
fn the_initial_fingerprint_ignores_what_a_pin_leaves_out() {
    let fingerprint = |shared, local| Host { shared, local }.fingerprint().unwrap();
    assert_eq!(fingerprint(1, 1), fingerprint(1, 2));
    assert_ne!(fingerprint(1, 1), fingerprint(2, 1));
}

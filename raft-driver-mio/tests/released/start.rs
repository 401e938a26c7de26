//! The four fields that selected the kind of start before 0.1.3.
#![expect(deprecated, reason = "these fields are under test")]

use raft_driver_mio::{Settings, Start, StartError, StoreError, replicate, start};

use crate::common::cluster::{Cluster, when_free};
use crate::node::replicated::Visits;

type Change = fn(&mut Settings);

/// The settings of the first node of `cluster`, for a restart, as `change` leaves them.
fn settings(cluster: &Cluster, change: Change) -> Settings {
    let mut settings = cluster.members[0].settings(false);
    change(&mut settings);
    settings
}

fn one_node() -> Cluster {
    Cluster::bind(1, "127.0.0.1").expect("the loopback")
}

#[test]
fn each_field_selects_its_start_with_the_released_precedence() {
    // A node that bootstraps knows itself as a voter at once. One that joins knows no voters.
    let cases: [(Change, usize); 3] = [
        (|it| it.first_start = true, 1),
        (|it| (it.first_start, it.replace_voters) = (true, true), 1),
        (|it| (it.join, it.first_start) = (true, true), 0),
    ];
    for (change, voters) in cases {
        let cluster = one_node();
        let node = replicate(settings(&cluster, change), Visits::default()).expect("a node");
        assert_eq!(node.status().expect("it runs").voters, voters);
    }

    let cluster = one_node();
    let auto = || settings(&cluster, |it| it.auto = true);
    let node = replicate(auto(), Visits::default()).expect("a node");
    assert_eq!(node.propose("home".to_owned()), Ok(1));
    node.abort();
    node.join().expect("no error");
    let node = when_free(|| replicate(auto(), Visits::default()));
    assert_eq!(node.propose("home".to_owned()), Ok(2));
}

#[test]
fn replace_voters_still_replaces_them() {
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    let node = cluster.members[0].start(true);
    node.abort();
    node.join().expect("no error");
    let alone = |it: &mut Settings| (it.peers, it.alone, it.replace_voters) = (vec![], true, true);
    let node = when_free(|| start(settings(&cluster, alone)));
    assert_eq!(node.status().expect("it runs").voters, 1);
}

#[test]
fn with_start_replaces_the_choice_of_the_fields() {
    let cluster = one_node();
    let all = |it: &mut Settings| (it.auto, it.first_start, it.join) = (true, true, true);
    let restart = settings(&cluster, all).with_start(Start::Restart);
    let error = replicate(restart, Visits::default()).expect_err("there is no state");
    assert!(
        matches!(error, StartError::Store(StoreError::Absent(_))),
        "{error}"
    );
}

//! Deprecated names in the core and in this driver.
#![expect(deprecated, reason = "these names are under test")]

use std::time::Duration;

use raft_driver_mio::control::{CHANGE_SCHEMA, Change, Lost, client};
use raft_driver_mio::raft_core::{Actions, Config, IntoIter, NodeId, Options, RoleKind, VoterSet};
use raft_driver_mio::{PeerReport, Reported, TimingDigest, View, start};

use crate::common::cluster::Cluster;
use crate::common::{PATIENCE, wait_until};

#[test]
fn the_core_has_its_former_names() {
    assert_eq!(Config::MAX_VOTERS, 64);
    assert!(!VoterSet::default().contains(0));
    let actions: IntoIter = Actions::default().into_iter();
    assert_eq!(actions.len(), 0);
}

#[test]
fn a_node_is_watched_by_the_former_names() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let mut settings = cluster.members[0].settings(true);
    settings.control_socket = true;
    settings.options.election_timeout = Duration::from_millis(150);
    let state_dir = settings.state_dir.clone();
    let node = start(settings).expect("a node");
    let leads = |view: &View| view.role == RoleKind::Leader;
    assert!(node.subscribe().wait_for(PATIENCE, leads).is_some());
    wait_until("the view shows it", || leads(&node.view()));
    node.pause().expect("it runs");
    assert!(node.status().expect("it runs").paused);
    node.resume().expect("it runs");
    assert!(!node.status().expect("it runs").paused);
    let mut watch = client::watch_within(&state_dir, PATIENCE).expect("a socket");
    let change: Change = watch.next(None).expect("a line").expect("a change");
    assert_eq!((change.schema, change.node_id), (CHANGE_SCHEMA, NodeId(1)));
    let _: &Option<Lost> = &change.lost;
    let _: (&Reported, &PeerReport) = (&change, &change);
}

#[test]
fn a_digest_in_two_steps_equals_todays() {
    let config = Config::new(NodeId(1), Options::default()).expect("the defaults");
    for wait in [0, 1, 2_500].map(Duration::from_millis) {
        assert_eq!(
            TimingDigest::of(&config).and(wait),
            TimingDigest::new(&config, wait)
        );
    }
}

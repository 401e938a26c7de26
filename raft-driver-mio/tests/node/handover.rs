//! Leadership transfer through a `Handle`, and the validation of its settings. The protocol is
//! tested in simulated time, in `raft-driver-sim/tests/members/transfers.rs`.

use std::assert_matches;
use std::time::Duration;

use crate::common::cluster::{Cluster, leader, led, others, status};
use crate::common::{PATIENCE, wait_until};
use raft_driver_mio::driver::Instant;
use raft_driver_mio::error::{SettingsError, StartError, TransferError};
use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::raft_core::report::TransferRefusal;
use raft_driver_mio::{Handle, Work, start};

/// Starts nodes whose applications may take this long to stop their work.
fn start_with_stop_timeout(cluster: &Cluster, stop_timeout: Duration) -> Vec<Handle> {
    let settings = cluster.members.iter().map(|member| {
        let mut settings = member.settings(true);
        settings.stop_timeout = Some(stop_timeout);
        settings
    });
    settings
        .map(|settings| start(settings).expect("a node"))
        .collect()
}

fn three() -> Cluster {
    Cluster::bind(3, "127.0.0.1").expect("the loopback")
}

#[test]
fn a_transfer_waits_for_the_application_and_then_the_successor_starts_at_once() {
    let cluster = three();
    let nodes = start_with_stop_timeout(&cluster, PATIENCE * 10);
    let (first, term) = leader(&nodes);
    let target = others(&nodes, &first).remove(0);
    let mut states = first.subscribe();
    wait_until("the target has responded", || {
        first.transfer(Some(target.id())) == Ok(target.id())
    });
    let asked = states.wait_for(PATIENCE, |status| status.handing_over);
    assert_eq!(asked.expect("an announcement").term, term);
    assert!(status(&first).handing_over);
    // The node keeps extending its lease for as long as the application needs.
    let lease = first.wait_lease(None, PATIENCE);
    let later = first.wait_lease(lease, PATIENCE);
    assert!(later > lease, "{later:?} is not after {lease:?}");
    assert_eq!(led(&first), Some(term));
    let again = TransferError::Refused(TransferRefusal::AlreadyStarted);
    assert_eq!(first.transfer(None), Err(again));

    assert_eq!(first.hand_over(None, Work::Ended), Ok(target.id()));
    assert_eq!(first.lease(), None);
    assert_eq!(first.wait_lease(None, Duration::ZERO), None);
    assert!(!first.latest().handing_over);
    let (second, next) = leader(&nodes);
    assert_eq!((second.id(), Some(next)), (target.id(), term.next()));
    let leadership = second.leadership().expect("a leadership");
    assert!(leadership.predecessor_stopped);
    assert!(leadership.may_start <= Instant::now());

    first.set_fit(false).expect("a running node");
    assert!(!status(&first).fit);
}

#[test]
fn nodes_with_different_kill_delays_drop_each_others_datagrams() {
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    let nodes: Vec<Handle> = [Duration::ZERO, PATIENCE]
        .into_iter()
        .zip(&cluster.members)
        .map(|(kill_delay, member)| {
            let mut settings = member.settings(true);
            settings.kill_delay = kill_delay;
            start(settings).expect("a node")
        })
        .collect();
    wait_until("both drop datagrams", || {
        let dropped = |node| status(node).dropped.contains_key("other_timing");
        nodes.iter().all(dropped)
    });
    let mut settings = cluster.members[0].settings(true);
    settings.kill_delay = Duration::MAX;
    let error = start(settings).expect_err("too long");
    assert_matches!(
        error,
        StartError::Settings(SettingsError::KillDelay(_)),
        "{error}"
    );
}

#[test]
fn a_preferred_node_must_be_a_voter() {
    let cluster = three();
    for prefer in [vec![NodeId(9)], vec![NodeId(1), NodeId(1)]] {
        let mut settings = cluster.members[0].settings(true);
        settings.prefer = prefer;
        let error = start(settings).expect_err("nobody");
        assert_matches!(
            error,
            StartError::Settings(SettingsError::Preference(_)),
            "{error}"
        );
    }
    let mut settings = cluster.members[0].settings(true);
    settings.take_back = true;
    let error = start(settings).expect_err("nobody is preferred");
    assert_matches!(
        error,
        StartError::Settings(SettingsError::TakeBackWithoutPreference),
        "{error}"
    );
}

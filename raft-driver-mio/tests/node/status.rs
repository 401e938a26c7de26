//! The status of a node.

use std::time::Duration;

use raft_driver_mio::raft_core::state::RoleKind;
use raft_driver_mio::raft_core::{NodeId, Options};
use raft_driver_mio::{Settings, Start, start};

use crate::common::PATIENCE;

#[test]
fn a_status_never_shows_a_leadership_of_another_term() {
    for _ in 0..10 {
        let dir = tempfile::tempdir().expect("a directory");
        let listen: std::net::SocketAddr = ([127, 0, 0, 1], 0).into();
        let mut settings =
            Settings::new("told", NodeId(1), listen, dir.path().join("1")).with_start(Start::Found);
        settings.alone = true;
        settings.options = Options {
            election_timeout: Duration::from_millis(30),
            heartbeat_interval: Duration::from_millis(10),
            ..Options::default()
        };
        let node = start(settings).expect("a node");
        let began = std::time::Instant::now();
        let status = loop {
            let status = node.latest();
            if status.leadership.is_some() {
                break status;
            }
            assert!(began.elapsed() < PATIENCE, "it never leads");
        };
        let leadership = status.leadership.expect("a leadership");
        assert_eq!(
            (status.term, status.role, status.leader),
            (leadership.term, RoleKind::Leader, Some(NodeId(1)))
        );
    }
}

#[cfg(feature = "replication")]
#[test]
fn the_latest_status_follows_the_log_and_readiness_wakes_subscribers() {
    use raft_driver_mio::Status;

    let (_cluster, members) = super::replicated::three();
    for member in &members {
        let ready = member.subscribe().wait_for(PATIENCE, Status::is_ready);
        assert!(ready.is_some());
    }
    members[0].propose("home".to_owned()).expect("a result");
    let applied = members[0].applied();
    let shows_it = |status: Status| status.log.is_some_and(|log| log.applied >= applied);
    crate::common::wait_until("the latest status shows the command", || {
        members.iter().all(|member| shows_it(member.latest()))
    });
    members[0].abort();
    members[0].join().expect("it stops");
    assert!(!members[0].latest().is_ready());
}

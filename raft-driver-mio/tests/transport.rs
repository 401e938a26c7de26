//! [`Transport`] wraps the transport of `raft-net`, which has the tests of the protocol. These tests cover the wrapper.

use std::time::Duration;

use raft_driver_mio::raft_core::{Config, LogIndex, Membership, NodeId, Options, RoleKind, Term};
use raft_driver_mio::{DropReason, Identity, LogStatus, Opened, Status, TimingDigest, Transport};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);

fn transport(id: NodeId) -> Transport {
    let config = Config::new(id, Options::default()).unwrap();
    let identity = Identity::new("test", id, Membership::new(&[A, B]).unwrap());
    let timing = TimingDigest::new(&config, Duration::ZERO);
    let random = |buffer: &mut [u8]| getrandom::fill(buffer).unwrap();
    Transport::new(&identity, timing, None, random)
}

/// A status in which every field of a report differs from its default.
fn status() -> Status {
    let mut status = Status::default();
    status.role = RoleKind::Leader;
    status.term = Term(u64::MAX);
    status.leader = Some(NodeId(u64::MAX));
    status.active = true;
    status.lease_remaining_seconds = f64::MAX;
    status.paused = true;
    status.fit = false;
    status.witness = true;
    status.uptime_seconds = f64::MAX;
    status.voters_reachable = 64;
    status.version = "10.100.10000-rc.1000".to_owned();
    let mut log = LogStatus::default();
    log.commit = LogIndex(u64::MAX);
    status.log = Some(log);
    status
}

#[test]
fn a_status_request_is_served_only_while_it_is_fresh_and_from_a_peer() {
    let (mut a, mut b) = (transport(A), transport(B));
    let Opened::Stale { answer, .. } = b.open(a.seal(B, None)) else {
        panic!("the first datagram cannot be fresh");
    };
    assert_eq!(a.open(answer), Opened::Empty { from: B });

    let request = a.seal_question(B).to_vec();
    assert_eq!(b.open(&request), Opened::Question { from: A });
    let response = b.seal_report(A, &status());
    let status = Box::new(status());
    assert_eq!(a.open(response), Opened::Report { from: B, status });

    b.renew_challenge();
    b.renew_challenge();
    assert!(matches!(b.open(&request), Opened::Stale { from: A, .. }));
    b.set_peers(&[]);
    assert_eq!(b.open(&request), Opened::Dropped(DropReason::UnknownPeer));
}

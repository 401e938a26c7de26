//! The status reports that nodes request from each other for `raft status --all`.

use std::assert_matches;

use raft_core::state::RoleKind;
use raft_core::{LogIndex, NodeId, Term};
use raft_net::{DropReason, Opened, PeerReport};

use super::nodes::{A, B, encrypted, pair};

fn longest_report() -> PeerReport {
    PeerReport {
        role: RoleKind::Leader,
        term: Term(u64::MAX),
        leader: Some(NodeId(u64::MAX)),
        active: true,
        lease_remaining_seconds: f64::MAX,
        paused: true,
        fit: false,
        witness: true,
        uptime_seconds: f64::MAX,
        voters_reachable: 64,
        commit: LogIndex(u64::MAX),
        version: "10.100.10000-rc.1000".to_owned(),
    }
}

#[test]
fn a_report_is_no_longer_than_its_request() {
    let (mut a, mut b) = pair(encrypted);
    let request = a.seal_question(B).to_vec();
    assert_eq!(request.len(), 156, "the published size");
    assert_eq!(b.open(&request), Opened::Question { from: A });
    let response = b.seal_report(A, longest_report()).to_vec();
    assert!(response.len() <= request.len(), "{}", response.len());
    let report = longest_report();
    assert_eq!(a.open(&response), Opened::Report { from: B, report });
}

#[test]
fn a_stale_request_gets_no_report() {
    let (mut a, mut b) = pair(encrypted);
    let recorded = a.seal_question(B).to_vec();
    b.renew_challenge();
    b.renew_challenge();
    let Opened::Stale {
        from,
        answer: response,
    } = b.open(&recorded)
    else {
        panic!("it is taken for fresh");
    };
    assert_eq!(from, A);
    assert!(response.len() < recorded.len());
    // The same for a restarted node, and for the replay of a response.
    let response = b.seal_report(A, longest_report()).to_vec();
    let mut again = encrypted(B, 99);
    assert_matches!(again.open(&recorded), Opened::Stale { .. });
    a.renew_challenge();
    a.renew_challenge();
    assert_matches!(a.open(&response), Opened::Stale { .. });
}

#[test]
fn a_forged_request_gets_no_report() {
    let (mut a, mut b) = pair(encrypted);
    let request = a.seal_question(B).to_vec();
    for index in 0..request.len() {
        let mut forged = request.clone();
        forged[index] ^= 1;
        assert_matches!(b.open(&forged), Opened::Dropped(_), "{index}");
    }
    let mut third = encrypted(NodeId(3), 1);
    assert_eq!(third.open(&request), Opened::Dropped(DropReason::OtherNode));
}

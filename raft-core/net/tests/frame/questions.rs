//! Reports that operators request, and their requests.

use raft_core::{LogIndex, NodeId, RoleKind, Term};
use raft_net::{DropReason, Opened, PeerReport};

use super::nodes::{A, B, pair, sealed};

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
    let (mut a, mut b) = pair(sealed);
    let question = a.seal_question(B).to_vec();
    assert_eq!(question.len(), 156, "the published size");
    assert_eq!(b.open(&question), Opened::Question { from: A });
    let answer = b.seal_report(A, longest_report()).to_vec();
    assert!(answer.len() <= question.len(), "{}", answer.len());
    let report = longest_report();
    assert_eq!(a.open(&answer), Opened::Report { from: B, report });
}

#[test]
fn a_stale_request_gets_no_report() {
    let (mut a, mut b) = pair(sealed);
    let recorded = a.seal_question(B).to_vec();
    b.renew_challenge();
    b.renew_challenge();
    let Opened::Stale { from, answer } = b.open(&recorded) else {
        panic!("it is taken for fresh");
    };
    assert_eq!(from, A);
    assert!(answer.len() < recorded.len());
    // The same for a restarted node, and for the replay of an answer.
    let answer = b.seal_report(A, longest_report()).to_vec();
    let mut again = sealed(B, 99);
    assert!(matches!(again.open(&recorded), Opened::Stale { .. }));
    a.renew_challenge();
    a.renew_challenge();
    assert!(matches!(a.open(&answer), Opened::Stale { .. }));
}

#[test]
fn a_forged_request_gets_no_report() {
    let (mut a, mut b) = pair(sealed);
    let question = a.seal_question(B).to_vec();
    for index in 0..question.len() {
        let mut forged = question.clone();
        forged[index] ^= 1;
        assert!(matches!(b.open(&forged), Opened::Dropped(_)), "{index}");
    }
    let mut third = sealed(NodeId(3), 1);
    assert_eq!(
        third.open(&question),
        Opened::Dropped(DropReason::OtherNode)
    );
}

//! Reports that operators request, and their requests.

use raft_core::{LogIndex, NodeId, RoleKind, Term};
use raft_driver_mio::{DropReason, LogStatus, Opened, Status};

use super::nodes::{A, B, pair, sealed};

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
fn a_report_is_no_longer_than_its_request() {
    let (mut a, mut b) = pair(sealed);
    let question = a.seal_question(B).to_vec();
    assert_eq!(question.len(), 156, "the published size");
    assert_eq!(b.open(&question), Opened::Question { from: A });
    let answer = b.seal_report(A, &status()).to_vec();
    assert!(answer.len() <= question.len(), "{}", answer.len());
    let status = Box::new(status());
    assert_eq!(a.open(&answer), Opened::Report { from: B, status });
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
    let answer = b.seal_report(A, &status()).to_vec();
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

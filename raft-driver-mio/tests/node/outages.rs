//! A restart and a snapshot transfer with real sockets and files. Other outages are tested in
//! simulated time, in `raft-driver-sim/tests/members/outages.rs`.

use raft_driver_mio::raft_core::{LogIndex, NodeId};
use raft_driver_mio::{Replicated, replicate};

use super::replicated::Visits;
use crate::common::cluster::{Cluster, when_free};
use crate::common::{PATIENCE, wait_until};

#[test]
fn a_member_that_lags_behind_the_compacted_log_gets_a_snapshot() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let start = |id: u64, first_start| {
        when_free(|| {
            let mut settings = cluster.member(NodeId(id)).settings(first_start);
            settings.max_log = 100_000;
            replicate(settings, Visits::default())
        })
    };
    let mut members: Vec<_> = (1..=3).map(|id| start(id, true)).collect();
    members[0].propose("home".to_owned()).expect("a leader");
    let away = members.remove(2);
    away.abort();
    away.join().expect("a clean exit");
    drop(away);
    // The log keeps some megabytes before a snapshot.
    for page in 0..12 {
        let page = format!("{page}{}", "x".repeat(1_000_000));
        let proposal = members[page.len() % 2].try_propose(page);
        let result = proposal.expect("free space").wait(PATIENCE);
        result.expect("a result");
    }
    let has_snapshot = |member: &Replicated<Visits>| {
        let log = member.status().expect("a running node").log;
        log.is_some_and(|log| log.snapshot > LogIndex(5))
    };
    wait_until("snapshots", || members.iter().all(has_snapshot));
    let back = start(3, false);
    wait_until("it serves reads", || back.read(|_| ()).is_ok());
    assert_eq!(back.read(|visits| visits.0.len()), Ok(13));
    assert!(has_snapshot(&back), "it caught up from the log");
    // The log continues after the installed snapshot, also across a restart.
    assert_eq!(back.propose("home".to_owned()), Ok(2));
    back.abort();
    back.join().expect("a clean exit");
    drop(back);
    let again = start(3, false);
    wait_until("it serves reads", || again.read(|_| ()).is_ok());
    assert_eq!(again.read(|visits| visits.0["home"]), Ok(2));
}

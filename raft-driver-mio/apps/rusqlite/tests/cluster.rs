//! The settings of real members.

use std::path::PathBuf;

use raft_driver_mio::status::{Compared, Condition};
use raft_rusqlite::{Db, NodeId, Procedure, Settings, Start};
use serde_json::json;
use test_nodes::cluster as nodes;
pub(crate) use testkit::PATIENCE;

pub(crate) const NODES: [u64; 3] = [1, 2, 3];
pub(crate) const MAX_LOG: u64 = 1 << 20;

#[track_caller]
pub(crate) fn until(condition: impl FnMut() -> bool) {
    testkit::wait_until("the condition holds", condition);
}

pub(crate) struct Cluster(nodes::Cluster);

impl Cluster {
    pub(crate) fn new() -> Cluster {
        // The databases are too large for a directory in memory.
        let dir = tempfile::tempdir().unwrap();
        Cluster(nodes::Cluster::bind_in(dir, 3, "127.0.0.1").unwrap())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.dir.path().join(name)
    }

    pub(crate) fn settings(&self, id: u64) -> Settings {
        let mut settings = self.0.member(NodeId(id)).settings(false);
        settings.max_log = MAX_LOG;
        settings.with_start(Start::Auto)
    }

    pub(crate) fn alone(&self, name: &str) -> Settings {
        let exists = self.path(name).join("raft").exists();
        let start = if exists { Start::Restart } else { Start::Found };
        nodes::alone("test", self.path(name)).with_start(start)
    }
}

pub(crate) fn has<P: Procedure>(db: &Db<P>, condition: Condition) -> bool {
    db.member().latest().conditions.contains(&condition)
}

/// Transfers leadership to one of the members.
pub(crate) fn lead<P: Procedure>(all: &[&Db<P>], leader: &Db<P>) {
    until(|| {
        for db in all {
            let _ = db.member().transfer(Some(leader.member().id()));
        }
        leader.member().active().is_some()
    });
}

/// Proposes what a member of an earlier release does at its start.
pub(crate) fn announce<P: Procedure>(db: &Db<P>, node: u64, revision: u32) {
    let engine = &db.engines().unwrap()[&NodeId(node)];
    let work = json!({"Announce": {"node": node, "engine": engine, "revision": revision}});
    let command = serde_json::from_value(json!({"revision": 1, "inputs": null, "work": work}));
    db.member().propose(command.unwrap()).unwrap().unwrap();
}

pub(crate) fn assert_equal<P: Procedure>(db: &Db<P>) {
    until(|| {
        db.member().compare().is_ok_and(|comparison| {
            assert_eq!(comparison.differing(), []);
            comparison
                .members
                .iter()
                .all(|member| member.result == Compared::Equal)
        })
    });
}

pub(crate) fn stop<P: Procedure>(db: Db<P>) {
    db.member().shutdown(raft_driver_mio::Work::Ended);
    db.member().join().unwrap();
}

//! A cluster and a backup that 0.1.6 has written (`testbed/sqlite/freeze.py`). Member 3 has yet to apply the end of its log. If one of
//! those entries had another result now, an upgrade would make the members differ.

#[path = "../../tests/released/archive.rs"]
mod archive;

use std::fs;

use raft_driver_mio::{Compared, History, OnDisk};
use raft_rusqlite::{At, Connection, Db, Error, Procedure, Sqlite, internal::Output};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, NODES, stop, until};
use crate::member::rows;

/// Never regenerate an archive: a test that fails on it has found an incompatibility.
const ARCHIVE: &[u8] = include_bytes!("released/0.1.6.tar");

/// The procedure of the program that wrote the archive.
#[derive(Clone, Serialize, Deserialize)]
enum App {
    Script(String),
}

impl Procedure for App {
    type Output = i64;

    fn run(&self, db: &Connection, _: &At) -> Result<i64, Error> {
        let App::Script(sql) = self;
        Ok(db.execute_batch(sql).map(|()| db.last_insert_rowid())?)
    }
}

fn unpack() -> Cluster {
    let cluster = Cluster::new();
    for (name, content) in archive::files(ARCHIVE, "") {
        let path = cluster.path("").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    cluster
}

fn text(name: &str) -> String {
    String::from_utf8(archive::read(ARCHIVE, name)).unwrap()
}

/// The members have the rows that 0.1.6 has computed, accept a write, and are equal.
fn assert_complete(members: [Db<App>; 3]) {
    for line in text("rows.tsv").lines() {
        let (sql, expected) = line.split_once('\t').unwrap();
        for db in &members {
            assert_eq!(db.read(|it| rows(it, sql)).unwrap(), expected, "{db:?}");
        }
    }
    let [.., third] = &members;
    third
        .execute("DELETE FROM search WHERE body = 'coffee'", ())
        .unwrap();
    until(|| {
        third.member().compare().is_ok_and(|comparison| {
            assert_eq!(comparison.differing(), []);
            comparison
                .members
                .iter()
                .all(|it| it.result == Compared::Equal)
        })
    });
    members.into_iter().for_each(stop);
}

#[test]
fn each_entry_keeps_its_result() {
    let cluster = unpack();
    let database = OnDisk::new(Sqlite::<App>::open(&cluster.path("3/db")).unwrap());
    let history = History::open(cluster.path("3/raft")).unwrap();
    let mut replay = history.replay_from_start(database).unwrap();
    let mut results = Vec::new();
    while replay.next_index().is_some() {
        for result in replay.step().unwrap() {
            results.push(match result {
                Ok(Output::Sql(all)) => {
                    format!("{:?}", Vec::from_iter(all.iter().map(|it| it.changes())))
                }
                Ok(Output::Call(rowid)) => rowid.to_string(),
                Ok(Output::Migrated) => "migrated".into(),
                Ok(Output::Announced(_)) => continue,
                // `Error` may reword a refusal for the caller, but the stored text must stay.
                Err(failure) => match serde_json::json!(failure)["Refused"].as_str() {
                    Some(stored) => stored.into(),
                    None => Error::from(failure).to_string(),
                },
            });
        }
    }
    assert_eq!(results, Vec::from_iter(text("results.txt").lines()));
}

#[test]
fn a_member_applies_the_rest_of_its_log_and_equals_the_others() {
    let cluster = unpack();
    assert_complete(NODES.map(|id| Db::with_procedures(cluster.settings(id), None).unwrap()));
    // An import would have hidden a difference, or a file that cannot be read.
    for id in NODES {
        assert!(!cluster.path(&format!("{id}/db/1.sqlite")).exists());
    }
}

#[test]
fn the_backup_starts_a_cluster() {
    let cluster = Cluster::new();
    let backup = cluster.path("backup");
    fs::write(&backup, archive::read(ARCHIVE, "backup.sqlite")).unwrap();
    assert_complete(
        NODES.map(|id| Db::with_procedures(cluster.settings(id), Some(&backup)).unwrap()),
    );
}

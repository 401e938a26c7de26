//! A cluster and a backup that each release has written (`testbed/sqlite/freeze.py`). Member 3 has
//! yet to apply the end of its log. If one of those entries had another result now, an upgrade
//! would make the members differ.
//!
//! 0.1.6 has refused each write with `ANALYZE`. In later releases, all members have applied one,
//! and member 3 has more of them in its log. From 0.2.0 on, that log also has entries of the
//! revisions 0 and 3.

use testkit::archive;

use std::fs;
use std::io::Read;

use raft_driver_mio::{History, OnDisk};
use raft_rusqlite::{At, Connection, Db, Error, Procedure, Sqlite, internal::Output};
use serde::{Deserialize, Serialize};

use crate::cluster::{Cluster, NODES, assert_equal, stop};
use crate::false_reports::{REMEDY, SCHEMA, UPSERT};
use crate::member::{assert_refused, rows};

/// Never regenerate an archive: a test that fails on it has found an incompatibility.
const V0_1_6: &[u8] = include_bytes!("released/0.1.6.tar");
const V0_1_7: &[u8] = include_bytes!("released/0.1.7.tar");
const V0_1_8: &[u8] = include_bytes!("released/0.1.8.tar");
const V0_2_0: &[u8] = include_bytes!("released/0.2.0.tar");
const ALL: [&[u8]; 4] = [V0_1_6, V0_1_7, V0_1_8, V0_2_0];
/// Three members of 0.2.0, which have all stopped at the entry with [`UPSERT`].
const STUCK: &[u8] = include_bytes!("released/0.2.0-stuck.tar");
/// The database and the WAL of a killed node of the SQLite example, which 0.1.8 has last contained.
/// All rows are in the WAL.
const EXAMPLE: &[u8] = include_bytes!("released/example.tar");

/// The procedures of the program that wrote the archives.
#[derive(Clone, Serialize, Deserialize)]
enum App {
    Script(String),
    Decode(Vec<u8>),
}

impl Procedure for App {
    type Output = i64;

    fn run(&self, db: &Connection, _: &At) -> Result<i64, Error> {
        match self {
            App::Script(sql) => Ok(db.execute_batch(sql).map(|()| db.last_insert_rowid())?),
            App::Decode(bytes) => {
                let mut number = [0; 8];
                bytes.as_slice().read_exact(&mut number)?;
                Ok(i64::from_le_bytes(number))
            }
        }
    }
}

fn unpack(release: &[u8]) -> Cluster {
    let cluster = Cluster::new();
    for (name, content) in archive::files(release, "") {
        let path = cluster.path("").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    cluster
}

fn text(release: &[u8], name: &str) -> String {
    String::from_utf8(archive::read(release, name)).unwrap()
}

/// The members have the rows that the release has computed, accept a write, and are equal.
fn assert_complete(release: &[u8], members: [Db<App>; 3]) {
    for line in text(release, "rows.tsv").lines() {
        let (sql, expected) = line.split_once('\t').unwrap();
        for db in &members {
            assert_eq!(
                db.read(|connection| rows(connection, sql)).unwrap(),
                expected,
                "{db:?}"
            );
        }
    }
    let [.., third] = &members;
    third
        .execute("DELETE FROM search WHERE body = 'coffee'", ())
        .unwrap();
    assert_equal(third);
    members.into_iter().for_each(stop);
}

#[test]
fn each_entry_keeps_its_result() {
    assert_same_results(V0_1_6, 1);
    assert_same_results(V0_1_7, 2);
    assert_same_results(V0_1_8, 2);
    assert_same_results(V0_2_0, 3);
}

/// Replays the log of member 3 on its database, which has this revision of the rules.
fn assert_same_results(release: &[u8], revision: u32) {
    let cluster = unpack(release);
    let stored = Connection::open(cluster.path("3/db/0.sqlite"))
        .and_then(|db| db.query_row("SELECT revision FROM raft_versions", [], |row| row.get(0)));
    assert_eq!(stored, Ok(revision));
    let database = OnDisk::new(Sqlite::<App>::open(&cluster.path("3/db")).unwrap());
    let history = History::open(cluster.path("3/raft")).unwrap();
    let mut replay = history.replay_from_start(database).unwrap();
    let mut results = Vec::new();
    while replay.next_index().is_some() {
        for result in replay.step().unwrap() {
            results.push(match result {
                Ok(Output::Sql(all)) => {
                    format!(
                        "{:?}",
                        Vec::from_iter(all.iter().map(|outcome| outcome.changes()))
                    )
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
    assert_eq!(
        results,
        Vec::from_iter(text(release, "results.txt").lines())
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_member_applies_the_rest_of_its_log_and_equals_the_others_in_ci() {
    for release in ALL {
        let cluster = unpack(release);
        assert_complete(
            release,
            NODES.map(|id| Db::with_procedures(cluster.settings(id), None).unwrap()),
        );
        // An import would have hidden a difference, or a file that cannot be read.
        for id in NODES {
            assert!(!cluster.path(&format!("{id}/db/1.sqlite")).exists());
        }
    }
}

#[test]
fn the_backup_starts_a_cluster() {
    for release in ALL {
        let cluster = Cluster::new();
        let backup = cluster.path("backup");
        fs::write(&backup, archive::read(release, "backup.sqlite")).unwrap();
        assert_complete(
            release,
            NODES.map(|id| Db::with_procedures(cluster.settings(id), Some(&backup)).unwrap()),
        );
    }
}

#[test]
fn a_cluster_that_a_false_report_of_corruption_has_stopped_starts_again() {
    let cluster = unpack(STUCK);
    let members = NODES.map(|id| Db::<App>::with_procedures(cluster.settings(id), None).unwrap());
    for db in &members {
        let found = db.read(|db| rows(db, "SELECT email FROM staff")).unwrap();
        assert_eq!(found, "Ann Bob Cy");
        // So this member has run the old entry.
        assert_refused(db.execute(UPSERT, ()), "until the next migration");
    }
    members[0].migrate(&[SCHEMA, REMEDY]).unwrap();
    assert_eq!(members[1].execute(UPSERT, ()).unwrap().changes(), 1);
    assert_equal(&members[2]);
    members.into_iter().for_each(stop);
}

/// Follows the changelog's steps.
#[test]
fn the_database_of_the_example_starts_a_cluster() {
    let cluster = Cluster::new();
    let file = cluster.path("app.db");
    fs::write(&file, archive::read(EXAMPLE, "0.sqlite")).unwrap();
    let wal = archive::read(EXAMPLE, "0.sqlite-wal");
    fs::write(cluster.path("app.db-wal"), wal).unwrap();
    let members = NODES.map(|id| Db::open_from(cluster.settings(id), &file).unwrap());
    let insert = "INSERT INTO notes(body) VALUES('new')";
    members[1].execute(insert, ()).unwrap();
    let notes = "SELECT id, body, name FROM notes LEFT JOIN tags ON note = id ORDER BY id";
    for db in &members {
        let found = db.read(|connection| rows(connection, notes)).unwrap();
        assert_eq!(found, "5|only in the WAL|NULL 7|old|red 8|new|NULL");
    }
    members.into_iter().for_each(stop);
}

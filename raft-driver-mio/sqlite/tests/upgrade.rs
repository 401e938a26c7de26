//! Upgrades from the examples of earlier releases. Delete this file together with `src/legacy.rs`.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, UdpSocket};
use std::{env, fs, process};

use raft_driver_mio::raft_core::NodeId;
use raft_driver_mio::raft_replica::{At, Database, OnDisk, WriteImage};
use raft_driver_mio::{Replicated, Settings, Start, replicate};
use raft_driver_sim::{Random, check_database_upgrade};
use raft_sqlite::{Answer, Command, Sqlite, legacy};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cluster::{Cluster, NODES, until};
use crate::sql::{Db, Place, command};
use crate::values::with;

type Statements = Vec<(String, Vec<Value>)>;
type Progress = BTreeMap<u64, Vec<u8>>;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS t(k PRIMARY KEY)";
const NEW_SQL: &str = "-- new\nREPLACE INTO t VALUES(date() > '2020')";

/// Requests, and the results that the program of release 0.1.2 has returned for them.
fn recorded() -> Vec<(Statements, Value)> {
    serde_json::from_str(include_str!("version_1.json")).unwrap()
}

#[test]
fn entries_of_version_1_keep_their_results() {
    let (mut batched, mut restarted) = (Db::empty(), Db::empty());
    (batched.2.version, restarted.2.version) = (1, 1);
    for (sql, result) in recorded() {
        let entry = json!({ "sql": sql, "max_steps": i32::MAX });
        let command: Command = serde_json::from_value(entry.clone()).unwrap();
        assert_eq!(json!(command), entry);
        let answer = batched.run(command.clone());
        assert_eq!(json!(answer), result, "{sql:?}");
        // The progress stores results in this form.
        assert_eq!(serde_json::from_value::<Answer>(result).unwrap(), answer);
        assert_eq!(restarted.run(command), answer);
        restarted.commit();
        restarted = restarted.restart();
    }
}

/// The example of release 0.1.3 has these results, and may be running on other members.
#[test]
fn entries_of_version_2_keep_their_values() {
    let mut db = Db::new();
    db.2.version = 2;
    let select = "SELECT ?, ?, 9e999, CAST(x'61ff' AS TEXT)";
    let select = with(select, &[json!([1, 2]), json!({ "real": "Infinity" })]);
    let row = json!(["[1,2]", r#"{"real":"Infinity"}"#, null, "a\u{fffd}"]);
    assert_eq!(db.run(select).unwrap().1, [row]);
}

/// Version 2 checks the whole schema, and that counts towards the step limit.
#[test]
fn entries_of_version_2_keep_their_step_limit() {
    let mut db = Db::new();
    db.2.version = 2;
    let fails = |number: &u32| {
        let mut create = command(&[&format!("CREATE TABLE t{number}(a, b)")]);
        create.max_steps = 1000;
        db.run(create).is_err()
    };
    assert_eq!((0..100).find(fails), Some(7));
}

#[test]
fn a_batch_may_span_both_versions() {
    let mut db = Db::new();
    let child = "CREATE TABLE child(k REFERENCES t ON DELETE CASCADE)";
    let parent = "CREATE TABLE IF NOT EXISTS t(k INTEGER PRIMARY KEY, v)";
    let fill = [
        parent,
        "REPLACE INTO t VALUES(1, 1)",
        "INSERT INTO child VALUES(1)",
    ];
    db.apply(&[child]).unwrap();
    db.2.version = 1;
    db.apply(&fill).unwrap();
    db.apply(&["DROP TABLE t"]).unwrap();
    db.2.version = 2;
    db.apply(&fill).unwrap();
    // Undoing this repeats the first drop, which must cascade again.
    db.apply(&["DROP TABLE t"]).unwrap_err();
    db.commit();
    assert_eq!(db.query("SELECT * FROM child"), Ok(json!([[1]])));
}

/// A new cluster begins at version 1, also if its initial database comes from version 2.
#[test]
fn a_deferred_key_cannot_fail_a_commit_of_version_1() {
    let mut db = Db::new();
    let child = "CREATE TABLE child(k REFERENCES t DEFERRABLE INITIALLY DEFERRED)";
    db.apply(&[child]).unwrap();
    db.2.version = 1;
    db.apply(&["INSERT INTO child VALUES(1)"]).unwrap_err();
    db.commit();
}

/// A member with the version and the types of release 0.1.2.
struct Old(Sqlite);

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct OldCommand {
    sql: Statements,
    max_steps: i32,
}

impl Database for Old {
    type Command = OldCommand;
    type Answer = Result<(u64, Vec<Value>), String>;

    fn apply(&mut self, command: OldCommand, at: &At) -> io::Result<Self::Answer> {
        let answer = self.0.apply(serde_json::from_value(json!(command))?, at)?;
        Ok(answer.map(|it| (it.0, it.1)))
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        self.0.commit(progress)
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.0.rollback()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }

    fn progress(&self) -> io::Result<Progress> {
        self.0.progress()
    }

    fn export(&self) -> io::Result<WriteImage> {
        self.0.export()
    }

    fn import(&mut self, export: &mut dyn Read, progress: &Progress) -> io::Result<()> {
        self.0.import(export, progress)
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        self.0.fingerprint()
    }
}

#[test]
fn both_versions_work_side_by_side_until_the_activation() {
    let old_command = |random: &mut Random| {
        let sql = match (random.below(3), random.below(9)) {
            (0, k) => format!("DELETE FROM t WHERE k = {k} RETURNING k"),
            (_, k) => format!("INSERT INTO t VALUES({k})"),
        };
        OldCommand {
            sql: command(&[CREATE, &sql]).sql,
            max_steps: i32::MAX,
        }
    };
    let new_command = |random: &mut Random| match random.below(2) {
        0 => command(&[CREATE, NEW_SQL]),
        _ => serde_json::from_value(json!(old_command(random))).unwrap(),
    };
    let open = |place: &mut Place| Sqlite::open(place.0.path()).unwrap();
    check_database_upgrade(|it| Old(open(it)), old_command, open, new_command, 0..1).unwrap();
}

#[test]
fn members_upgrade_one_at_a_time() {
    let (dir, runtime) = (
        TempDir::new().unwrap(),
        tokio::runtime::Runtime::new().unwrap(),
    );
    // The port of this socket makes the loopback address unique.
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let [high, low] = socket.local_addr().unwrap().port().to_be_bytes();
    let address = |id: u16| SocketAddr::from(([127, high, low, 1], 7500 + id));
    let open = |id| Sqlite::open(&dir.path().join(format!("db-{id}"))).unwrap();
    let settings = |id: u16| {
        let data = dir.path().join(format!("raft-{id}"));
        let mut settings =
            Settings::new("sqlite", NodeId(id.into()), address(id), data).with_start(Start::Auto);
        settings.peers = NODES
            .map(|id| (NodeId(id.into()), address(id).into()))
            .into();
        settings
    };
    let write = |db: &Replicated<OnDisk<Sqlite>>, sql: &str| {
        let adapt = || runtime.block_on(legacy::adapt(db, command(&[CREATE, sql])));
        until(|| db.propose(adapt().ok()?).ok())
    };
    let start_old = |id| replicate(settings(id), OnDisk::new(Old(open(id)))).unwrap();
    let (mut old, mut new) = (Vec::from(NODES.map(start_old)), Vec::new());
    for id in NODES.into_iter().rev() {
        let member = old.pop().unwrap();
        let insert = format!("REPLACE INTO t VALUES('old {id}')");
        let sql = command(&[CREATE, &insert]).sql;
        let insert = OldCommand {
            sql,
            max_steps: 1000,
        };
        until(|| member.propose(insert.clone()).ok()).unwrap();
        member.node().abort();
        member.node().join().unwrap();
        drop(member);
        let member = replicate(settings(id), OnDisk::new(open(id))).unwrap();
        write(&member, &format!("REPLACE INTO t VALUES('new {id}')")).unwrap();
        if !old.is_empty() {
            assert!(write(&member, NEW_SQL).unwrap_err().contains("must begin"));
        }
        new.push(member);
    }
    until(|| new.iter().all(|it| it.version() == 3).then_some(()));
    write(&new[0], NEW_SQL).unwrap();
    for member in &new {
        let reader = until(|| member.read(|it| it.reader()).ok()).unwrap();
        let answer = reader.query(&command(&["SELECT count(*) FROM t"])).unwrap();
        assert_eq!(answer.unwrap().1, [json!([7])]);
    }
}

/// `SQLITE_TEST_OLD_PROGRAM` names the example's binary from release 0.1.2.
#[test]
fn the_program_takes_over_the_files_and_the_peers_of_the_old_one() {
    let Ok(old) = env::var("SQLITE_TEST_OLD_PROGRAM") else {
        let notice = "SKIPPED: the upgrade of real processes needs SQLITE_TEST_OLD_PROGRAM";
        return writeln!(io::stderr(), "{notice}").unwrap();
    };
    let mut cluster = Cluster::new(env!("CARGO_BIN_EXE_raft-sqlite"));
    let client = cluster.client;
    let start_old = |cluster: &mut Cluster, id| cluster.start_with(id, process::Command::new(&old));
    NODES.into_iter().for_each(|id| start_old(&mut cluster, id));
    client.healthy_leader();
    // Node 1 will find these requests in the log, and apply them with the new program.
    cluster.kill(1);
    client.sql(2, "/execute", CREATE);
    for (sql, result) in recorded() {
        let (code, body) = client.call(2, "/execute", &json!(sql).to_string()).unwrap();
        assert_eq!(code == 200, result.get("Ok").is_some(), "{body}");
    }
    cluster.start(1);
    let dump = "SELECT (SELECT group_concat(sql) FROM sqlite_schema),
        (SELECT count(*) FROM orders), (SELECT count(*) FROM audit), * FROM users, t";
    let assert_equal = || {
        let dumps = NODES.map(|id| client.sql(id, "/query", dump));
        assert!(
            dumps[0][0].is_array() && dumps.iter().all(|it| *it == dumps[0]),
            "{dumps:?}"
        );
    };
    let write_everywhere = |step: &str| {
        for id in NODES {
            client.sql(
                id,
                "/execute",
                &format!("REPLACE INTO t VALUES('{step} {id}')"),
            );
        }
        assert_equal();
    };
    write_everywhere("one new node");
    cluster.kill(3);
    cluster.start(3);
    client.healthy_leader();
    // The old program must be able to import an export of the new one.
    cluster.kill(2);
    fs::remove_dir_all(cluster.path(2, "db")).unwrap();
    start_old(&mut cluster, 2);
    write_everywhere("two new nodes");
    cluster.kill(2);
    cluster.start(2);
    client.await_version_2(2);
    client.sql(2, "/execute", NEW_SQL);
    assert_equal();
}

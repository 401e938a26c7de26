//! What the SQL of a client can and cannot do.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use raft_driver_mio::raft_core::{LogIndex, NodeId, Term};
use raft_driver_mio::raft_replica::{At, Database, OnDisk};
use raft_driver_mio::{Replicated, Settings, Start, replicate, restore};
use raft_driver_sim::{Random, check_database};
use raft_sqlite::{Answer, Command, Output, Sqlite};
use serde_json::{Value, json};
use tempfile::TempDir;

const SCHEMA: [&str; 5] = [
    "CREATE TABLE IF NOT EXISTS t(k INTEGER PRIMARY KEY, v)",
    "CREATE TABLE IF NOT EXISTS strict(k UNIQUE ON CONFLICT ROLLBACK, parent REFERENCES t)",
    "CREATE TABLE IF NOT EXISTS log(v)",
    "CREATE TRIGGER IF NOT EXISTS audit AFTER INSERT ON t BEGIN INSERT INTO log(v) VALUES(new.v); END",
    "CREATE TRIGGER IF NOT EXISTS veto AFTER INSERT ON t WHEN new.v = 13 BEGIN SELECT RAISE(ROLLBACK, 'unlucky'); END",
];
/// 2024-02-29 12:34:56.789 in UTC.
const NOW: u64 = 1_709_210_096_789;
const ENDLESS: &str = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n)";

pub fn command(statements: &[&str]) -> Command {
    Command {
        sql: statements
            .iter()
            .map(|it| (it.to_string(), vec![]))
            .collect(),
        max_steps: 20_000,
        unix_millis: Some(NOW),
    }
}

pub struct Place(pub TempDir);

impl Default for Place {
    fn default() -> Place {
        Place(TempDir::new().unwrap())
    }
}

/// A database, and the `At` of its next command.
pub struct Db(pub Sqlite, Place, pub At);

impl Db {
    pub fn empty() -> Db {
        let place = Place::default();
        let at = At {
            index: LogIndex(1),
            term: Term(1),
            time: Duration::ZERO,
            seed: 0,
            version: Sqlite::VERSION,
        };
        Db(Sqlite::open(place.0.path()).unwrap(), place, at)
    }

    pub fn new() -> Db {
        let mut db = Db::empty();
        db.apply(&SCHEMA).unwrap();
        db.commit();
        db
    }

    pub fn restart(self) -> Db {
        let Db(sqlite, place, at) = self;
        drop(sqlite);
        Db(Sqlite::open(place.0.path()).unwrap(), place, at)
    }

    pub fn run(&mut self, command: Command) -> Answer {
        self.2.seed += 1;
        self.0
            .apply(command, &self.2)
            .expect("a client must not cause a failure of the host")
    }

    pub fn apply(&mut self, statements: &[&str]) -> Answer {
        self.run(command(statements))
    }

    pub fn commit(&mut self) {
        self.0.commit(&[(1, Some(vec![1]))].into()).unwrap();
    }

    pub fn query(&self, sql: &str) -> Result<Value, String> {
        let answer = self.0.reader().unwrap().query(&command(&[sql]));
        answer.unwrap().map(|it| it.1.into())
    }
}

/// Each command fails with this text in its error. The batch around it is as if it had never run.
#[track_caller]
pub fn assert_refused(reason: &str, commands: &[&[&str]]) {
    let (mut db, mut untouched) = (Db::new(), Db::new());
    for statements in commands {
        let before = db.query("SELECT * FROM t");
        db.apply(&["INSERT INTO t(v) VALUES(0)"]).unwrap();
        let error = db.apply(statements).expect_err(statements[0]);
        assert!(error.contains(reason), "{statements:?}: {error}");
        assert_eq!(
            db.query("SELECT * FROM t"),
            before,
            "{statements:?} has committed"
        );
        db.commit();
        untouched.apply(&["INSERT INTO t(v) VALUES(0)"]).unwrap();
        untouched.commit();
        assert_eq!(
            db.0.fingerprint().unwrap(),
            untouched.0.fingerprint().unwrap(),
            "{statements:?}"
        );
        assert_eq!(db.0.progress().unwrap(), BTreeMap::from([(1, vec![1])]));
    }
}

/// As [`assert_refused`], for single statements, which must also fail as queries.
#[track_caller]
fn assert_refused_everywhere(reason: &str, statements: &[&str]) {
    let commands: Vec<_> = statements.iter().map(std::slice::from_ref).collect();
    assert_refused(reason, &commands);
    let db = Db::new();
    for sql in statements {
        db.query(sql).expect_err(sql);
    }
}

#[test]
fn a_client_cannot_end_the_transaction() {
    let statements = [
        "COMMIT",
        "end",
        "ROLLBACK",
        "BEGIN",
        "SAVEPOINT command",
        "RELEASE command",
        "/* select */ COMMIT",
        "; COMMIT",
        "SELECT 1; COMMIT",
        "ROLLBACK TO saved",
        "SAVEPOINT saved",
    ];
    assert_refused_everywhere("one transaction", &statements);
    assert_refused_everywhere("Multiple statements", &["SELECT 1; SELECT 2"]);
    assert_refused("unlucky", &[&["INSERT INTO t(v) VALUES(1), (13)"]]);
    assert_refused(
        "UNIQUE",
        &[
            &["INSERT INTO strict(k) VALUES(1), (1)"],
            &["INSERT OR ROLLBACK INTO t VALUES(0, 0), (0, 0)"],
        ],
    );
}

#[test]
fn a_failed_command_leaves_no_change() {
    assert_refused("UNIQUE", &[&["INSERT OR FAIL INTO t VALUES(0, 0), (0, 0)"]]);
    assert_refused("FOREIGN KEY", &[&["INSERT INTO strict VALUES(1, 999)"]]);
    assert_refused(
        "no such table",
        &[&["DELETE FROM t", "DROP TABLE log", "SELECT * FROM log"]],
    );
    assert_refused(
        "mismatch",
        &[&["DELETE FROM t", "INSERT INTO t VALUES('a', 1)"]],
    );
    assert_refused("parameters", &[&["DELETE FROM t", "SELECT ?"]]);
}

#[test]
fn a_client_cannot_touch_the_progress() {
    assert_refused_everywhere(
        "reserved",
        &[
            "DELETE FROM raft_progress",
            "DELETE FROM raft_progress WHERE key = ?1 AND ?2 IS NULL",
            "DROP TABLE IF EXISTS raft_progress",
            "DROP TABLE IF EXISTS raft_progress_probe",
            "UPDATE raft_progress_probe SET k = 1 WHERE k = 1",
            "CREATE INDEX i ON raft_progress(value)",
            "CREATE VIEW v AS SELECT 1 FROM t NATURAL JOIN raft_progress",
            "CREATE TABLE child(k REFERENCES raft_progress)",
            "INSERT INTO t SELECT * FROM raft_progress",
            "SELECT * FROM main.\"RAFT_progress\"",
            "SELECT key FROM (SELECT 1 AS key) NATURAL JOIN [raft_progress]",
            "ALTER TABLE raft_progress RENAME TO other",
            "CREATE TRIGGER spy AFTER INSERT ON 'raft_progress' BEGIN DELETE FROM t; END",
        ],
    );
    // Without the compile options, this table does not even exist.
    assert_refused_everywhere(
        "sqlite_dbpage",
        &[
            "SELECT data FROM sqlite_dbpage",
            "UPDATE sqlite_dbpage SET data = zeroblob(4096)",
        ],
    );
}

#[test]
fn a_client_cannot_reach_other_files() {
    let other = Place::default();
    let file = other.0.path().join("other").display().to_string();
    let (attach, vacuum) = (
        format!("ATTACH '{file}' AS other"),
        format!("VACUUM INTO '{file}'"),
    );
    assert_refused_everywhere("VACUUM", &[&vacuum]);
    assert_refused_everywhere(
        "other files",
        &[
            &attach,
            &format!("ATTACH '' || '{file}' AS other"),
            &format!("SELECT 1; {attach}"),
            &format!("SELECT load_extension('{file}')"),
            "SELECT fts3_tokenizer('simple')",
            "CREATE VIRTUAL TABLE v USING fts5(a)",
        ],
    );
    assert_eq!(other.0.path().read_dir().unwrap().count(), 0);
}

#[test]
fn a_write_cannot_call_a_function_that_describes_the_host() {
    for call in [
        "changes()",
        "total_changes()",
        "last_insert_rowid()",
        "sqlite_version()",
    ] {
        let select = format!("SELECT {call}");
        let default = format!("CREATE TABLE d(a DEFAULT ({call}))");
        let commands = [&[&*select][..], &[&default, "INSERT INTO d DEFAULT VALUES"]];
        assert_refused("not deterministic", &commands);
        Db::new().query(&select).expect("a query runs on one node");
    }
}

#[test]
fn the_state_of_a_connection_or_a_file_is_out_of_reach() {
    assert_refused_everywhere(
        "PRAGMA is not allowed",
        &[
            "PRAGMA foreign_keys = OFF",
            "SELECT 1; PRAGMA foreign_keys = OFF",
            "EXPLAIN PRAGMA foreign_keys = OFF",
            "SELECT * FROM pragma_database_list",
        ],
    );
    assert_refused("PRAGMA is not allowed", &[&["PRAGMA table_list"]]);
    assert_refused("reserved", &[&["SELECT count(*) FROM dbstat"]]);
    assert_refused("/query", &[&["EXPLAIN SELECT * FROM t"]]);
    assert_refused(
        "rename it",
        &[&["ALTER TABLE log RENAME TO Pragma_foreign_key_check"]],
    );
    assert_refused_everywhere(
        "only one connection",
        &[
            "ANALYZE",
            "ANALYZE sqlite_schema",
            "CREATE TEMP TABLE x(a)",
            "CREATE TABLE temp.x(a)",
            "CREATE TEMP VIEW x AS SELECT 1",
            "CREATE TEMP TRIGGER x AFTER INSERT ON t BEGIN SELECT 1; END",
            "CREATE TRIGGER temp.x AFTER INSERT ON main.t BEGIN SELECT 1; END",
        ],
    );
}

#[test]
fn sqlite_makes_no_random_choice() {
    assert_refused(
        "largest rowid",
        &[
            &["INSERT INTO t VALUES(9223372036854775807, 0), (NULL, 0)"],
            &["UPDATE log SET rowid = 9223372036854775807 WHERE rowid = 1"],
        ],
    );
    assert_refused(
        "same name",
        &[&["CREATE TABLE d AS SELECT 1 a, 1 a, 1 a, 1 a, 1 a, 1 a"]],
    );
}

#[test]
fn a_new_check_constraint_is_not_tested_with_the_original_functions() {
    assert_refused(
        "rebuild the table",
        &[
            &["ALTER TABLE t ADD CHECK(random() > 0)"],
            &["ALTER TABLE t ADD CONSTRAINT c CHECK(unixepoch() > 0)"],
            &["ALTER TABLE t ALTER v SET NOT NULL"],
        ],
    );
}

/// SQLite would find the index corrupt in a later write, which stops every member.
#[test]
fn a_column_cannot_change_the_meaning_of_an_index() {
    let index = |condition| format!("CREATE INDEX i ON t(v) WHERE {condition}");
    let (add, delete) = ("ALTER TABLE t ADD active DEFAULT 0", "DELETE FROM t");
    assert_refused(
        "no such column",
        &[&[&index(r#"v != "active""#), add, delete]],
    );
    for (condition, change) in [
        ("oid < 0", "ALTER TABLE t ADD oid DEFAULT -1"),
        ("rowid < 0", "ALTER TABLE t ADD RowId DEFAULT -1"),
        ("_rowid_ < 0", "ALTER TABLE t ADD _rowid_ AS (-1)"),
        ("NOT true", "ALTER TABLE t RENAME v TO [true]"),
        ("false", "ALTER TABLE t ADD [false] DEFAULT 1"),
    ] {
        assert_refused("rename it", &[&[&index(condition), change, delete]]);
    }
    let usual = "ALTER TABLE t ADD checked DEFAULT false CHECK(checked IN (true, false))";
    Db::new().apply(&[usual]).unwrap();
}

#[test]
fn statements_have_limits() {
    let (count, insert) = (
        format!("{ENDLESS} SELECT count(*) FROM n"),
        format!("{ENDLESS} INSERT INTO log(v) SELECT i FROM n"),
    );
    assert_refused_everywhere("interrupted", &[&count]);
    assert_refused("interrupted", &[&[&insert]]);
    assert_refused_everywhere("64 KiB", &[&format!("SELECT '{}'", "x".repeat(70_000))]);
    assert_refused_everywhere("too big", &["SELECT length(zeroblob(2e9))"]);
    let rows = "SELECT hex(zeroblob(300000)) FROM (VALUES(1), (2))";
    assert_refused_everywhere("the result is larger", &[rows]);
    assert_refused_everywhere("too big", &["SELECT length(randomblob(2e9))"]);
    let (name, stars) = ("x".repeat(60_000), ["*"; 20].join(","));
    let wide = format!("SELECT {stars} FROM (SELECT 1 AS {name})");
    assert_refused_everywhere("column names", &[&wide]);
    // As JSON values, these bytes would take 32 times as much memory.
    assert_refused_everywhere("a row is larger", &["SELECT zeroblob(2000000)"]);
}

#[test]
fn a_restart_changes_no_result() {
    let mut db = Db::new();
    // The steps of earlier runs do not count, although the statement is cached.
    let counting = format!("{ENDLESS} SELECT count(*) FROM (SELECT i FROM n LIMIT 100)");
    (0..50).for_each(|_| _ = db.apply(&[&counting]).unwrap());
    db.apply(&["SELECT v FROM log", "ALTER TABLE log RENAME v TO w"])
        .unwrap();
    db.commit();
    let warm = db.apply(&["SELECT v FROM log"]).unwrap_err();
    let mut db = db.restart();
    assert_eq!(db.apply(&["SELECT v FROM log"]).unwrap_err(), warm);
}

#[test]
fn several_failures_in_a_batch_keep_its_other_commands() {
    let mut db = Db::new();
    for (k, v) in [
        (1, 0),
        (1, 0),
        (2, 0),
        (2, 0),
        (2, 0),
        (3, 0),
        (4, 13),
        (5, 0),
        (5, 0),
    ] {
        let _ = db.apply(&[
            "INSERT INTO log VALUES(1)",
            &format!("INSERT INTO t VALUES({k}, {v})"),
        ]);
    }
    let output = db.apply(&["DELETE FROM t WHERE k = 2 RETURNING k"]);
    assert_eq!(output, Ok(Output(1, vec![json!([2])], vec!["k".into()])));
    db.commit();
    assert_eq!(db.query("SELECT k FROM t"), Ok(json!([[1], [3], [5]])));
    assert_eq!(db.query("SELECT sum(v) FROM log"), Ok(json!([[4]])));
}

#[test]
fn ordinary_sql_works() {
    let mut db = Db::new();
    db.apply(&[
        "INSERT INTO t VALUES(1, '2020-01-01')",
        "CREATE INDEX by_day ON t(lower(v))",
        "ALTER TABLE t ADD COLUMN w NOT NULL DEFAULT 1 CHECK (w > 0)",
        "ALTER TABLE log RENAME TO history",
        "CREATE VIEW numbers AS SELECT value FROM json_each('[1, 2]')",
        "DROP TABLE strict",
    ])
    .unwrap();
    let mut values = command(&[]);
    let parameters = json!([null, true, -5, 0.5, "pragma", [1, 256]])
        .as_array()
        .unwrap()
        .clone();
    values
        .sql
        .push(("SELECT ?, ?, ?, ?, ?, ?, x'01ff'".into(), parameters));
    assert_eq!(
        db.run(values).unwrap().1,
        [json!([null, 1, -5, 0.5, "pragma", "[1,256]", [1, 255]])]
    );
    assert_eq!(db.query("SELECT * FROM t"), Ok(json!([])));
    db.commit();
    assert_eq!(
        db.query("SELECT * FROM t"),
        Ok(json!([[1, "2020-01-01", 1]]))
    );
    assert_eq!(
        db.query("SELECT name FROM sqlite_schema WHERE type = 'view'"),
        Ok(json!([["numbers"]]))
    );
}

#[test]
fn a_query_and_an_export_outlive_an_import() {
    let (mut db, mut export) = (Db::new(), Vec::new());
    db.0.export().unwrap()(&mut export).unwrap();
    db.apply(&["INSERT INTO t VALUES(1, 1)"]).unwrap();
    db.commit();
    let (old, reader, pinned) = (
        db.0.fingerprint().unwrap(),
        db.0.reader().unwrap(),
        db.0.export().unwrap(),
    );

    db.0.import(&mut &[7; 5000][..], &BTreeMap::new())
        .unwrap_err();
    assert_eq!(
        db.1.0.path().read_dir().unwrap().count(),
        3,
        "the database, its WAL and their index"
    );
    assert_eq!(db.0.fingerprint().unwrap(), old);

    db.0.import(&mut &export[..], &BTreeMap::new()).unwrap();
    assert_eq!(db.1.0.path().read_dir().unwrap().count(), 3);
    assert_eq!(db.query("SELECT k FROM t"), Ok(json!([])));
    let answer = reader.query(&command(&["SELECT k FROM t"])).unwrap();
    assert_eq!(answer.unwrap().1, [json!([1])]);
    export.clear();
    pinned(&mut export).unwrap();
    db.0.import(&mut &export[..], &BTreeMap::new()).unwrap();
    assert_eq!(db.0.fingerprint().unwrap(), old);
}

#[test]
fn a_backup_bootstraps_a_new_cluster() {
    let place = Place::default();
    let path = |name: &str| place.0.path().join(name);
    let open = |name| OnDisk::new(Sqlite::open(&path(name).join("db")).unwrap());
    let settings = |name| {
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut settings = Settings::new(name, NodeId(1), address, path(name).join("raft"));
        settings.alone = true;
        settings.with_start(Start::Found)
    };
    let insert = |db: &Replicated<OnDisk<Sqlite>>| {
        let insert = [SCHEMA[0], "INSERT INTO t(v) VALUES(0) RETURNING k"];
        db.propose(command(&insert)).unwrap().unwrap().1
    };
    let old = replicate(settings("old"), open("old")).unwrap();
    assert_eq!(insert(&old), [json!([1])]);
    old.backup(path("backup")).unwrap();
    assert_eq!(insert(&old), [json!([2])]);
    let new = restore(settings("new"), open("new"), path("backup")).unwrap();
    assert_eq!(insert(&new), [json!([2])]);
}

#[test]
fn it_keeps_the_rules_of_a_database() {
    let open = |place: &mut Place| Sqlite::open(place.0.path()).unwrap();
    let generate = |random: &mut Random| {
        let (k, v) = (random.below(20), random.below(20));
        let sql = match random.below(12) {
            0 => format!("INSERT INTO strict VALUES({v}, {k})"),
            1 => format!("DELETE FROM t WHERE k = {k} RETURNING v"),
            2 => format!("DELETE FROM log WHERE rowid % 4 = 0 OR v = {v}"),
            3 => "DROP TABLE strict".into(),
            4 => "INSERT INTO log VALUES(random()), (CURRENT_TIMESTAMP) RETURNING v".into(),
            5 => format!("INSERT INTO later(parent) VALUES({k}) RETURNING id"),
            6 => "DROP TABLE t".into(),
            _ => format!("INSERT INTO t VALUES({k}, {v}) ON CONFLICT DO UPDATE SET v = v + 1"),
        };
        let later = "CREATE TABLE IF NOT EXISTS later(id INTEGER PRIMARY KEY AUTOINCREMENT,
            parent REFERENCES t DEFERRABLE INITIALLY DEFERRED)";
        command(&[&SCHEMA[..], &[later, &sql]].concat())
    };
    let seeds = std::env::var("SQLITE_TEST_SEEDS").map_or(1, |it| it.parse().unwrap());
    check_database(open, generate, 0..seeds).unwrap();
}

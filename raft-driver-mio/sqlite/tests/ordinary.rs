//! SQL that applications send every day, and that must give the same result on every member.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use raft_driver_mio::raft_replica::Database;
use raft_sqlite::Sqlite;
use serde_json::{Value, json};

use crate::cluster::{Cluster, NODES};
use crate::sql::{Db, assert_refused, command};

fn value(db: &mut Db, expression: &str) -> Value {
    let output = db.apply(&[&format!("SELECT {expression}")]);
    output.expect(expression).1[0][0].clone()
}

#[test]
fn comments_and_strings_are_only_text() {
    let mut db = Db::new();
    let words = "pragmatic initially autoincrement sqlite_ RAFT_PROGRESS dbstat load_extension(";
    let insert = format!("-- {words}\n/* commit */ INSERT INTO log VALUES('{words}');");
    let output = db.apply(&["", ";", "-- nothing", "/* open", &insert]);
    assert_eq!(output.unwrap().0, 1);
    db.apply(&["CREATE TABLE pragmatic(initially_set DEFAULT 'pragma')"])
        .unwrap();
    db.commit();
    let select = format!("/* first */ SELECT v FROM log WHERE v = '{words}'");
    assert_eq!(db.query(&select), Ok(json!([[words]])));
    assert_eq!(db.query("-- nothing"), Ok(json!([])));
    assert!(Sqlite::shrinks(&command(&["-- old\n delete from t", "--"])));
    assert!(Sqlite::shrinks(&command(&["/* old */ DROP TABLE t"])));
    assert!(!Sqlite::shrinks(&command(&["-- delete\nINSERT INTO t"])));
}

#[test]
fn pragmas_describe_the_current_schema() {
    let mut db = Db::new();
    let columns = json!([[0, "v", "", 0, null, 0]]);
    assert_eq!(db.query("PRAGMA table_info(log)"), Ok(columns.clone()));
    let output = db.apply(&["pragma TABLE_INFO(log)"]).unwrap();
    assert_eq!((json!(output.1), &*output.2[1]), (columns, "name"));
    // The pool's connection has seen the old schema.
    assert_eq!(db.query("PRAGMA index_list(new)"), Ok(json!([])));
    db.apply(&["CREATE TABLE new(a UNIQUE)"]).unwrap();
    db.commit();
    assert_eq!(db.query("PRAGMA index_list(new)").unwrap()[0][2], 1);
    assert_eq!(db.query("PRAGMA integrity_check"), Ok(json!([["ok"]])));
    let tables = "(SELECT count(*) FROM sqlite_schema WHERE name = 'new')";
    assert_eq!(value(&mut db, tables), 1);
}

#[test]
fn autoincrement_never_reuses_an_id() {
    let mut db = Db::new();
    let insert = "INSERT INTO a DEFAULT VALUES RETURNING k";
    let create = "CREATE TABLE a(k INTEGER PRIMARY KEY AUTOINCREMENT)";
    db.apply(&[create, insert, insert, "DELETE FROM a"])
        .unwrap();
    db.apply(&[insert, "SELECT nothing"]).unwrap_err();
    db.commit();
    assert_eq!(db.restart().apply(&[insert]).unwrap().1, [json!([3])]);
}

/// SQLite calls this a full disk, on which every member would wait forever.
#[test]
fn an_exhausted_counter_fails_only_its_request() {
    let create = "CREATE TABLE a(k INTEGER PRIMARY KEY AUTOINCREMENT, v NOT NULL)";
    let (max, insert) = (i64::MAX, "INSERT INTO a(v) VALUES(1)");
    let set = format!("UPDATE sqlite_sequence SET seq = {max}");
    let ignored = format!("INSERT OR IGNORE INTO a VALUES({max}, NULL), (NULL, 1)");
    let commands = [&[create, insert, &set, insert][..], &[create, &ignored]];
    assert_refused("exhausted", &commands);
    let last = format!("INSERT INTO a VALUES({max}, 1), (NULL, 1)");
    assert_refused("largest rowid", &[&[create, &last]]);
}

#[test]
fn now_is_the_time_of_the_command() {
    let mut db = Db::new();
    for (expression, expected) in [
        ("CURRENT_TIMESTAMP", json!("2024-02-29 12:34:56")),
        ("CURRENT_DATE", json!("2024-02-29")),
        ("CURRENT_TIME", json!("12:34:56")),
        ("date()", json!("2024-02-29")),
        ("date('NOW', '+1 day')", json!("2024-03-01")),
        ("date(CAST('now' AS BLOB))", json!("2024-02-29")),
        ("date('now' || char(0) || 'x')", json!("2024-02-29")),
        ("time('subsecond')", json!("12:34:56.789")),
        ("unixepoch('subsec')", json!(1_709_210_096.789)),
        ("unixepoch('now', 'subsec')", json!(1_709_210_096.789)),
        ("julianday('now', 'start of day')", json!(2_460_369.5)),
        ("strftime('%s')", json!("1709210096")),
        ("strftime('now', 'now')", json!("now")),
        (
            "timediff('now', 'subsec')",
            json!("+0000-00-00 00:00:00.000"),
        ),
        ("date('2020-01-31', 'start of month')", json!("2020-01-01")),
        ("datetime(86400, 'unixepoch')", json!("1970-01-02 00:00:00")),
        ("coalesce(date(NULL), date('x'), strftime())", json!(null)),
    ] {
        assert_eq!(value(&mut db, expression), expected, "{expression}");
    }
    let create = "CREATE TABLE d(at DEFAULT CURRENT_TIMESTAMP, day)";
    let mut insert = command(&[create, "INSERT INTO d(day) VALUES(date(?)) RETURNING *"]);
    insert.sql[1].1.push(json!("2020-01-02 03:04"));
    let rows = db.run(insert).unwrap().1;
    assert_eq!(rows, [json!(["2024-02-29 12:34:56", "2020-01-02"])]);
}

#[test]
fn a_write_cannot_use_the_time_zone_or_index_the_time() {
    let (local, utc) = ("SELECT date(0, 'LocalTime')", "SELECT time('now', 'utc')");
    assert_refused("time zone", &[&[local], &[utc]]);
    assert_refused(
        "non-deterministic",
        &[
            &["CREATE INDEX i ON t(date(v))"],
            &["CREATE INDEX i ON t(v) WHERE random() > 0"],
            &["CREATE TABLE g(a, b AS (date(a)))"],
        ],
    );
}

#[test]
fn random_numbers_depend_only_on_the_seed() {
    let create = "CREATE TABLE r(a DEFAULT (random()), b DEFAULT (hex(randomblob(16))))";
    let insert = "INSERT INTO r DEFAULT VALUES RETURNING *";
    let (mut one, mut other, mut rows) = (Db::new(), Db::new(), Vec::new());
    for db in [&mut one, &mut other] {
        db.apply(&[create]).unwrap();
    }
    for _ in 0..20 {
        let output = one.apply(&[insert, insert]).unwrap();
        assert_eq!(other.apply(&[insert, insert]).as_ref(), Ok(&output));
        rows.extend(output.1);
        other.commit();
        other = other.restart();
        // To undo this, the first database repeats its previous command.
        for db in [&mut one, &mut other] {
            db.apply(&[insert, "SELECT nothing"]).unwrap_err();
        }
    }
    one.commit();
    assert_eq!(one.query("SELECT * FROM r"), Ok(json!(rows)));
    for column in [0, 1] {
        let distinct: BTreeSet<_> = rows.iter().map(|it| it[column].to_string()).collect();
        assert_eq!(distinct.len(), 40);
    }
    let faces = "(WITH RECURSIVE n(i, face) AS (SELECT 0, 0 UNION ALL
        SELECT i + 1, abs(random()) % 6 FROM n LIMIT 120) SELECT count(DISTINCT face) FROM n)";
    assert_eq!(value(&mut one, faces), 6);
    assert_eq!(value(&mut one, "length(randomblob(-1))"), 1);
}

#[test]
fn changes_leaves_out_triggers_and_cascades() {
    let mut db = Db::new();
    let insert = "INSERT INTO t VALUES(1, 1), (2, 2)";
    let create = "CREATE TABLE c(k REFERENCES t ON DELETE CASCADE)";
    assert_eq!(db.apply(&[insert, "SELECT 1", create]).unwrap().0, 2);
    assert_eq!(db.apply(&["INSERT INTO c VALUES(1), (1)"]).unwrap().0, 2);
    assert_eq!(db.apply(&["DELETE FROM t WHERE k = 1"]).unwrap().0, 1);
    assert_eq!(db.apply(&["UPDATE t SET v = 0 WHERE k = 1"]).unwrap().0, 0);
}

#[test]
fn results_have_the_current_column_names() {
    let mut db = Db::new();
    let names = |db: &Db| {
        let reader = db.0.reader().unwrap();
        let answer = reader.query(&command(&["SELECT * FROM log"]));
        answer.unwrap().unwrap().2
    };
    assert_eq!(names(&db), ["v"]);
    let output = db.apply(&["SELECT 1", "SELECT 2 AS two", "ALTER TABLE log ADD w"]);
    assert_eq!(output.unwrap().2, ["two"]);
    db.commit();
    assert_eq!(names(&db), ["v", "w"]);
}

#[test]
fn floats_and_the_time_are_equal_on_all_nodes() {
    let mut cluster = Cluster::new(env!("CARGO_BIN_EXE_raft-sqlite"));
    let client = cluster.client;
    cluster.start(0);
    NODES.into_iter().for_each(|id| client.await_version_2(id));
    let create = "CREATE TABLE IF NOT EXISTS f(id INTEGER PRIMARY KEY AUTOINCREMENT, x,
        at DEFAULT (unixepoch()), dice DEFAULT (random()))";
    let before = UNIX_EPOCH.elapsed().unwrap().as_secs();
    client.sql(1, "/execute", create);
    let floats = (1..200).map(|it| f64::from(it).sin() * 180.0);
    let floats: Vec<_> = floats.map(|it| json!([it])).collect();
    let insert =
        |(id, x): (usize, &Value)| json!(["REPLACE INTO f(id, x) VALUES(?, ?)", [id, x[0]]]);
    let request: Value = floats.iter().enumerate().map(insert).collect();
    client.retry(2, "/execute", &request.to_string());
    let response = client.retry(3, "/query", r#"[["SELECT x FROM f", []]]"#);
    let expected = json!({ "changes": 0, "columns": ["x"], "rows": floats });
    assert_eq!(response, expected);
    let tables = NODES.map(|id| client.sql(id, "/query", "SELECT * FROM f"));
    assert!(tables.iter().all(|it| *it == tables[0]));
    assert!(tables[0][0][2].as_u64().unwrap() >= before);
}

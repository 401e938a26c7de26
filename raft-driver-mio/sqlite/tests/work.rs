//! What the example's own checks and functions cost. These tests count work, because time varies.

use serde_json::json;

use crate::sql::{Db, command};

/// A call of SQLite's date function allocates several times, and a repeated result at most once.
#[test]
fn a_date_is_not_computed_again_for_each_row() {
    const ROWS: u64 = 500;
    let mut db = Db::new();
    let fill = format!(
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS})
        INSERT INTO log SELECT i FROM n"
    );
    db.apply(&[&fill]).unwrap();
    for call in [
        "datetime('now')",
        "date('now', '-1 day')",
        "time()",
        "julianday('2020-01-01')",
        "unixepoch('subsec')",
        "strftime('%Y', 'now')",
        "timediff('now', '2020-01-01')",
        "CURRENT_TIMESTAMP",
        "CURRENT_DATE",
        "CURRENT_TIME",
    ] {
        let sql = format!("DELETE FROM log WHERE v = {call} OR v = date('now', '+1 day')");
        let counts = allocation_counter::measure(|| _ = db.apply(&[&sql]).unwrap());
        assert!(counts.count_total < 3 * ROWS, "{call}: {counts:?}");
    }
}

#[test]
fn a_date_is_reused_only_for_the_same_call_at_the_same_time() {
    let mut db = Db::new();
    let calls = "SELECT date(), time(), date(2460000), date(2460000.0, '+1 day'), date('2460002'),
        strftime('%Y', '2020-01-01'), strftime('%Y2020-01-01'), strftime(1, 0), strftime(1.0, 0)";
    for (millis, day) in [(0, "1970-01-01"), (86_400_000, "1970-01-02")] {
        let mut command = command(&[calls]);
        command.unix_millis = Some(millis);
        let days = ["2023-02-24", "2023-02-25", "2023-02-26"];
        let formats = ["2020", "19702020-01-01", "1", "1.0"];
        let expected = [&[day, "00:00:00"][..], &days, &formats].concat();
        assert_eq!(db.run(command).unwrap().1, [json!(expected)]);
    }
}

/// The step limit also applies to each query of the example's checks. SQLite itself scans the
/// schema for each of these statements, which takes a few steps for each row, and more for `ALTER`.
#[test]
fn a_change_of_the_schema_does_not_examine_the_other_tables() {
    const TABLES: i32 = 100;
    let mut db = Db::new();
    for number in 0..TABLES {
        let create = format!("CREATE TABLE t{number}(a, b REFERENCES t, c REFERENCES t)");
        db.apply(&[&create]).unwrap();
    }
    let is_interrupted = |sql: &&str| {
        let mut command = command(&[sql]);
        command.max_steps = TABLES * if sql.starts_with("ALTER") { 80 } else { 10 };
        db.run(command).is_err()
    };
    let statements = [
        "CREATE TABLE new(a UNIQUE)",
        "CREATE TABLE IF NOT EXISTS new(a UNIQUE)",
        "CREATE INDEX i ON t0(a)",
        "CREATE VIEW v AS SELECT 1",
        "CREATE TRIGGER g AFTER INSERT ON t0 BEGIN SELECT 1; END",
        "ALTER TABLE t0 ADD d",
        "ALTER TABLE t0 RENAME d TO e",
        "ALTER TABLE t0 DROP e",
        "ALTER TABLE t1 RENAME TO other",
        "DROP TRIGGER g",
        "DROP VIEW v",
        "DROP INDEX i",
        "DROP TABLE t99",
    ];
    let interrupted = Vec::from_iter(statements.into_iter().filter(is_interrupted));
    assert_eq!(interrupted, [""; 0]);
}

#[test]
fn a_parent_is_recognized_however_its_name_is_quoted() {
    for (name, reference) in [
        ("parent", "PARENT"),
        ("[a\"b]", "\"a\"\"b\""),
        ("[a'b]", "'a''b'"),
        ("[a`b]", "`a``b`"),
    ] {
        let mut db = Db::new();
        db.apply(&[
            &format!("CREATE TABLE {name}(k INTEGER PRIMARY KEY)"),
            &format!("CREATE TABLE child(k REFERENCES {reference} ON DELETE CASCADE)"),
            &format!("INSERT INTO {name} VALUES(1)"),
            "INSERT INTO child VALUES(1)",
        ])
        .unwrap();
        let error = db.apply(&[&format!("DROP TABLE {name}")]).expect_err(name);
        assert!(error.contains("rows of child refer to"), "{error}");
    }
}

//! An index that SQLite gets wrong on every node stops none.

use serde_json::json;

use crate::sql::Db;

#[test]
fn a_default_is_rounded_in_two_ways() {
    let mut db = Db::empty();
    for sql in [
        "CREATE TABLE t(a)",
        "INSERT INTO t VALUES(1)",
        "ALTER TABLE t ADD b REAL DEFAULT 9007199254740993",
        "CREATE INDEX i ON t(b)",
        "UPDATE t SET a = 2",
        "DELETE FROM t WHERE a",
    ] {
        db.apply(&[sql]).unwrap();
    }
    db.commit();
    assert_eq!(db.query("SELECT count(*) FROM t"), Ok(json!([[0]])));
}

#[test]
fn an_entry_is_missing_again_after_the_rebuild() {
    let mut db = Db::empty();
    let index = "CREATE INDEX i ON t(b) WHERE json_quote(a) != a";
    db.apply(&["CREATE TABLE t(a, b)", index]).unwrap();
    let result = db.apply(&[
        "INSERT INTO t VALUES(json('[1]'), 1)",
        "DELETE FROM t WHERE b",
    ]);
    assert!(result.unwrap_err().contains("drop that index"));
    db.apply(&["DROP INDEX i"]).unwrap();
}

#[test]
fn an_entry_has_outlived_its_row() {
    let mut db = Db::empty();
    db.apply(&[
        "CREATE TABLE t(a, b, c)",
        "CREATE INDEX i ON t(b) WHERE length(json_quote(a)) = 3",
        "INSERT INTO t VALUES(json('[1]'), 1, 1)",
        "DELETE FROM t WHERE c",
    ])
    .unwrap();
    let result = db.apply(&["SELECT c FROM t WHERE b = 1 AND length(json_quote(a)) = 3"]);
    assert!(result.unwrap().1.is_empty());
    db.commit();
}

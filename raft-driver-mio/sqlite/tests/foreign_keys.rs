//! Deferred foreign keys, and rebuilding a table to which others refer.

use raft_driver_mio::raft_replica::Database;
use serde_json::json;

use crate::sql::Db;

const REBUILD: [&str; 4] = [
    "CREATE TABLE new(id INTEGER PRIMARY KEY, age CHECK(age > 0))",
    "INSERT INTO new SELECT * FROM users",
    "/* rebuild */ DROP TABLE IF EXISTS Users",
    "ALTER TABLE new RENAME TO users",
];
const DEFERRED: &str = "DEFERRABLE INITIALLY DEFERRED";

fn shop(action: &str) -> Db {
    let mut db = Db::empty();
    db.apply(&[
        // This must not stay in the cache as a statement that drops nothing.
        REBUILD[2],
        "CREATE TABLE users(id INTEGER PRIMARY KEY, age)",
        &format!("CREATE TABLE orders(user REFERENCES USERS {action})"),
        "INSERT INTO users VALUES(1, 30)",
        "INSERT INTO orders VALUES(1), (1)",
    ])
    .unwrap();
    db.commit();
    db
}

#[track_caller]
fn assert_violates(db: &mut Db, statements: &[&str]) {
    let error = db.apply(statements).unwrap_err();
    assert!(error.contains("FOREIGN KEY"), "{statements:?}: {error}");
}

#[test]
fn a_rebuild_keeps_the_rows_that_refer_to_the_table() {
    let actions = [
        "ON DELETE CASCADE",
        "ON DELETE SET NULL",
        "ON DELETE RESTRICT",
        "",
        DEFERRED,
    ];
    for action in actions {
        let mut db = shop(action);
        for _ in 0..2 {
            db.apply(&REBUILD).expect(action);
            assert_violates(&mut db, &["INSERT INTO orders VALUES(2)"]);
        }
        db.commit();
        assert_eq!(db.query("SELECT * FROM orders"), Ok(json!([[1], [1]])));
    }
}

#[test]
fn a_drop_that_leaves_orphans_fails() {
    let mut db = shop("ON DELETE CASCADE");
    let before = db.0.fingerprint().unwrap();
    assert_violates(&mut db, &["DROP TABLE users"]);
    assert_violates(&mut db, &[REBUILD[0], REBUILD[2], REBUILD[3]]);
    let rename = "ALTER TABLE users RENAME TO old";
    assert_violates(
        &mut db,
        &[rename, "CREATE TABLE users(id)", "DROP TABLE old"],
    );
    db.commit();
    assert_eq!(db.0.fingerprint().unwrap(), before);
    db.apply(&["DROP TABLE users", "DROP TABLE orders"])
        .unwrap();
}

#[test]
fn a_deletion_after_a_rebuild_still_cascades() {
    let mut db = shop("ON DELETE CASCADE");
    let output = db.apply(&[&REBUILD[..], &["DELETE FROM users", "SELECT * FROM orders"]].concat());
    assert!(output.unwrap().1.is_empty());
}

#[test]
fn deferred_keys_are_checked_at_the_end_of_each_request() {
    let (order, user) = (
        "INSERT INTO orders VALUES(2)",
        "INSERT INTO users VALUES(2, 1)",
    );
    for mut db in [shop(DEFERRED), shop(DEFERRED).restart()] {
        assert_violates(&mut db, &[order]);
        assert_violates(&mut db, &["DELETE FROM users"]);
        db.apply(&[order, user]).unwrap();
        db.apply(&["DROP TABLE orders", "SELECT nothing"])
            .unwrap_err();
        assert_violates(&mut db, &["UPDATE users SET id = 3 WHERE id = 2"]);
        db.commit();
        assert_eq!(db.query("SELECT * FROM orders"), Ok(json!([[1], [1], [2]])));
    }
}

/// SQLite's counter of violations misses the dropped table, and would fail the batch's commit.
#[test]
fn a_rebuild_may_resolve_a_deferred_violation() {
    let (mut db, order) = (shop(DEFERRED), "INSERT INTO orders VALUES(2)");
    assert_violates(&mut db, &[&[order], &REBUILD[..]].concat());
    let user = "INSERT INTO new VALUES(2, 1)";
    db.apply(&[order, REBUILD[0], REBUILD[1], user, REBUILD[2], REBUILD[3]])
        .unwrap();
    db.apply(&[order]).unwrap();
    db.commit();
}

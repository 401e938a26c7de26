//! Deferred foreign keys, and rebuilding a table to which others refer.

use raft_rusqlite::Error;

use crate::member::{Member, statements};

const CREATE: &str = "CREATE TABLE new(id INTEGER PRIMARY KEY, age CHECK(age > 0));";
const COPY: &str = "INSERT INTO new SELECT * FROM users;";
const REPLACE: &str = "/* rebuild */ DROP TABLE IF EXISTS Users; ALTER TABLE new RENAME TO users;";
const ORPHAN: &str = "INSERT INTO orders VALUES(2);";
const CASCADE: &str = "ON DELETE CASCADE";
const DEFERRED: &str = "DEFERRABLE INITIALLY DEFERRED";

fn shop(action: &str) -> Member {
    Member::new(&format!(
        "CREATE TABLE users(id INTEGER PRIMARY KEY, age); CREATE TABLE orders(user REFERENCES USERS {action});
        INSERT INTO users VALUES(1, 30); INSERT INTO orders VALUES(1), (1)"
    ))
}

#[track_caller]
fn assert_violates(result: Result<String, Error>) {
    let error = result.unwrap_err();
    assert!(error.to_string().contains("FOREIGN KEY"), "{error}");
}

#[test]
fn a_rebuild_keeps_the_rows_that_refer_to_the_table() {
    for action in [
        CASCADE,
        "ON DELETE SET NULL",
        "ON DELETE RESTRICT",
        "",
        DEFERRED,
    ] {
        let mut db = shop(action);
        for _ in 0..2 {
            db.migrate(&[CREATE, COPY, REPLACE].concat()).expect(action);
            assert_violates(db.execute(ORPHAN));
        }
        assert_eq!(db.query("SELECT * FROM orders").unwrap(), "1 1");
    }
}

#[test]
fn a_drop_that_leaves_orphans_fails() {
    let mut db = shop(CASCADE);
    let before = db.fingerprint();
    assert_violates(db.migrate("DROP TABLE users"));
    assert_violates(db.migrate(&[CREATE, REPLACE].concat()));
    assert_violates(
        db.migrate("ALTER TABLE users RENAME TO old; CREATE TABLE users(id); DROP TABLE old"),
    );
    assert_eq!(db.fingerprint(), before);
    db.migrate("DROP TABLE users; DROP TABLE orders").unwrap();
}

#[test]
fn a_parent_is_recognized_however_its_name_is_quoted() {
    for (name, reference) in [
        (r#"[a"b]"#, r#""a""b""#),
        ("[a'b]", "'a''b'"),
        ("[a`b]", "`a``b`"),
    ] {
        let mut db = Member::new(&format!(
            "CREATE TABLE {name}(k INTEGER PRIMARY KEY); CREATE TABLE child(k REFERENCES {reference} {CASCADE});
            INSERT INTO {name} VALUES(1); INSERT INTO child VALUES(1)"
        ));
        assert_violates(db.migrate(&format!("DROP TABLE {name}")));
    }
}

#[test]
fn a_deletion_after_a_rebuild_still_cascades() {
    let mut db = shop(CASCADE);
    db.migrate(&[CREATE, COPY, REPLACE, "DELETE FROM users"].concat())
        .unwrap();
    assert_eq!(db.query("SELECT * FROM orders").unwrap(), "");
}

#[test]
fn deferred_keys_are_checked_at_the_end_of_each_call() {
    for mut db in [shop(DEFERRED), shop(DEFERRED).restart()] {
        assert_violates(db.execute(ORPHAN));
        assert_violates(db.execute("DELETE FROM users"));
        db.apply(statements(&[ORPHAN, "INSERT INTO users VALUES(2, 1)"]))
            .unwrap();
        db.migrate("DROP TABLE orders; SELECT nothing").unwrap_err();
        assert_violates(db.execute("UPDATE users SET id = 3 WHERE id = 2"));
        assert_eq!(db.query("SELECT * FROM orders").unwrap(), "1 1 2");
    }
}

/// SQLite's counter of violations misses the dropped table, and would fail the batch's commit.
#[test]
fn a_rebuild_may_resolve_a_deferred_violation() {
    let mut db = shop(DEFERRED);
    assert_violates(db.migrate(&[ORPHAN, CREATE, COPY, REPLACE].concat()));
    let parent = "INSERT INTO new VALUES(2, 1);";
    db.migrate(&[ORPHAN, CREATE, COPY, parent, REPLACE].concat())
        .unwrap();
    db.execute(ORPHAN).unwrap();
    db.commit();
}

//! `last_insert_rowid()` and `changes()` are right or refused.

use raft_rusqlite::{Command, Db, Statement};

use crate::member::{App, Member, assert_refused, owned, rows, statements, with_revision};

const PLAIN: &str = "CREATE TABLE t(v); CREATE TABLE changes(n, after DEFAULT (last_insert_rowid())); CREATE VIEW latest AS SELECT last_insert_rowid()";
const SEARCH: &str = "CREATE VIRTUAL TABLE f USING fts5(v);
    CREATE TRIGGER indexed AFTER INSERT ON t WHEN new.v > '' BEGIN INSERT INTO f VALUES(new.v); END";
const INDEXED: &str = "INSERT INTO t VALUES('a'), ('b'), ('c')";
const COUNT: &str = "INSERT INTO changes(n) SELECT changes() WHERE json('1') RETURNING n";
const LOGS: &str =
    "CREATE TRIGGER logs BEFORE DELETE ON t BEGIN INSERT INTO changes(n) VALUES(changes()); END";
const LOGGED: &str = "DELETE FROM t WHERE v = 'a'";
const REVISION: &str = "SELECT revision FROM raft_versions";

fn member() -> Member {
    Member::new(&format!("{PLAIN}; {SEARCH}"))
}

fn list(all: &[&str]) -> Vec<Statement> {
    Vec::from_iter(all.iter().map(|sql| Statement::new(sql, ()).unwrap()))
}

#[test]
fn a_query_and_the_first_statement_of_a_call_have_no_counters() {
    let db = Db::temporary().unwrap();
    db.migrate(&[PLAIN]).unwrap();
    db.execute(INDEXED, ()).unwrap();
    for sql in [
        "SELECT LAST_INSERT_ROWID()",
        "SELECT changes ( )",
        "SELECT total_changes()",
        "SELECT * FROM latest",
    ] {
        assert_refused(db.read(|connection| rows(connection, sql)), "RETURNING");
    }
    for sql in [
        "SELECT [changes]/**/()",
        "INSERT INTO t VALUES(last_insert_rowid())",
    ] {
        assert_refused(db.execute(sql, ()), "RETURNING");
    }
    for sql in [
        "INSERT INTO changes(n) VALUES('it''s changes()') -- changes()",
        "INSERT INTO t VALUES(0) RETURNING last_insert_rowid()",
        "INSERT INTO t VALUES(0), (last_insert_rowid())",
    ] {
        db.execute(sql, ()).unwrap();
    }
    assert_eq!(
        db.read(|connection| rows(connection, "SELECT count(after) FROM changes"))
            .unwrap(),
        "1"
    );
}

#[test]
fn changes_is_refused_where_it_would_count_the_rows_of_a_search_index() {
    let procedure = |all| Command::call(App::Careless(owned(all)));
    for (script, command) in [
        ("", statements(&[INDEXED, COUNT])),
        ("", procedure(&[INDEXED, COUNT])),
        (
            "CREATE VIEW latest_count AS SELECT changes()",
            procedure(&[
                INDEXED,
                "INSERT INTO changes(n) SELECT * FROM latest_count WHERE json('1')",
            ]),
        ),
        (
            "CREATE TRIGGER logs BEFORE DELETE ON t WHEN changes() != 3 BEGIN INSERT INTO changes(n) VALUES(0); END",
            procedure(&[INDEXED, LOGGED]),
        ),
        (
            "",
            Command::migration(
                9,
                &format!(
                    "{INDEXED}; CREATE TABLE copy AS SELECT changes() FROM t LIMIT 1; INSERT INTO changes(n) SELECT * FROM copy"
                ),
            ),
        ),
        ("", Command::migration(9, &format!("{INDEXED}; {COUNT}"))),
        (LOGS, with_revision(0, statements(&[INDEXED, LOGGED]))),
    ] {
        let mut member = member();
        member.migrate(script).unwrap();
        assert_refused(member.apply(command.clone()), "RETURNING");
        assert_eq!(member.query("SELECT count(*) FROM t").unwrap(), "0");
        // An entry of an earlier release keeps its wrong count, which the other members have
        // stored.
        member.apply(with_revision(1, command)).unwrap();
        assert_eq!(member.query("SELECT n = 3 FROM changes").unwrap(), "0");
    }
}

#[test]
fn changes_works_wherever_it_is_right() {
    let mut member = member();
    for (all, expected) in [
        (&["INSERT INTO t VALUES(1), (2)", COUNT][..], "2:;1:2"),
        (&[INDEXED, "SELECT changes()"], "3:;0:3"),
        (
            &[
                INDEXED,
                "UPDATE t SET v = 0 WHERE v = 2 AND json('1')",
                COUNT,
            ],
            "3:;1:;1:1",
        ),
    ] {
        assert_eq!(member.apply(statements(all)).unwrap(), expected);
    }
}

#[test]
fn only_a_list_that_can_meet_the_wrong_count_has_revision_3() {
    let db = Db::<App>::temporary_with_procedures().unwrap();
    let revision = || db.read(|connection| rows(connection, REVISION)).unwrap();
    db.migrate(&[PLAIN]).unwrap();
    db.transaction(list(&[INDEXED, COUNT])).unwrap();
    db.migrate(&[PLAIN, SEARCH]).unwrap();
    let procedure = App::Run(owned(&[INDEXED, COUNT]));
    assert_refused(db.call(procedure), "RETURNING on an ordinary table");
    db.migrate(&[PLAIN, SEARCH, LOGS]).unwrap();
    assert_refused(db.transaction(list(&[INDEXED, LOGGED])), "RETURNING");
    assert_eq!(revision(), "1");
    db.transaction(list(&["DELETE FROM changes", COUNT]))
        .unwrap();
    assert_eq!(revision(), "3");
}

#[test]
fn last_insert_rowid_is_refused_after_a_search_index_has_set_it() {
    const NEW: &str = "INSERT INTO t(rowid, v) VALUES(77, 'a')";
    const LAST: &str = "SELECT last_insert_rowid()";
    let db = Db::<App>::temporary_with_procedures().unwrap();
    db.migrate(&[PLAIN, SEARCH]).unwrap();
    let wrong = [NEW, "UPDATE OR FAIL main.[f] SET v = 'b'", LAST];
    assert_refused(db.transaction(list(&wrong)), "RETURNING");
    assert_refused(db.call(App::Run(owned(&wrong))), "RETURNING");
    let right = ["DELETE FROM f", NEW, "UPDATE t SET v = 'f'", LAST];
    assert!(
        db.call(App::Run(owned(&right)))
            .unwrap()
            .ends_with(r#""77"] 77"#)
    );
    db.execute("DELETE FROM t", ()).unwrap();
    let outcomes = db.transaction(list(&right)).unwrap();
    assert_eq!(outcomes[3].row(|row| row.get(0)), Ok(77));
}

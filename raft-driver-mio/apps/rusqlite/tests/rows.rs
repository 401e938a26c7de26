//! Writes that SQLite 3.53.2 has got wrong, and results that the move to a newer engine must keep.

use std::assert_matches;

use raft_driver_mio::Database;
use raft_rusqlite::{Command, Error, Statement};
use rusqlite::types::{Assign, ToSql};
use serde_json::json;

use crate::member::{App, Member, assert_refused, at, owned, with_revision};

#[test]
fn these_writes_store_the_right_rows() {
    for (schema, writes, expected) in [
        (
            "CREATE TABLE t(n INTEGER) STRICT",
            &["INSERT INTO t VALUES(1), ('two')"][..],
            "",
        ),
        (
            "CREATE TABLE t(k PRIMARY KEY, n INTEGER); INSERT INTO t VALUES(1, 20)",
            &[
                "INSERT INTO t VALUES(1, '5') ON CONFLICT DO UPDATE SET n = excluded.n WHERE excluded.n > 10",
            ],
            "1|20",
        ),
        (
            "CREATE TABLE t(v BLOB) STRICT; CREATE TABLE s(v BLOB); INSERT INTO s VALUES('text')",
            &["INSERT INTO t SELECT * FROM s"],
            "",
        ),
        (
            "CREATE TABLE t(a, b)",
            &["INSERT INTO t VALUES(date('2027-01-05', '+24:00'), typeof(substr(x'', 1)))"],
            "2027-01-06|blob",
        ),
    ] {
        let mut member = Member::new(schema);
        member
            .apply(Command::call(App::Careless(owned(writes))))
            .unwrap();
        assert_eq!(
            member.query("SELECT * FROM t").unwrap(),
            expected,
            "{writes:?}"
        );
    }
}

/// These are the results that 0.1.8 stores.
#[test]
fn an_entry_keeps_the_result_that_our_rules_can_preserve() {
    let rowid = "migration 2: ALTER TABLE cannot add, rename or drop a column named rowid, oid, _rowid_, true or false: rebuild the table";
    let temp = "migration 2: a TEMP object would exist on only one connection: use an ordinary table, or WITH";
    let comment = "migration 2: error in table t after add column: incomplete input";
    let migration = |script| Command::migration(2, script);
    let run = |sql| Command::call(App::Run(owned(&[sql])));
    for (command, expected) in [
        (
            crate::member::statements(&["", "; -- nothing", "/* nor here"]),
            json!({"Ok": {"Sql": [{"changes": 0}, {"changes": 0}, {"changes": 0}]}}),
        ),
        (
            migration("ALTER TABLE t ADD b -- note\n;"),
            json!({"Err": {"Sql": [1, comment]}}),
        ),
        (
            migration("ALTER TABLE t ADD b /* note"),
            json!({"Err": {"Sql": [1, comment]}}),
        ),
        (
            migration("ALTER TABLE t ADD b -- note"),
            json!({"Err": {"Sql": [1, comment]}}),
        ),
        (
            migration("ALTER TABLE t ADD b DEFAULT '--'; -- note"),
            json!({"Ok": "Migrated"}),
        ),
        (
            migration("ALTER TABLE t RENAME a TO b -- add"),
            json!({"Ok": "Migrated"}),
        ),
        (
            migration("ALTER TABLE t ADD oid"),
            json!({"Err": {"Refused": rowid}}),
        ),
        (
            migration("ALTER TABLE t RENAME a TO rowid"),
            json!({"Err": {"Refused": rowid}}),
        ),
        (
            migration("CREATE TEMP TABLE x(a); DROP TABLE x"),
            json!({"Err": {"Refused": temp}}),
        ),
        (
            run("INSERT INTO t VALUES(zeroblob(7e7))"),
            json!({"Err": {"Sql": [18, "string or blob too big"]}}),
        ),
    ] {
        let mut member = Member::new("CREATE TABLE t(a)");
        let result = member.db.apply(with_revision(1, command.clone()), &at(2));
        assert_eq!(json!(result.unwrap()), expected, "{command:?}");
    }
}

#[test]
fn the_refusal_names_what_has_ended_the_transaction_of_a_procedure() {
    let mut member = Member::new("CREATE TABLE t(a UNIQUE)");
    member.execute("INSERT INTO t VALUES(1)").unwrap();
    let mut ignore = |sql| {
        let call = App::Careless(owned(&[sql, "INSERT INTO t VALUES('rollback')"]));
        member.apply(Command::call(call))
    };
    let error = ignore("INSERT INTO t VALUES(zeroblob(7e7))").unwrap_err();
    assert_matches!(
        &error,
        Error::Refused(message) if message.contains("too big") && !message.contains("ROLLBACK"),
        "{error}"
    );
    assert_refused(ignore("INSERT OR ROLLBACK INTO t VALUES(1)"), "ROLLBACK");
    assert_eq!(member.query("SELECT * FROM t").unwrap(), "1");
}

#[test]
fn an_application_can_implement_to_sql() {
    enum Price {
        Cents(i64),
        Unset,
        Invalid,
    }
    impl ToSql for Price {
        fn to_sql(&self, target: Assign) -> rusqlite::Result<()> {
            match self {
                Price::Cents(cents) => format!("{cents} ct").to_sql(target),
                Price::Unset => Ok(()),
                Price::Invalid => Err(rusqlite::Error::ToSqlConversionFailure("no price".into())),
            }
        }
    }
    let error = Statement::new("SELECT ?", [Price::Invalid]).unwrap_err();
    assert_eq!(error.to_string(), "no price");
    let statement =
        Statement::new("SELECT ?, ?, ?", (Price::Cents(5), Price::Unset, -0.0)).unwrap();
    let result = Member::new("").apply(Command::transaction([statement]));
    assert_eq!(result.unwrap(), "0:5 ct|NULL|-0.0");
}

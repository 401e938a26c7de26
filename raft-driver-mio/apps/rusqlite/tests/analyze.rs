//! `ANALYZE` in a write, which is all that revision 2 adds, and the plans of writes.

use raft_driver_mio::Database;
use raft_rusqlite::{Command, Db, Statement};
use serde_json::json;

use crate::cluster::{Cluster, NODES};
use crate::member::{App, Member, assert_refused, at, owned, series, show, statements};

const PLAN: &str = "EXPLAIN QUERY PLAN SELECT note FROM parts WHERE kind = 1 AND serial = 7";
const REVISION: &str = "SELECT revision FROM raft_versions";

fn schema() -> String {
    format!(
        "CREATE TABLE parts(kind, serial, note); CREATE INDEX selective ON parts(serial); CREATE INDEX useless ON parts(kind);
        {} INSERT INTO parts SELECT 1, i, '' FROM s",
        series(500)
    )
}

fn plan(member: &mut Member) -> String {
    member.commit();
    member
        .db
        .read(|connection| connection.query_row(PLAN, [], show))
        .unwrap()
}

#[test]
fn analyze_reaches_the_readers_and_skips_our_tables() {
    let mut member = Member::new(&schema());
    member
        .apply(statements(&["ANALYZE", "SELECT wrong"]))
        .unwrap_err();
    assert!(plan(&mut member).contains("useless"));
    assert_eq!(member.query(REVISION).unwrap(), "1");
    assert_eq!(member.execute("/* nightly */ analyze;").unwrap(), "0:");
    assert!(plan(&mut member).contains("selective"));
    assert_eq!(member.query(REVISION).unwrap(), "2");
    assert_eq!(
        member
            .query("SELECT DISTINCT tbl FROM sqlite_stat1")
            .unwrap(),
        "parts"
    );

    // Only the statistics change this time, and no table is created for them.
    member
        .execute("UPDATE parts SET kind = serial, serial = 7")
        .unwrap();
    member.execute("ANALYZE parts").unwrap();
    assert!(plan(&mut member).contains("useless"));
}

#[test]
fn analyze_allows_nothing_else() {
    let mut member = Member::new(&schema());
    let before = member.fingerprint();
    for (all, reason) in [
        (&["ANALYZE; DROP TABLE parts"][..], "`transaction`"),
        (&["ANALYZE", "DROP TABLE parts"], "`migrate`"),
        (&["ANALYZE", "DELETE FROM sqlite_stat1"], "`migrate`"),
        (
            &["ANALYZE; PRAGMA defer_foreign_keys = 1"],
            "only a migration",
        ),
        (&["ANALYZE raft_progress"], "reserved"),
        (&["ANALYZE temp"], "TEMP"),
        (&["PRAGMA optimize"], "ANALYZE"),
    ] {
        assert_refused(member.apply(statements(all)), reason);
    }
    assert_refused(member.query("PRAGMA optimize"), "ANALYZE");
    assert_eq!(member.fingerprint(), before);
    member.execute("ANALYZE").unwrap();
    assert_refused(
        member.apply(Command::call(App::Run(owned(&["ANALYZE"])))),
        "use `execute`",
    );
}

#[test]
fn only_analyze_carries_revision_2_and_stored_refusals_keep_their_words() {
    let encode = |command: Command<App>| serde_json::to_value(command).unwrap();
    assert_eq!(encode(statements(&["SELECT 1", "ANALYZE"]))["revision"], 2);
    assert_eq!(
        encode(statements(&["SELECT 'analyze'", "analyzer"]))["revision"],
        1
    );
    assert_eq!(encode(Command::migration(1, "ANALYZE"))["revision"], 1);
    for (sql, reason) in [
        (
            "ANALYZE",
            "only a migration can run CREATE, ALTER, DROP, ANALYZE or REINDEX, or change statistics: use `migrate`",
        ),
        (
            "PRAGMA optimize",
            "PRAGMA optimize concerns one connection or one file: leave it out, or use `read` to query it",
        ),
    ] {
        let mut old = encode(statements(&[sql]));
        old["revision"] = 1.into();
        let result = Member::new(&schema())
            .db
            .apply(serde_json::from_value(old).unwrap(), &at(2));
        assert_eq!(json!(result.unwrap()), json!({"Err": {"Refused": reason}}));
    }
}

#[test]
fn analyze_reaches_every_member() {
    let cluster = Cluster::new();
    let all = NODES.map(|id| Db::open(cluster.settings(id)).unwrap());
    let plan = |db: &Db| db.query(PLAN, (), show).unwrap().concat();
    all[0].migrate(&[&schema()]).unwrap();
    assert!(all.iter().all(|db| plan(db).contains("useless")));
    all[1].execute("ANALYZE", ()).unwrap();
    assert!(all.iter().all(|db| plan(db).contains("selective")));
}

/// The table "Indexes in a write" of the reference. A hundred scans exceed the limit on steps.
#[test]
fn a_write_uses_these_indexes_only_without_a_parameter() {
    let mut member = Member::new(&format!(
        "CREATE TABLE t(state, path TEXT UNIQUE, name TEXT COLLATE NOCASE UNIQUE, doc);
        CREATE INDEX waiting ON t(state) WHERE state = 'new'; CREATE INDEX kinds ON t(doc ->> 'kind');
        {} INSERT INTO t SELECT 'done', i, i, '{{}}' FROM s",
        series(2000)
    ));
    let mut run = |condition: &str, value: &str| {
        let sql = format!("DELETE FROM t WHERE {condition} AND ?1 NOTNULL");
        member.apply(Command::transaction(vec![
            Statement::new(&sql, [value])
                .unwrap();
            100
        ]))
    };
    for (scans, value, searches) in [
        ("state = ?1", "new", "state = 'new'"),
        ("doc ->> ?1 = 1", "kind", "doc ->> 'kind' = 1"),
        (
            "path GLOB ?1",
            "a*",
            "path >= ?1 AND path < ?1 || char(0x10ffff)",
        ),
        (
            "name LIKE ?1",
            "a%",
            "name >= ?1 AND name < ?1 || char(0x10ffff)",
        ),
    ] {
        assert_refused(run(scans, value), "steps");
        run(searches, value).unwrap();
    }
}

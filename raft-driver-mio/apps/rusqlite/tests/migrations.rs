//! TEMP tables in a script, and the rehearsal that precedes the proposals.

use raft_rusqlite::{Command, Db};

use crate::member::{App, Member, assert_refused, rows, series};

const TAGS: &str = "CREATE TABLE tags(name); INSERT INTO tags VALUES('a'), ('a'), ('b')";
const DISTINCT: &str = "CREATE TEMPORARY TABLE kept AS SELECT DISTINCT name FROM tags; CREATE INDEX names ON kept(name);
    DELETE FROM tags; INSERT INTO tags SELECT * FROM kept; DROP TABLE kept";
const LOCAL_DAY: &str = "CREATE TABLE visits(page, day DEFAULT (date('now', 'localtime')))";

fn open() -> Db<App> {
    Db::temporary_with_procedures().unwrap()
}

fn query(db: &Db<App>, sql: &str) -> String {
    db.read(|connection| rows(connection, sql)).unwrap()
}

#[test]
fn only_a_script_with_a_temp_table_needs_revision_3() {
    let db = open();
    let weather = "CREATE TABLE weather(temp)";
    db.migrate(&[TAGS, weather]).unwrap();
    assert_refused(
        db.migrate(&[TAGS, weather, "CREATE TEMP TABLE kept(a)"]),
        "migration 3: the TEMP table kept",
    );
    assert_eq!(query(&db, "SELECT revision FROM raft_versions"), "1");
    db.migrate(&[TAGS, weather, DISTINCT]).unwrap();
    assert_eq!(query(&db, "SELECT * FROM tags"), "a b");
    assert_eq!(query(&db, "SELECT revision FROM raft_versions"), "3");
}

#[test]
fn a_script_leaves_nothing_on_its_connection() {
    let mut member = Member::new(TAGS);
    for (script, reason) in [
        ("CREATE TABLE temp.x(a)", "the TEMP table x would remain"),
        (
            "CREATE TEMP TABLE x AS SELECT 1 a, 1 a, 1 a, 1 a, 1 a, 1 a; DROP TABLE x",
            "same name",
        ),
        (
            "CREATE TEMP TABLE x(k INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE x",
            "AUTOINCREMENT",
        ),
        (
            "CREATE TEMP TABLE x(a); ALTER TABLE x ADD b; DROP TABLE x",
            "TEMP",
        ),
        (
            "CREATE TEMP TABLE pragma_table_list(a); DROP TABLE pragma_table_list",
            "TEMP",
        ),
        ("CREATE TEMP VIEW x AS SELECT 1; DROP VIEW x", "TEMP"),
        (
            "CREATE TEMP TRIGGER x AFTER INSERT ON tags BEGIN SELECT 1; END; DROP TRIGGER x",
            "TEMP",
        ),
        (
            "CREATE VIRTUAL TABLE temp.x USING fts4(a); DROP TABLE x",
            "TEMP",
        ),
    ] {
        assert_refused(member.migrate(script), reason);
        assert_eq!(
            member
                .execute("SELECT count(*) FROM temp.sqlite_schema")
                .unwrap(),
            "0:2"
        );
    }
    // Undoing a later command of the batch repeats the script.
    member.migrate(DISTINCT).unwrap();
    member.execute("SELECT wrong").unwrap_err();
    assert_eq!(member.query("SELECT * FROM tags").unwrap(), "a b");
}

#[test]
fn a_temp_table_does_not_hide_the_children_of_a_dropped_table() {
    let mut member = Member::new(
        "CREATE TABLE p(k INTEGER PRIMARY KEY); CREATE TABLE c(k REFERENCES p ON DELETE CASCADE);
        INSERT INTO p VALUES(1); INSERT INTO c VALUES(1)",
    );
    let rebuild = "CREATE TEMP TABLE c AS SELECT * FROM p; DROP TABLE p; CREATE TABLE p(k INTEGER PRIMARY KEY, v);
        INSERT INTO p(k) SELECT * FROM temp.c; DROP TABLE temp.c";
    member.migrate(rebuild).unwrap();
    assert_eq!(member.query("SELECT * FROM c").unwrap(), "1");
}

#[test]
fn a_list_that_would_make_writes_fail_is_refused_before_any_script_runs() {
    let db = open();
    let trigger = |step| format!("CREATE TRIGGER x AFTER DELETE ON tags BEGIN {step}; END");
    let view = "CREATE VIEW today AS SELECT datetime('now', 'UTC') AS at";
    for (script, reason) in [
        (
            LOCAL_DAY,
            "an INSERT into visits would fail afterwards: a write cannot use the host's time zone",
        ),
        (
            "ALTER TABLE tags ADD at CHECK(at < strftime('%s', 'now', '+1 day', 'localtime'))",
            "time zone",
        ),
        (
            "CREATE TABLE x(a DEFAULT (sqlite_version()))",
            "sqlite_version() is not deterministic",
        ),
        (
            "CREATE TABLE x(a DEFAULT (uuid()))",
            "unknown function: uuid()",
        ),
        (
            "CREATE TABLE x(a, day AS (date(a, 'localtime')))",
            "migration 2: ",
        ),
        (
            "CREATE INDEX x ON tags(date(name, 'localtime'))",
            "migration 2: ",
        ),
        (
            "CREATE TABLE x(a REFERENCES missing)",
            "no such table: main.missing",
        ),
        (
            &trigger("INSERT INTO tags VALUES(date(old.name, 'localtime'))"),
            "a DELETE from tags",
        ),
        (&trigger("SELECT total_changes()"), "total_changes()"),
        (&trigger("DELETE FROM missing"), "no such table"),
        (
            &format!(
                "{view}; {}",
                trigger("INSERT INTO tags SELECT * FROM today")
            ),
            "time zone",
        ),
        ("ALTER TABLE tags ADD b -- note", "put the semicolon before"),
    ] {
        assert_refused(db.migrate(&[TAGS, script]), reason);
        assert_eq!(query(&db, "SELECT count(*) FROM raft_migrations"), "0");
    }
    // The script that should remove the default has a mistake.
    let error = db.migrate(&[LOCAL_DAY, "DROP TABLE visit"]).unwrap_err();
    assert_eq!(error.to_string(), "migration 2: no such table: visit");
    assert_eq!(query(&db, "SELECT count(*) FROM raft_migrations"), "0");
}

#[test]
fn the_rehearsal_accepts_every_schema_that_works() {
    let db = open();
    let scripts = [
        LOCAL_DAY,
        "CREATE TABLE child(k REFERENCES parent)",
        "CREATE TABLE parent(k INTEGER PRIMARY KEY AUTOINCREMENT, zone DEFAULT 'localtime', at DEFAULT (datetime('now', '+2 hours')),
            token DEFAULT (randomblob(8)), n DEFAULT (twice(2)), double AS (k * 2), CHECK(date(at) != 'utc' AND zone IN ('utc', 'localtime')));
        CREATE VIEW shown AS SELECT k, datetime(at, 'localtime') AS at FROM parent;
        CREATE TRIGGER adds INSTEAD OF INSERT ON shown BEGIN INSERT INTO parent(k) VALUES(new.k); END;
        CREATE TRIGGER links AFTER INSERT ON parent BEGIN INSERT INTO child SELECT k FROM shown WHERE k = new.k; END;
        CREATE VIRTUAL TABLE f USING fts5(a); CREATE VIRTUAL TABLE r USING rtree(id, x, y)",
        "ALTER TABLE visits DROP day",
    ];
    db.migrate(&scripts).unwrap();
    db.execute("INSERT INTO shown(k) VALUES(1)", ()).unwrap();
    // These need the rows, or SQLite's own tables.
    let later = [
        "INSERT INTO child VALUES(1); UPDATE sqlite_sequence SET seq = 9; ANALYZE",
        "DELETE FROM sqlite_stat1; CREATE TABLE copy AS SELECT * FROM f, r",
        "CREATE TABLE share AS SELECT json(iif(count(*), '1', '{')) FROM child",
    ];
    db.migrate(&[&scripts[..], &later].concat()).unwrap();
    assert_eq!(query(&db, "SELECT count(*) FROM raft_migrations"), "7");
}

#[test]
fn the_rehearsal_computes_no_rows() {
    let endless = format!(
        "CREATE TABLE n AS {} SELECT * FROM s",
        series(u32::MAX.into())
    );
    assert_refused(open().migrate(&[&endless, LOCAL_DAY]), "time zone");
}

#[test]
fn a_fault_of_a_script_that_has_run_blocks_no_later_one() {
    let db = open();
    let first = format!("{LOCAL_DAY}; CREATE TABLE links(page REFERENCES visits(page))");
    let old = db.member().propose(Command::migration(1, &first));
    old.unwrap().unwrap();
    let rename = "ALTER TABLE visits RENAME TO hits";
    db.migrate(&[&first, rename]).unwrap();
    assert_refused(db.migrate(&[&first, rename, LOCAL_DAY]), "time zone");
}

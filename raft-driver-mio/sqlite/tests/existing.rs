//! Databases that the example has not created.

use raft_sqlite::Sqlite;
use rusqlite::Connection;
use tempfile::TempDir;

#[test]
fn an_unsafe_file_is_refused_only_at_its_first_start() {
    for script in [
        "CREATE INDEX culprit ON t(date(v))",
        "CREATE VIRTUAL TABLE culprit USING fts4(a)",
        "CREATE TABLE culprit(oid)",
        "CREATE TABLE culprit(a); INSERT INTO culprit(rowid) VALUES(9223372036854775807)",
    ] {
        let dir = TempDir::new().unwrap();
        let run = |sql| {
            let db = Connection::open(dir.path().join("0.sqlite"));
            db.unwrap().execute_batch(sql).unwrap();
        };
        run(
            "CREATE TABLE t(k INTEGER PRIMARY KEY AUTOINCREMENT, v); CREATE INDEX i ON t(lower(v))",
        );
        Sqlite::open(dir.path()).unwrap();
        run(script);
        let error = Sqlite::open(dir.path()).err().expect(script);
        assert!(error.to_string().contains("culprit"), "{error}");
        run("INSERT INTO raft_progress VALUES(1, x'01')");
        Sqlite::open(dir.path()).unwrap();
    }
}

//! Existing files, backups, exports, and the directory of a member.

use std::{collections::BTreeMap, fs, path::Path, path::PathBuf, thread};

use raft_driver_mio::Database;
use raft_rusqlite::{Connection, Db, Sqlite};
use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;

use crate::cluster::{Cluster, stop};
use crate::member::{App, Member, assert_refused, rows, series};
use crate::random_sql::Dice;

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = fs::read_dir(dir)
        .unwrap()
        .map(|result| result.unwrap().path());
    files
        .filter_map(|path| Some((path.clone(), fs::read(path).ok()?)))
        .collect()
}

/// Leaves the changes in the write-ahead log, like a program that has crashed.
fn write(file: &Path, script: &str) {
    let db = Connection::open(file).unwrap();
    db.create_collation("unknown", Ord::cmp).unwrap();
    db.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)
        .unwrap();
    db.execute_batch(&format!("PRAGMA journal_mode = WAL; {script}"))
        .unwrap();
}

#[test]
fn an_existing_file_and_then_a_backup_start_a_cluster() {
    const MIGRATIONS: &[&str] = &["INSERT INTO notes VALUES('fox 3')",
    // Neither table passes SQLite's integrity check.
    "CREATE TABLE a AS SELECT '' AS doc; ALTER TABLE a ADD x TEXT AS (doc ->> 'x');
        CREATE TABLE b(doc); CREATE INDEX i ON b(json_array(doc)); INSERT INTO b VALUES(json('[1]'))"];
    let cluster = Cluster::new();
    let file = cluster.path("app.db");
    let backup = cluster.path("backup.db");
    write(
        &file,
        "CREATE TABLE notes(body); CREATE VIRTUAL TABLE search USING fts5(body, content = notes);
        CREATE TRIGGER added AFTER INSERT ON notes BEGIN INSERT INTO search(rowid, body) VALUES(new.rowid, new.body); END;
        CREATE VIRTUAL TABLE places USING rtree(id, x, y); CREATE TABLE ids(id INTEGER PRIMARY KEY AUTOINCREMENT);
        INSERT INTO notes(rowid, body) VALUES(10, 'fox 1'), (20, 'fox 2'); PRAGMA user_version = 7; ANALYZE",
    );
    let before = contents(&cluster.path(""));
    let found = |db: &Db| {
        db.read(|connection| {
            rows(
                connection,
                "SELECT search.rowid, body, user_version FROM search('fox'), pragma_user_version",
            )
        })
        .unwrap()
    };
    let start = |name, file| {
        let db = Db::open_from(cluster.alone(name), file).unwrap();
        db.migrate(MIGRATIONS).unwrap();
        assert_eq!(found(&db), "10|fox 1|7 20|fox 2|7 21|fox 3|7");
        db
    };
    stop(start("old", &file));
    assert!(contents(&cluster.path("")) == before);

    write(&file, "DROP TABLE search");
    let db = start("old", &file);
    assert_eq!(
        db.read(|connection| rows(connection, "PRAGMA auto_vacuum"))
            .unwrap(),
        "2"
    );
    db.backup(&backup).unwrap();
    assert!(
        db.backup(&backup)
            .unwrap_err()
            .to_string()
            .contains("exists")
    );
    let plain = Connection::open(&backup).unwrap();
    assert_eq!(
        rows(
            &plain,
            "SELECT * FROM pragma_journal_mode, pragma_integrity_check('notes')"
        )
        .unwrap(),
        "delete|ok"
    );
    assert_eq!(
        std::os::unix::fs::MetadataExt::mode(&backup.metadata().unwrap()) & 0o777,
        0o600
    );
    start("new", &backup);

    stop(db);
    let survivor = cluster.path("old/db/0.sqlite");
    crate::cluster::until(|| !cluster.path("old/db/0.sqlite-wal").exists());
    start("recovered", &survivor);
}

#[test]
fn a_backup_of_the_member_starts_a_cluster_unless_it_is_damaged() {
    const MIGRATIONS: &[&str] = &["CREATE TABLE t(v); INSERT INTO t VALUES(zeroblob(200000))"];
    let cluster = Cluster::new();
    let old = Db::open(cluster.alone("old")).unwrap();
    let file = cluster.path("backup");
    old.migrate(MIGRATIONS).unwrap();
    old.member().backup(&file).unwrap();
    stop(old);
    let start = |bytes: &[u8]| {
        fs::write(&file, bytes).unwrap();
        Db::open_from(cluster.alone("new"), &file)
    };
    let intact = fs::read(&file).unwrap();
    for offset in [8, 30, intact.len() / 2, intact.len() - 1] {
        let mut changed = intact.clone();
        changed[offset] ^= 1;
        assert_refused(start(&changed), "use another copy");
        assert_refused(start(&intact[..offset]), "use another copy");
    }
    let new = start(&intact).unwrap();
    new.migrate(MIGRATIONS).unwrap();
    new.execute("INSERT INTO t VALUES('new')", ()).unwrap();
    assert_eq!(
        new.read(|connection| rows(connection, "SELECT length(v) FROM t"))
            .unwrap(),
        "200000 3"
    );
}

#[test]
fn a_truncated_file_is_refused_with_a_remedy() {
    let cluster = Cluster::new();
    let file = cluster.path("app.db");
    write(
        &file,
        "CREATE TABLE t(v); INSERT INTO t VALUES('the last bytes')",
    );
    let checkpoint = Connection::open(&file).unwrap();
    checkpoint
        .execute_batch("PRAGMA journal_mode = DELETE")
        .unwrap();
    let intact = fs::read(&file).unwrap();
    for length in [1, 7, intact.len() / 2, intact.len() - 1] {
        fs::write(&file, &intact[..length]).unwrap();
        let error = Db::open_from(cluster.alone("db"), &file).unwrap_err();
        assert!(
            error.to_string().contains("use another copy"),
            "{length}: {error}"
        );
    }
    fs::write(&file, intact).unwrap();
    let db = Db::open_from(cluster.alone("db"), &file).unwrap();
    assert_eq!(
        db.read(|connection| rows(connection, "SELECT * FROM t"))
            .unwrap(),
        "the last bytes"
    );
}

#[test]
fn a_start_that_has_failed_leaves_no_outdated_copy() {
    let cluster = Cluster::new();
    let file = cluster.path("app.db");
    write(&file, "CREATE TABLE t(v)");
    let mut wrong = cluster.alone("db");
    wrong.alone = false;
    Db::open_from(wrong, &file).unwrap_err();
    write(&file, "INSERT INTO t VALUES(1)");
    let db = Db::open_from(cluster.alone("db"), &file).unwrap();
    assert_eq!(
        db.read(|connection| rows(connection, "SELECT * FROM t"))
            .unwrap(),
        "1"
    );
}

#[test]
fn an_unsafe_file_is_refused_by_name() {
    let damage =
        "CREATE INDEX culprit ON t(v); INSERT INTO t VALUES(1), (1); PRAGMA writable_schema = ON;
        UPDATE sqlite_schema SET sql = 'CREATE UNIQUE INDEX culprit ON t(v)' WHERE name = 'culprit'";
    for (script, reason) in [
        ("CREATE INDEX by_day ON t(date(v))", "the index by_day"),
        (
            r#"CREATE INDEX active ON t(v) WHERE v = "yes""#,
            "the index active",
        ),
        ("CREATE VIRTUAL TABLE old USING fts4(a)", "the table old"),
        (
            "CREATE TABLE names(a COLLATE unknown)",
            "Procedure::connect",
        ),
        (
            "CREATE VIEW sizes AS SELECT * FROM dbstat",
            "the view sizes",
        ),
        (
            "CREATE TABLE raft_progress(mine)",
            "the table raft_progress",
        ),
        (
            "INSERT INTO t(rowid) VALUES(9223372036854775807)",
            r#"the table "t""#,
        ),
        (
            "CREATE TABLE x_content(a); CREATE VIRTUAL TABLE x USING fts5(a, content = x_content)",
            "x_content",
        ),
        (damage, "culprit"),
    ] {
        let cluster = Cluster::new();
        write(
            &cluster.path("app.db"),
            &format!("CREATE TABLE t(v); {script}"),
        );
        assert_refused(
            Db::open_from(cluster.alone("db"), cluster.path("app.db")),
            reason,
        );
        assert!(
            !cluster.path("db/db/0.sqlite").exists() && !cluster.path("db/db/0.import").exists()
        );
    }
    let cluster = Cluster::new();
    let error = || {
        Db::open_from(cluster.alone("db"), cluster.path("app.db"))
            .unwrap_err()
            .to_string()
    };
    assert!(error().contains("app.db: there is no such file"));
    fs::write(cluster.path("app.db"), "id,name\n1,tea\n").unwrap();
    assert!(error().contains("app.db: file is not a database"));
}

#[test]
fn a_start_and_an_import_delete_only_their_own_files() {
    let mut member = Member::new("CREATE TABLE t(v)");
    let dir = member.dir.path().to_owned();
    let foreign = [
        "20200202.bak",
        "7",
        "0.sqlite.old",
        "007.sqlite",
        "3.important",
    ];
    for name in foreign.iter().chain(&["5.import", "1.sqlite-wal"]) {
        fs::write(dir.join(name), "x").unwrap();
    }
    member = member.restart();
    member.import_own_export();
    assert!(foreign.iter().all(|name| dir.join(name).exists()));
    assert!(!dir.join("5.import").exists() && !dir.join("0.sqlite").exists());
    drop(member.db);
    for name in ["20200202.sqlite", "2.sqlite"] {
        write(&dir.join(name), "CREATE TABLE t(v)");
        let error = Sqlite::<App>::open(&dir).err().unwrap();
        assert!(
            error.to_string().contains(name) && dir.join("1.sqlite").exists(),
            "{error}"
        );
        fs::remove_file(dir.join(name)).unwrap();
    }
}

#[test]
fn an_export_keeps_its_state_while_writes_and_checkpoints_continue() {
    let mut member = Member::new("CREATE TABLE t(id INTEGER PRIMARY KEY, v)");
    let mut receiver = Member::new("");
    let other = Connection::open(member.dir.path().join("0.sqlite")).unwrap();
    let mut dice = Dice::new(1);
    let mut older_reader = None;
    let mut churn = |member: &mut Member| {
        for _ in 0..dice.below(6) {
            let insert = format!(
                "{} INSERT INTO t(v) SELECT printf('%*d', {}, i) FROM s",
                series(dice.below(200)),
                dice.below(6000)
            );
            match dice.below(7) {
                0 | 1 => _ = member.execute(&insert).unwrap(),
                2 => {
                    _ = member
                        .execute(&format!("DELETE FROM t WHERE id % 3 != {}", dice.below(4)))
                        .unwrap()
                }
                3 => drop(older_reader.replace((dice.below(3) == 0).then(|| member.db.export()))),
                _ => other
                    .execute_batch("PRAGMA wal_checkpoint(PASSIVE)")
                    .unwrap(),
            }
            member.db.commit(&BTreeMap::new()).unwrap();
        }
    };
    for _ in 0..60 {
        churn(&mut member);
        let fingerprint = member.db.fingerprint().unwrap();
        let export = member.db.export().unwrap();
        churn(&mut member);
        let mut bytes = Vec::new();
        thread::scope(|scope| {
            scope.spawn(|| export(&mut bytes).unwrap());
            churn(&mut member);
        });
        receiver
            .db
            .import(&mut &bytes[..], &BTreeMap::new())
            .unwrap();
        assert_eq!(receiver.db.fingerprint().unwrap(), fingerprint);
        assert_eq!(receiver.query("PRAGMA integrity_check").unwrap(), "ok");
    }
}

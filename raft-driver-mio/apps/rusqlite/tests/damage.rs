//! A damaged page stays on its member, and what SQL can cause on all members blocks nothing.

use std::{collections::BTreeMap, fs, path::Path, path::PathBuf, process};

use raft_driver_mio::{
    CompareSchedule, DamagedExport, Database, Refusal, status::Condition::DatabaseDamaged,
};
use raft_rusqlite::{Command, Connection, Db, Settings, Sqlite, internal::find_damage};
use rusqlite::ffi::SQLITE_CORRUPT;

use crate::cluster::{Cluster, NODES, has, stop, until};
use crate::member::{App, Member, at, owned, rows, series, statements};

const SCAN: &str = "SELECT sum(length(body)) FROM t";
/// The index keeps the entry of the deleted row, and the last column is NULL although it must not
/// be.
const MISMATCH: &str = "CREATE TABLE m(a, b, c); CREATE INDEX stale ON m(b) WHERE length(json_quote(a)) = 3;
    INSERT INTO m VALUES(json('[1]'), 1, 1); DELETE FROM m WHERE c;
    CREATE TABLE n(a, b NOT NULL AS (nullif(json_quote(a) = a, 0))); INSERT INTO n VALUES(json('[1]'))";
const THROUGH_MISMATCH: &str = "SELECT c FROM m WHERE b = 1 AND length(json_quote(a)) = 3";

fn schema() -> String {
    format!(
        "CREATE TABLE t(k, body); CREATE INDEX i ON t(k); CREATE TABLE other(v); CREATE VIRTUAL TABLE f USING fts5(a);
        CREATE TABLE w(k PRIMARY KEY) WITHOUT ROWID; {} INSERT INTO t SELECT i, zeroblob(100) FROM s",
        series(1000)
    )
}

/// Moves everything into the file, and returns the offset of the last leaf of a table or an index.
fn leaf(file: &Path, name: &str) -> usize {
    let db = Connection::open(file).unwrap();
    until(|| rows(&db, "PRAGMA wal_checkpoint(TRUNCATE)").unwrap() == "0|0|0");
    let sql =
        format!("SELECT max(pgoffset) FROM dbstat WHERE name = '{name}' AND pagetype = 'leaf'");
    rows(&db, &sql).unwrap().parse().unwrap()
}

pub(crate) fn zero(file: &Path, name: &str) {
    zero_at(file, leaf(file, name));
}

/// Another process writes, because closing the file would release SQLite's locks.
fn zero_at(file: &Path, offset: usize) {
    let mut dd = process::Command::new("dd");
    dd.args(["if=/dev/zero", "bs=4096", "count=1", "conv=notrunc"]);
    dd.args([
        format!("of={}", file.display()),
        format!("seek={}", offset / 4096),
    ]);
    assert!(dd.output().unwrap().status.success());
}

fn open(mut settings: Settings) -> Db {
    settings.compare = CompareSchedule::Never;
    Db::open(settings).unwrap()
}

#[test]
fn whatever_meets_damage_raises_a_condition_and_stops_nothing() {
    type Meets = fn(&Db, &Path) -> bool;
    let ways: [(&str, Meets); 6] = [
        ("t", |db, _| {
            db.read(|connection| rows(connection, SCAN)).is_err()
        }),
        ("t", |db, _| {
            db.peek(|connection| Ok(rows(connection, SCAN).is_err()))
                .unwrap()
        }),
        ("i", |db, _| {
            db.member().compare().unwrap().members[0]
                .fingerprint
                .is_none()
        }),
        ("i", |db, to| {
            db.backup(to)
                .unwrap_err()
                .to_string()
                .contains("move its directory")
        }),
        ("f_data", |db, to| db.backup(to).is_err()),
        ("w", |db, to| db.member().backup(to).is_err()),
    ];
    for (name, meets) in ways {
        let cluster = Cluster::new();
        let db = open(cluster.alone("db"));
        db.migrate(&[&schema()]).unwrap();
        zero(&cluster.path("db/db/0.sqlite"), name);
        assert!(meets(&db, &cluster.path("backup")), "{name}");
        assert_eq!(fs::read_dir(cluster.path("")).unwrap().count(), 1);
        until(|| has(&db, DatabaseDamaged));
        db.execute("INSERT INTO other VALUES(1)", ()).unwrap();
    }
}

#[test]
fn a_cached_page_hides_no_damage_from_a_backup() {
    let cluster = Cluster::new();
    let (db, file) = (open(cluster.alone("db")), cluster.path("db/db/0.sqlite"));
    db.migrate(&[&schema()]).unwrap();
    until(|| !db.engines().unwrap().is_empty());
    let offset = leaf(&file, "t");
    db.read(|connection| rows(connection, SCAN)).unwrap();
    zero_at(&file, offset);
    db.backup(cluster.path("backup")).unwrap_err();
}

#[test]
fn the_condition_survives_a_restart_and_ends_with_the_damage() {
    let cluster = Cluster::new();
    let (db, file) = (open(cluster.alone("db")), cluster.path("db/db/0.sqlite"));
    let close = |db| {
        stop(db);
        until(|| !cluster.path("db/db/0.sqlite-wal").exists());
        fs::read(&file).unwrap()
    };
    db.migrate(&[&schema()]).unwrap();
    let offset = leaf(&file, "t");
    let intact = close(db);
    zero(&file, "t");
    let db = open(cluster.alone("db"));
    db.read(|connection| rows(connection, SCAN)).unwrap_err();
    until(|| has(&db, DatabaseDamaged));
    close(db);
    let db = open(cluster.alone("db"));
    until(|| has(&db, DatabaseDamaged));
    let mut repaired = close(db);
    repaired[offset..][..4096].copy_from_slice(&intact[offset..][..4096]);
    fs::write(&file, repaired).unwrap();
    let db = open(cluster.alone("db"));
    until(|| !cluster.path("db/db/0.sqlite-damaged").exists() && !has(&db, DatabaseDamaged));
}

#[test]
fn a_damaged_export_is_rejected_and_replaces_nothing() {
    let sender = Member::new(&schema());
    let mut receiver = Member::new("CREATE TABLE mine(v)");
    let before = receiver.fingerprint();
    let mut export = Vec::new();
    sender.db.export().unwrap()(&mut export).unwrap();
    let changed = |offset: usize, bytes: &[u8]| {
        let mut copy = export.clone();
        copy[offset..][..bytes.len()].copy_from_slice(bytes);
        copy
    };
    let mut all = Vec::from_iter(
        (0..export.len())
            .step_by(4096)
            .map(|offset| changed(offset, &[0; 4096])),
    );
    all.push(export[..export.len() - 4096].to_vec());
    // The page is well-formed, but the header of a record claims a longer blob.
    let header = export
        .windows(4)
        .position(|window| window == [4, 2, 0x81, 0x54]);
    all.push(changed(header.unwrap() + 2, &[0x85]));
    // The same in the index, for the key 777 in the row 777.
    let entry = export
        .windows(7)
        .rposition(|window| window == [3, 2, 2, 3, 9, 3, 9]);
    all.push(changed(entry.unwrap() + 1, &[0x7e]));
    for (case, damaged) in all.iter().enumerate() {
        let error = receiver
            .db
            .import(&mut &damaged[..], &BTreeMap::new())
            .err();
        assert!(
            error
                .as_ref()
                .and_then(|error| error.get_ref())
                .is_some_and(|inner| inner.is::<DamagedExport>()),
            "{case}: {error:?}"
        );
    }
    assert_eq!(receiver.fingerprint(), before);
    assert_eq!(fs::read_dir(&receiver.dir).unwrap().count(), 3);
}

#[test]
fn a_write_that_meets_damage_has_no_result_even_if_a_procedure_hides_it() {
    let member = Member::new(&schema());
    drop(member.db);
    zero(&member.dir.path().join("0.sqlite"), "t");
    for command in [
        statements(&[SCAN]),
        Command::call(App::Careless(owned(&[SCAN]))),
        Command::call(App::Careless(owned(&[SCAN, "COMMIT"]))),
        Command::call(App::Wrap(SCAN.into())),
    ] {
        let result = Sqlite::<App>::open(member.dir.path())
            .unwrap()
            .apply(command, &at(2));
        assert!(result.unwrap_err().to_string().contains("is damaged"));
    }
}

#[test]
fn damage_that_prevents_a_start_names_its_remedy() {
    let member = Member::new(&schema());
    drop(member.db);
    zero(&member.dir.path().join("0.sqlite"), "f_config");
    let error = Sqlite::<App>::open(member.dir.path()).err().unwrap();
    assert!(error.to_string().contains("move its directory"), "{error}");
}

#[test]
fn a_mismatched_index_and_a_violated_constraint_block_nothing() {
    let mut member = Member::new(MISMATCH);
    assert_eq!(
        member.query(THROUGH_MISMATCH).unwrap_err().code(),
        Some(SQLITE_CORRUPT)
    );
    assert!(
        member
            .query("PRAGMA quick_check(n)")
            .unwrap()
            .contains("NULL value")
    );
    let before = member.fingerprint();
    member.import_own_export();
    assert_eq!(member.fingerprint(), before);
    member
        .execute("INSERT INTO m(rowid, c) VALUES(2, 2)")
        .unwrap();
    assert_eq!(member.execute(THROUGH_MISMATCH).unwrap(), "0:");
    assert_eq!(member.query("SELECT c FROM m").unwrap(), "2");

    let cluster = Cluster::new();
    let db = open(cluster.alone("old"));
    db.migrate(&[MISMATCH]).unwrap();
    db.read(|connection| rows(connection, THROUGH_MISMATCH))
        .unwrap_err();
    db.backup(cluster.path("backup")).unwrap();
    let restored = Db::open_from(cluster.alone("new"), cluster.path("backup")).unwrap();
    assert_eq!(
        restored
            .read(|connection| rows(connection, "SELECT a FROM n"))
            .unwrap(),
        "[1]"
    );
    assert!(!has(&db, DatabaseDamaged));
}

/// Nobody knows of the damage until the leader exports its database.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_member_heals_from_an_intact_one_and_then_the_damaged_leader_does_in_ci() {
    let cluster = Cluster::new();
    let mut all = NODES.map(|id| open(cluster.settings(id)));
    all[0].migrate(&[&schema()]).unwrap();
    until(|| {
        all.iter().all(|db| {
            db.read(|connection| rows(connection, SCAN)).is_ok() && db.member().compact().is_ok()
        })
    });
    until(|| {
        all.sort_by_cached_key(|db| db.member().active().is_some());
        all[2].member().active().is_some()
    });
    let [wiped, intact, leader] = all;
    let path = |db: &Db, name| cluster.path(&format!("{}/{name}", db.member().id().0));
    let replace = |db: Db, lost| {
        let id = db.member().id().0;
        let lost = path(&db, lost);
        stop(db);
        until(|| fs::remove_dir_all(&lost).is_ok());
        let db = open(cluster.settings(id));
        until(|| db.member().latest().is_ready() && db.peek(|_| Ok(())).is_ok());
        assert_eq!(
            db.read(|connection| rows(connection, SCAN)).unwrap(),
            "100000"
        );
        db
    };
    let file = leader
        .peek(|connection| Ok(connection.path().unwrap().to_owned()))
        .unwrap();
    zero(file.as_ref(), "t");
    let _healed = replace(wiped, "");
    // A busy machine may have changed the leader before that export.
    leader.backup(cluster.path("backup")).unwrap_err();
    until(|| has(&leader, DatabaseDamaged) && leader.member().active().is_none());
    let is_refused = |result| {
        matches!(
            result,
            Err(raft_rusqlite::Error::NotRun(Refusal::WrongState))
        )
    };
    until(|| is_refused(leader.read(|_| Ok(()))));
    assert!(is_refused(leader.execute("DELETE FROM t", ()).map(drop)));
    assert!(!leader.member().latest().is_ready() && leader.peek(|_| Ok(())).is_ok());
    let repaired = replace(leader, "db");
    assert_eq!(
        intact
            .execute("DELETE FROM t WHERE k", ())
            .unwrap()
            .changes(),
        1000
    );
    assert_eq!(
        repaired
            .read(|connection| rows(connection, "SELECT count(*) FROM t"))
            .unwrap(),
        "0"
    );
    assert!(!has(&repaired, DatabaseDamaged));
}

/// Each index has all columns of its table, so SQLite may read it instead.
const COVERED: &str = "CREATE TABLE pairs(a, b, PRIMARY KEY(a, b)) WITHOUT ROWID; CREATE INDEX by_b ON pairs(b);
    INSERT INTO pairs VALUES('ann', 'pair 2'), ('bob', 'pair 1');
    CREATE TABLE mixed(k TEXT COLLATE NOCASE PRIMARY KEY, r REAL, v, UNIQUE(v, r)) WITHOUT ROWID;
    INSERT INTO mixed VALUES('a', 1, 'mixed 2'), ('B', 2.5, 'mixed 1'), ('c', NULL, 1.0);
    ALTER TABLE mixed ADD d REAL DEFAULT 3; CREATE INDEX by_d ON mixed(d, r DESC, v);
    CREATE TABLE plain(k PRIMARY KEY, v); CREATE INDEX by_v ON plain(v, k); INSERT INTO plain VALUES(1, 'plain 2'), (2, 'plain 1')";

/// Replaces the first occurrence of some bytes in the last leaf of a table or an index.
fn edit(file: &Path, name: &str, old: &[u8], new: &[u8]) {
    let offset = leaf(file, name);
    let mut bytes = fs::read(file).unwrap();
    let page = &mut bytes[offset..][..4096];
    let at = page
        .windows(old.len())
        .position(|window| window == old)
        .unwrap();
    page[at..][..new.len()].copy_from_slice(new);
    fs::write(file, bytes).unwrap();
}

#[test]
fn an_index_hides_no_changed_row_from_a_comparison() {
    for (table, value) in [
        ("pairs", "pair 1"),
        ("mixed", "mixed 1"),
        ("plain", "plain 1"),
    ] {
        let mut member = Member::new(COVERED);
        // Release 0.1.7 computes this with its bundled SQLite.
        let intact = 14233386533808312131;
        assert_eq!(member.fingerprint(), intact);
        drop(member.db);
        let file = member.dir.path().join("0.sqlite");
        let new = value.replace('1', "0");
        edit(&file, table, value.as_bytes(), new.as_bytes());
        let db = Sqlite::<App>::open(member.dir.path()).unwrap();
        assert_ne!(db.fingerprint().unwrap(), Some(intact), "{table}");
    }
}

/// The violated constraint ends SQLite's own check early, and the scans of the indexes leave out
/// generated columns.
#[test]
fn an_index_hides_no_damaged_record_of_its_table() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("db");
    let script = "CREATE TABLE w(k PRIMARY KEY CHECK(k > 1), v INT, last AS ('text') STORED) WITHOUT ROWID; CREATE INDEX i ON w(last, v);
        PRAGMA journal_mode = WAL; PRAGMA ignore_check_constraints = ON; INSERT INTO w VALUES(1, 1), (7, 7)";
    let open = || Connection::open(&file).unwrap();
    open().execute_batch(script).unwrap();
    assert_eq!(find_damage(&open()).unwrap(), None);
    // The header of the second record claims a longer text.
    edit(&file, "w", &[4, 1, 1, 21, 7, 7], &[4, 1, 1, 41]);
    assert!(find_damage(&open()).unwrap().is_some());
}

/// Returns a database that has found damage in its second table, and the file that marks it. The
/// first table prolongs each check.
fn with_finding(dir: &Path) -> (Sqlite<App>, PathBuf) {
    let script = format!(
        "CREATE TABLE first(body); CREATE TABLE t(body); INSERT INTO t VALUES(1); {} INSERT INTO first SELECT zeroblob(4000) FROM s",
        series(2000)
    );
    drop(Sqlite::<App>::for_test(dir, &[&script]).unwrap());
    zero(&dir.join("0.sqlite"), "t");
    let db = Sqlite::open(dir).unwrap();
    let mark = dir.join("0.sqlite-damaged");
    db.fingerprint().unwrap_err();
    until(|| mark.exists());
    (db, mark)
}

#[test]
fn only_a_check_that_began_after_a_finding_clears_it() {
    let dir = tempfile::tempdir().unwrap();
    let (mut db, mark) = with_finding(dir.path());
    let file = dir.path().join("0.sqlite");
    let page = dir.path().join("page");
    // A check that passes the page before it is damaged has the same result as one that finds it
    // repaired.
    let earlier = db.pin_fingerprint().unwrap().unwrap();
    db.fingerprint().unwrap_err();
    let root = "SELECT rootpage - 1 FROM sqlite_schema WHERE name = 't'";
    let root = db.read(|connection| rows(connection, root)).unwrap();
    // This is the header of an empty leaf.
    fs::write(&page, [13, 0, 0, 0, 0, 16, 0, 0]).unwrap();
    let mut dd = process::Command::new("dd");
    dd.args(["bs=4096", "conv=notrunc", &format!("seek={root}")]);
    dd.args([("if", page), ("of", file)].map(|(name, path)| format!("{name}={}", path.display())));
    assert!(dd.output().unwrap().status.success());
    earlier().unwrap();
    drop(db);
    assert!(mark.exists());
    db = Sqlite::open(dir.path()).unwrap();
    db.fingerprint().unwrap();
    until(|| !mark.exists());
}

#[test]
fn a_check_that_a_stop_interrupts_clears_no_finding() {
    let dir = tempfile::tempdir().unwrap();
    let (db, mark) = with_finding(dir.path());
    drop(db);
    for _ in 0..5 {
        drop(Sqlite::<App>::open(dir.path()).unwrap());
        assert!(mark.exists());
    }
}

/// SQLite 3.53.2 has miscounted a free byte when this deletion moved the key 1 to an inner page, on
/// all members alike.
#[test]
fn a_deletion_from_a_table_without_rowid_damages_nothing() {
    let cluster = Cluster::new();
    let db = open(cluster.alone("db"));
    let schema = format!(
        "CREATE TABLE w(k INTEGER PRIMARY KEY) WITHOUT ROWID; {} INSERT INTO w SELECT i - 456 FROM s",
        series(1456)
    );
    db.migrate(&[&schema]).unwrap();
    db.execute("DELETE FROM w WHERE k = 2", ()).unwrap();
    db.backup(cluster.path("backup")).unwrap();
    let all = db.read(|connection| rows(connection, "SELECT count(*), sum(k) FROM w"));
    assert_eq!(all.unwrap(), "1455|396758");
}

//! Upgrades to another engine. Only one SQLite can be linked, so the new one is the same with two
//! functions replaced.

use std::{cell::Cell, collections::BTreeSet};

use raft_driver_mio::status::Condition::{SqliteEnginesDiffer, SqliteOutdated};
use raft_driver_mio::{CompareSchedule, Settings};
use raft_rusqlite::{At, Connection, Db, Error, NodeId, Procedure};
use rusqlite::functions::FunctionFlags;

use crate::cluster::{Cluster, NODES, PATIENCE, has, stop, until};
use crate::member::{assert_refused, rows};

const SCHEMA: &str = "CREATE TABLE t(price, label AS (quote(price)) STORED, slug); CREATE INDEX i ON t(quote(price))";
const INSERT: &str = "INSERT INTO t(price, slug) VALUES(1.19, '')";

thread_local! {
    /// What [`New`] reports to a member that this thread starts.
    static VERSION: Cell<&'static str> = const { Cell::new("3.99.0") };
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct New;

impl Procedure for New {
    type Output = ();

    fn run(&self, _: &Connection, _: &At) -> Result<(), Error> {
        Ok(())
    }

    fn connect(db: &Connection) -> rusqlite::Result<()> {
        let flags = FunctionFlags::SQLITE_DETERMINISTIC;
        db.create_scalar_function("sqlite_version", 0, flags, |_| Ok(VERSION.get()))?;
        db.create_scalar_function("quote", 1, flags, |context| {
            Ok(format!("{:.17}", context.get::<f64>(0)?))
        })?;
        db.create_scalar_function("slug", 1, flags, |context| context.get::<String>(0))?;
        db.create_collation("backwards", |a, b| b.cmp(a))
    }
}

/// Only a change of the engine starts a comparison.
fn settings(cluster: &Cluster, id: u64) -> Settings {
    let mut settings = cluster.settings(id);
    settings.compare = CompareSchedule::Never;
    settings
}

fn start_old(cluster: &Cluster) -> [Db; 3] {
    let all = NODES.map(|id| Db::open(settings(cluster, id)).unwrap());
    all[0].migrate(&[SCHEMA]).unwrap();
    all[0].execute(INSERT, ()).unwrap();
    until(|| all[0].engines().unwrap().len() == 3);
    // The new engine would compute another row from the insert.
    all.iter().for_each(|db| db.read(|_| Ok(())).unwrap());
    all
}

fn start_new(cluster: &Cluster, id: u64) -> Db<New> {
    let db = Db::with_procedures(settings(cluster, id), None).unwrap();
    // A member that has been outvoted meanwhile refuses `engines`.
    let sql = "SELECT count(*) FROM raft_engines WHERE node = ? AND engine LIKE 'SQLite 3.99.0%'";
    let is_announced =
        |connection: &Connection| connection.query_row(sql, [id as i64], |row| row.get(0));
    until(|| db.peek(is_announced).unwrap_or(false));
    db
}

#[test]
fn the_engine_is_the_one_that_the_manifest_pins() {
    assert_eq!(rusqlite::version(), "3.55.0");
    assert!(include_str!("../Cargo.toml").contains(r#"libsqlite3-sys = "="#));
    // With options from the environment, these tests would not see the SQLite that a user gets.
    assert_eq!(option_env!("LIBSQLITE3_FLAGS").unwrap_or(""), "");
}

#[test]
fn an_engine_before_3_51_3_is_an_advisory_condition() {
    for (version, is_outdated) in [
        ("3.9.10", true),
        ("3.51.2", true),
        ("3.51.3", false),
        ("3.100.0", false),
    ] {
        VERSION.set(version);
        let db = Db::<New>::temporary_with_procedures().unwrap();
        db.migrate(&[SCHEMA]).unwrap();
        until(|| db.member().latest().is_ready() && has(&db, SqliteOutdated) == is_outdated);
    }
}

#[test]
fn engines_differ_until_the_other_member_goes_back_or_is_removed() {
    let cluster = Cluster::new();
    let [first, second, third] = start_old(&cluster);
    let both =
        |holds| until(|| [&first, &second].map(|db| has(db, SqliteEnginesDiffer)) == [holds; 2]);
    stop(third);
    let third = start_new(&cluster, 3);
    both(true);
    until(|| has(&third, SqliteEnginesDiffer) && third.member().latest().is_ready());

    stop(third);
    let third = Db::open(settings(&cluster, 3)).unwrap();
    both(false);
    assert!(!has(&third, SqliteEnginesDiffer));

    stop(third);
    stop(start_new(&cluster, 3));
    both(true);
    first
        .member()
        .remove_member(NodeId(3))
        .wait(PATIENCE)
        .unwrap();
    both(false);
}

#[test]
fn a_write_during_an_upgrade_is_found_without_being_asked() {
    let cluster = Cluster::new();
    let [first, _second, third] = start_old(&cluster);
    stop(third);
    first.execute(INSERT, ()).unwrap();
    let third = start_new(&cluster, 3);
    until(|| first.member().latest().log.unwrap().differing == [NodeId(3)]);
    assert_eq!(
        BTreeSet::from_iter(first.engines().unwrap().into_values()).len(),
        2
    );

    until(|| third.read(|_| Ok(())).is_err());
    let error = third.backup(cluster.path("backup"));
    let file = cluster.path("forced");
    assert!(error.unwrap_err().to_string().contains("force a backup"));
    third.force_backup(&file).unwrap();
    assert!(file.exists());
}

#[test]
fn a_write_must_not_use_what_another_member_lacks() {
    let cluster = Cluster::new();
    let [_first, _second, third] = start_old(&cluster);
    stop(third);
    let third = start_new(&cluster, 3);
    assert_refused(
        third.execute("UPDATE t SET slug = SLUG ('a')", ()),
        "node 1 lacks the function slug/1",
    );
    assert_refused(
        third.migrate(&[SCHEMA, "CREATE TABLE u(a COLLATE backwards)"]),
        "lacks the collation backwards",
    );
    third.execute("DELETE FROM t", ()).unwrap();
}

#[test]
fn writes_beside_an_rtree_wait_until_all_members_have_one_version() {
    const SCRIPTS: [&str; 2] = [SCHEMA, "CREATE VIRTUAL TABLE places USING rtree(id, x, y)"];
    const WRITE: &str = "INSERT INTO places VALUES(NULL, 0.1, 0.2)";
    let cluster = Cluster::new();
    let [first, second, third] = start_old(&cluster);
    first.migrate(&SCRIPTS).unwrap();
    until(|| {
        for db in [&first, &second] {
            let _ = db.member().transfer(Some(NodeId(3)));
        }
        third.member().active().is_some()
    });
    stop(third);
    let third = Db::<New>::with_procedures(settings(&cluster, 3), None).unwrap();
    // It refuses even before it has announced its engine.
    assert_refused(third.execute(WRITE, ()), "upgrade or remove node 1");
    until(|| first.engines().unwrap()[&NodeId(3)].contains("3.99.0"));
    assert_refused(first.execute("DELETE FROM t", ()), "node 3 has 3.99.0");
    assert_refused(first.call(()), "R-tree");
    assert_refused(
        third.migrate(&[&SCRIPTS[..], &["SELECT 1"]].concat()),
        "R-tree",
    );
    third.migrate(&SCRIPTS).unwrap();
    assert_eq!(
        third
            .read(|connection| rows(connection, "SELECT count(*) FROM t"))
            .unwrap(),
        "1"
    );

    stop(first);
    let first = start_new(&cluster, 1);
    assert_refused(first.execute(WRITE, ()), "upgrade or remove node 2");
    let removal = first.member().remove_member(NodeId(2));
    removal.wait(PATIENCE).unwrap();
    drop(second);
    until(|| first.execute(WRITE, ()).is_ok());
    until(|| third.execute(WRITE, ()).is_ok());
}

#[test]
fn without_an_rtree_only_the_creation_of_one_is_refused() {
    let cluster = Cluster::new();
    let [first, _second, third] = start_old(&cluster);
    stop(third);
    let third = start_new(&cluster, 3);
    let search = "CREATE VIRTUAL TABLE f USING fts5(rtree)";
    third.migrate(&[SCHEMA, search]).unwrap();
    first.execute("INSERT INTO f VALUES('a')", ()).unwrap();
    let rtree = "CREATE VIRTUAL TABLE places USING rtree(id, x, y); INSERT INTO places VALUES(1, 0.1, 0.2); DROP TABLE places";
    assert_refused(first.migrate(&[SCHEMA, search, rtree]), "R-tree");
}

/// The steps of "Upgrade SQLite" in the reference.
#[test]
fn the_procedure_for_an_upgrade_keeps_the_members_equal() {
    let cluster = Cluster::new();
    let old = start_old(&cluster);
    old[0].backup(cluster.path("backup")).unwrap();
    for db in &old {
        db.read(|_| Ok(())).unwrap();
        db.member().compact().unwrap();
    }
    let new = old.map(|db| {
        let id = db.member().id();
        stop(db);
        start_new(&cluster, id.0)
    });
    assert_eq!(
        BTreeSet::from_iter(new[0].engines().unwrap().into_values()).len(),
        1
    );
    let check = || {
        new[0]
            .read(|connection| rows(connection, "PRAGMA integrity_check"))
            .unwrap()
    };
    assert_ne!(check(), "ok");
    new[0].migrate(&[SCHEMA, "REINDEX"]).unwrap();
    assert_eq!(check(), "ok");

    new[1]
        .execute("UPDATE t SET price = price * 2, slug = slug('a')", ())
        .unwrap();
    until(|| {
        let comparison = new[2].member().compare().unwrap();
        assert_eq!(comparison.differing(), []);
        comparison
            .members
            .iter()
            .all(|member| member.fingerprint.is_some())
    });
}

//! The API, on real members in this process.

use std::assert_matches;
use std::{sync::mpsc, thread};

use futures_lite::future::{block_on, poll_once, zip};
use raft_driver_mio::Refusal;
use raft_rusqlite::{Db, Error, Statement, named_params, params};
use rusqlite::{ffi, types::Value};

use crate::cluster::{Cluster, NODES, stop};
use crate::member::{assert_refused, rows, show};

const CREATE: &str = "CREATE TABLE t(\n  id INTEGER PRIMARY KEY, v UNIQUE)";

fn alone(cluster: &Cluster) -> Db {
    let db = Db::open(cluster.alone("db")).unwrap();
    db.migrate(&[CREATE]).unwrap();
    db
}

#[test]
fn parameters_and_rows_keep_their_values() -> Result<(), Error> {
    let cluster = Cluster::new();
    let db = alone(&cluster);
    for value in [
        Value::Null,
        i64::MIN.into(),
        f64::INFINITY.into(),
        0.1.into(),
        "é\0".to_owned().into(),
        vec![].into(),
        vec![255; 300_000].into(),
    ] {
        let outcome = db.execute("INSERT INTO t(v) VALUES(?) RETURNING id, v", [&value])?;
        assert_eq!(
            (outcome.changes(), outcome.row(|row| row.get("v"))?),
            (1, value.clone())
        );
        let id: i64 = outcome.row(|row| row.get(0))?;
        assert_eq!(
            db.query("SELECT v FROM t WHERE id = ?", [id], |row| row
                .get::<_, Value>(0))?,
            [value]
        );
    }
    let outcomes = db.transaction([
        Statement::new("SELECT 1, 2", [])?,
        Statement::new("SELECT 1, 2", params![])?,
        Statement::new("SELECT ?, ?", (1, "2"))?,
        Statement::new("SELECT ?2, ?1", params!["2", 1])?,
        Statement::new("SELECT ?, ?", vec![1, 2])?,
        Statement::new("SELECT :a, :b", named_params! {":b": "2", ":a": 1})?,
        Statement::new("SELECT :a, :b", &[(":b", &2), (":a", &1)])?,
    ])?;
    assert_eq!(
        Vec::from_iter(outcomes.iter().flat_map(|outcome| outcome.row(show))),
        ["1|2"; 7]
    );
    assert_eq!(
        db.execute("SELECT CAST(x'61ff' AS TEXT)", ())?.rows(show)?,
        [r"a\xff"]
    );
    assert!(
        db.execute("SELECT ?, ?", [1])
            .unwrap_err()
            .to_string()
            .contains("parameters")
    );
    Ok(())
}

#[test]
fn two_clusters_with_one_history_draw_other_random_numbers() {
    let token = || {
        alone(&Cluster::new())
            .execute("SELECT randomblob(16)", ())
            .unwrap()
    };
    assert_ne!(token(), token());
}

#[test]
fn errors_say_whether_a_write_has_run() {
    let cluster = Cluster::new();
    let all = NODES.map(|id| Db::open(cluster.settings(id)).unwrap());
    let db = &all[0];
    db.migrate(&[CREATE]).unwrap();
    let insert = Statement::new("INSERT INTO t(v) VALUES(1)", ()).unwrap();
    let error = db.transaction([insert.clone(), insert]).unwrap_err();
    assert_eq!(error.code(), Some(ffi::SQLITE_CONSTRAINT_UNIQUE));
    assert_eq!(
        db.read(|connection| rows(connection, "SELECT * FROM t"))
            .unwrap(),
        ""
    );
    let large = db.execute("INSERT INTO t(v) VALUES(?)", [vec![0u8; 6 << 20]]);
    assert_matches!(large, Err(Error::NotRun(Refusal::TooLarge { .. })));

    // While this member cannot apply entries, the write commits on the others, and then the member
    // stops.
    let leader = db.member().latest().leader;
    let position = all
        .iter()
        .position(|db| Some(db.member().id()) != leader)
        .unwrap();
    let follower = &all[position];
    let other = &all[(position + 1) % 3];
    follower.execute("SELECT 1", ()).unwrap();
    let mut write = follower.execute_async("INSERT INTO t(v) VALUES(2)", ());
    follower.member().peek(|_| {
        thread::scope(|scope| {
            _ = scope.spawn(|| assert!(block_on(poll_once(&mut write)).is_none()))
        });
        crate::cluster::until(|| {
            other
                .read(|connection| rows(connection, "SELECT v FROM t"))
                .is_ok_and(|value| value == "2")
        });
        follower.member().abort();
    });
    let result = block_on(write);
    assert_matches!(result, Ok(_) | Err(Error::MayHaveRun), "{result:?}");
    follower.member().join().unwrap();
    assert_matches!(
        follower.execute("SELECT 1", ()),
        Err(Error::NotRun(Refusal::Stopped))
    );
    assert_matches!(
        raft_driver_mio::CommandError::Unknown(None).into(),
        Error::MayHaveRun
    );
}

#[test]
fn a_query_blocks_neither_its_executor_nor_a_write() {
    fn sendable<F: Future + Send>(future: F) -> F {
        future
    }
    let cluster = Cluster::new();
    let db = alone(&cluster);
    let (begin, has_begun) = mpsc::channel();
    let (finish, may_finish) = mpsc::channel();
    let query = db.read_async(move |connection| {
        begin.send(()).unwrap();
        may_finish.recv().unwrap();
        rows(connection, "SELECT count(*) FROM t")
    });
    let write = async {
        blocking::unblock(move || has_begun.recv()).await.unwrap();
        db.migrate_async(&[CREATE]).await?;
        db.execute_async("INSERT INTO t VALUES(?, ?)", (1, "one"))
            .await?;
        db.transaction_async([Statement::new("SELECT ?", [1])?])
            .await?;
        finish.send(()).unwrap();
        db.query_async("SELECT v FROM t", (), |row| row.get::<_, String>(0))
            .await
    };
    let (old, new) = block_on(sendable(zip(query, write)));
    assert_eq!(
        (old.unwrap(), new.unwrap()),
        ("0".into(), vec!["one".into()])
    );
}

#[test]
fn migrations_run_once_through_a_rollout_and_a_rollback() {
    const OLD: &[&str] = &[CREATE];
    const NEW: &[&str] = &[
        CREATE,
        "ALTER TABLE t ADD w; INSERT INTO t(w) VALUES('once')",
    ];
    let cluster = Cluster::new();
    let start = |id, scripts| {
        let db = Db::open(cluster.settings(id)).unwrap();
        db.migrate(scripts).unwrap();
        db
    };
    let mut all = Vec::from(thread::scope(|scope| {
        NODES
            .map(|id| scope.spawn(move || start(id, OLD)))
            .map(|thread| thread.join().unwrap())
    }));
    for (step, (id, scripts)) in [(1, NEW), (2, NEW), (3, NEW), (1, OLD)]
        .into_iter()
        .enumerate()
    {
        stop(all.remove(0));
        all.push(start(id, scripts));
        all[0]
            .execute("INSERT INTO t(v) VALUES(?)", [step as i64])
            .unwrap();
        for db in &all {
            assert_eq!(
                db.read(|connection| rows(connection, "SELECT count(w), max(v) FROM t"))
                    .unwrap(),
                format!("1|{step}")
            );
        }
    }
    assert_refused(
        all[0].migrate(&[CREATE, "ALTER TABLE t ADD x"]),
        "migration 2: it was edited",
    );
    // A script that has failed can be corrected.
    all[0]
        .migrate(&[NEW, &["CREATE TABLE u(a); wrong"]].concat())
        .unwrap_err();
    all[1]
        .migrate(&[NEW, &["CREATE TABLE u(a)"]].concat())
        .unwrap();
    all.into_iter().for_each(stop);
    // This needs no majority.
    start(1, OLD)
        .migrate(&[&CREATE.replace('\n', "\r\n")])
        .unwrap();
}

#[test]
fn a_directory_has_one_member_until_that_is_dropped() {
    let cluster = Cluster::new();
    let waiting = Db::open(cluster.settings(1)).unwrap();
    assert!(
        Db::open(cluster.settings(1))
            .unwrap_err()
            .to_string()
            .contains("another member")
    );
    drop(waiting);
    crate::cluster::until(|| Db::open(cluster.settings(1)).is_ok());
}

#[test]
fn the_refusal_of_an_edited_migration_shows_the_first_line_that_differs() {
    const SCRIPT: &str = "-- notes\nCREATE TABLE t(a);";
    let cluster = Cluster::new();
    let db = Db::open(cluster.alone("db")).unwrap();
    let long = |middle| format!("SELECT '{0}{middle}{0}'", "é".repeat(5000));
    db.migrate(&[SCRIPT, &long("old")]).unwrap();
    db.migrate(&["\u{feff} \r\n  -- notes \r\n\tCREATE TABLE t(a);\n\n"])
        .unwrap();
    for (script, expected) in [
        (
            "\n-- Notes\nSELECT 1",
            r#"Line 2 was "-- notes", and is now "-- Notes""#,
        ),
        (
            "-- notes\n\nCREATE TABLE t(a);",
            r#"Line 2 was "CREATE TABLE t(a);", and is now """#,
        ),
        (
            "-- notes\nCREATE TABLE t(a);\nSELECT 1",
            r#"Line 3 is new: "SELECT 1""#,
        ),
        ("-- notes", r#"ends before the line "CREATE TABLE t(a);""#),
        ("", r#"ends before the line "-- notes""#),
    ] {
        assert_refused(db.migrate(&[script]), expected);
    }
    let text = db.migrate(&[SCRIPT, &long("new")]).unwrap_err().to_string();
    assert!(
        text.contains("éoldé") && text.contains("énewé") && text.len() < 1000,
        "{text}"
    );
}

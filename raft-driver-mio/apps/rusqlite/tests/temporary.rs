//! The database for the tests of an application.

use std::path::PathBuf;

use raft_rusqlite::{Db, Procedure};

use crate::member::{App, assert_refused, rows};

#[test]
fn each_database_has_its_own_directory_until_its_last_clone_is_dropped() {
    let all = [(); 2].map(|()| Db::temporary().unwrap());
    for db in all {
        assert_refused(db.execute("CREATE TABLE t(v)", ()), "migrat");
        db.migrate(&["CREATE TABLE t(v)"]).unwrap();
        let file = db
            .read(|connection| Ok(PathBuf::from(connection.path().unwrap())))
            .unwrap();
        let dir = file.ancestors().nth(2).unwrap();
        let clone = db.clone();
        drop(db);
        clone.execute("INSERT INTO t VALUES(1)", ()).unwrap();
        assert_eq!(
            clone
                .read(|connection| rows(connection, "SELECT * FROM t"))
                .unwrap(),
            "1"
        );
        assert!(dir.join("raft").exists());
        let member = clone.member().clone();
        drop(clone);
        assert!(!dir.exists() && member.latest().stopped && member.failure().is_none());
    }
}

/// A new cluster begins at version 1, and a test must not depend on when it leaves that.
#[test]
fn the_first_call_runs_the_latest_version_of_the_procedures() {
    let db = Db::<App>::temporary_with_procedures().unwrap();
    assert_eq!(db.call(App::Version).unwrap(), App::VERSION.to_string());
    assert_eq!(
        db.read(|connection| rows(connection, "SELECT twice(2)"))
            .unwrap(),
        "4"
    );
}

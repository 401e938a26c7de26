//! An error of the application fails only its call, and a failure of the host never becomes a
//! result.
#![cfg(target_os = "linux")]

use std::assert_matches;
use std::{fs, io::ErrorKind::StorageFull};

use raft_driver_mio::Database;
use raft_rusqlite::{Command, Error, Sqlite, internal::Output};
use rustix::io::Errno;

use crate::member::{App, Member, assert_refused, at, series};
use crate::processes::{enter_container, fill};

const SCHEMA: &str =
    "CREATE TABLE t(k INTEGER PRIMARY KEY AUTOINCREMENT, v UNIQUE); INSERT INTO t VALUES(1, 1)";

#[test]
fn only_an_io_error_with_a_code_is_a_failure_of_the_host() {
    let mut member = Member::new(SCHEMA);
    let result = member.db.apply(Command::call(App::Fail(None)), &at(2));
    // The progress stores this form.
    assert_eq!(
        serde_json::to_string(&result.unwrap()).unwrap(),
        r#"{"Err":{"Rejected":"unexpected end of file"}}"#
    );
    assert_eq!(member.query("SELECT count(*) FROM t").unwrap(), "1");
    let wrapped = member.apply(Command::call(App::Wrap(
        "INSERT INTO t VALUES(1, 1)".into(),
    )));
    assert_matches!(wrapped, Err(Error::Rejected(message)) if message.contains("UNIQUE"));
    let code = Some(Errno::ACCESS.raw_os_error());
    let result = member.db.apply(Command::call(App::Fail(code)), &at(3));
    assert!(result.unwrap_err().to_string().contains("a procedure"));
    let full = App::Fail(Some(Errno::DQUOT.raw_os_error()));
    let result = member.db.apply(Command::call(full), &at(3));
    assert_eq!(result.unwrap_err().kind(), StorageFull);
}

#[test]
fn an_errno_that_the_application_leaves_changes_no_result() {
    let run = |code: i32| {
        let mut member = Member::new(SCHEMA);
        let mut results = Vec::new();
        for sql in [
            "INSERT INTO t(v) VALUES(random())",
            "INSERT INTO t(v) VALUES(random()), (random()) RETURNING *",
            "SELECT *, last_insert_rowid() FROM t",
            "INSERT INTO t(v) VALUES(1)",
            &format!("INSERT INTO t(v) VALUES(random() + 0 * leave_errno({code}))"),
            &format!("INSERT INTO t(v) VALUES(1 + 0 * leave_errno({code}))"),
            &format!("INSERT OR ROLLBACK INTO t(v) VALUES(1 + 0 * leave_errno({code}))"),
        ] {
            member.execute("INSERT INTO t(v) VALUES(random())").unwrap();
            results.push(member.apply(Command::call(App::Log(sql.into(), code))));
            member.commit();
            results.push(member.execute(sql));
        }
        member.commit();
        let exhausts = "INSERT OR IGNORE INTO t VALUES(9223372036854775807, 1), (NULL, 2)";
        assert!(
            member
                .apply(Command::call(App::Log(exhausts.into(), code)))
                .is_err()
        );
        assert_refused(member.execute(exhausts), "AUTOINCREMENT");
        member
            .execute("UPDATE sqlite_sequence SET seq = 9223372036854775807")
            .unwrap();
        member.commit();
        let logs = format!("INSERT INTO t(v) SELECT 2 WHERE leave_errno({code})");
        assert_refused(member.execute(&logs), "AUTOINCREMENT");
        (format!("{results:?}"), member.fingerprint())
    };
    let quiet = run(Errno::NOENT.raw_os_error());
    for errno in [
        Errno::NOSPC,
        Errno::DQUOT,
        Errno::MFILE,
        Errno::IO,
        Errno::ROFS,
        Errno::ACCESS,
    ] {
        assert_eq!(run(errno.raw_os_error()), quiet, "{errno}");
    }
}

#[test]
fn a_failure_that_a_procedure_hides_is_never_its_result() {
    let Some(root) = enter_container() else {
        return;
    };
    raft_rusqlite::internal::keep_temporary_files_in(&root.join("1/db")).unwrap();
    let mut db = Sqlite::<App>::for_test(root.join("2"), &["CREATE TABLE t(v)"]).unwrap();
    let call = |sql| Command::call(App::Wrap(format!("{} {sql}", series(900))));

    fill(&root.join("2/filler"));
    let result = db.apply(call("INSERT INTO t SELECT zeroblob(9000) FROM s"), &at(2));
    assert_eq!(result.unwrap_err().kind(), StorageFull);
    db.rollback().unwrap();
    let unwrap = App::Unwrap(format!(
        "{} INSERT INTO t SELECT zeroblob(9000) FROM s RETURNING 1",
        series(900)
    ));
    assert_eq!(
        db.apply(Command::call(unwrap), &at(2)).unwrap_err().kind(),
        StorageFull
    );
    db.rollback().unwrap();
    fs::remove_file(root.join("2/filler")).unwrap();

    // Only the temporary files find no space, so the member can do without them.
    fill(&root.join("1/db/filler"));
    for _ in 0..2 {
        let result = db.apply(
            call("SELECT count(DISTINCT printf('%9000d', i)) FROM s"),
            &at(2),
        );
        assert_eq!(result.unwrap(), Ok(Output::Call("900".into())));
        db.commit(&Default::default()).unwrap();
    }
}

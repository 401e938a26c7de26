//! A panic fails only its call, unless it shows a failure of the host.

use std::io::{self, ErrorKind::StorageFull};

use raft_driver_mio::Database;
use raft_rusqlite::{Command, Db};
use rusqlite::ffi;
use rustix::io::Errno;

use crate::cluster::{Cluster, NODES, stop, until};
use crate::member::{App, Member, assert_refused, at, rows};

const SCHEMA: &str = "CREATE TABLE t(v); INSERT INTO t VALUES(1); CREATE TABLE u(v UNIQUE)";
const NO_ERRNO: i32 = Errno::NOENT.raw_os_error();

fn apply(text: &str, errno: i32) -> io::Result<String> {
    let call = Command::call(App::Panic(text.into(), errno));
    let result = Member::new(SCHEMA).db.apply(call, &at(2))?;
    Ok(raft_rusqlite::Error::from(result.unwrap_err()).to_string())
}

#[test]
fn a_panic_is_undone_on_every_member_and_after_a_restart() {
    let cluster = Cluster::new();
    let open = |id| Db::<App>::with_procedures(cluster.settings(id), None).unwrap();
    let mut all = Vec::from(NODES.map(open));
    all[0].migrate(&[SCHEMA]).unwrap();
    // The leader misses the call, and finds it in the log after its start.
    until(|| all.iter().any(|it| it.member().active().is_some()));
    all.sort_by_key(|it| it.member().active().is_some());
    let id = all[2].member().id().0;
    stop(all.remove(2));
    let missing = App::Unwrap("SELECT v FROM t".into());
    assert_refused(
        all[0].call(missing),
        "panicked: called `Result::unwrap()` on an `Err` value: QueryReturnedNoRows",
    );
    all.push(open(id));
    for db in &all {
        db.execute("INSERT INTO u VALUES(random())", ()).unwrap();
        assert_eq!(db.read(|it| rows(it, "SELECT * FROM t")).unwrap(), "1");
    }
}

#[test]
fn an_unwrapped_error_of_the_sql_keeps_its_code() {
    let mut member = Member::new(SCHEMA);
    member.execute("INSERT INTO u VALUES(1)").unwrap();
    let twice = App::Unwrap("INSERT INTO u VALUES(1) RETURNING v".into());
    let error = member.apply(Command::call(twice)).unwrap_err();
    assert_eq!(error.code(), Some(ffi::SQLITE_CONSTRAINT_UNIQUE));
    assert!(error.to_string().contains("has panicked"), "{error}");
    assert_eq!(member.query("SELECT * FROM t, u").unwrap(), "1|1");
}

#[test]
fn a_panic_that_shows_a_failure_of_the_host_is_no_result() {
    let os = |errno: Errno| io::Error::from(errno);
    let sqlite = |code| rusqlite::Error::SqliteFailure(ffi::Error::new(code), Some("text".into()));
    for (text, errno) in [
        (format!("no file: {:?}", os(Errno::NOENT)), NO_ERRNO),
        (
            format!("failed printing to stdout: {}", os(Errno::PIPE)),
            NO_ERRNO,
        ),
        (
            format!("no file: {}", os(Errno::ACCESS)),
            Errno::ACCESS.raw_os_error(),
        ),
        (
            format!("{:?}", sqlite(ffi::SQLITE_IOERR_SHORT_READ)),
            NO_ERRNO,
        ),
        (format!("{:?}", sqlite(ffi::SQLITE_BUSY)), NO_ERRNO),
    ] {
        assert!(apply(&text, errno).is_err(), "{text}");
        // The same text from a client, inside the error that a procedure unwraps.
        let quoted = format!("unknown item: {text:?}");
        assert!(apply(&quoted, NO_ERRNO).unwrap().ends_with(&quoted));
    }
    let shortage = apply(&format!("{:?}", os(Errno::MFILE)), NO_ERRNO);
    assert_eq!(shortage.unwrap_err().kind(), StorageFull);
    // A log on a full volume is no reason to stop.
    apply("a bug", Errno::NOSPC.raw_os_error()).unwrap();
}

//! A panic fails only its call, unless it shows a failure of the host.

use std::io::{self, ErrorKind::StorageFull};

use raft_driver_mio::Database;
use raft_rusqlite::{Command, Db};
use rustix::io::Errno;

use crate::cluster::{Cluster, NODES, stop, until};
use crate::member::{App, Member, assert_refused, at, rows};

const SCHEMA: &str = "CREATE TABLE t(v); INSERT INTO t VALUES(1); CREATE TABLE u(v UNIQUE)";

fn apply(call: App) -> io::Result<String> {
    let call = Command::call(call);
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
    until(|| all.iter().any(|db| db.member().active().is_some()));
    all.sort_by_key(|db| db.member().active().is_some());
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
        assert_eq!(
            db.read(|connection| rows(connection, "SELECT * FROM t"))
                .unwrap(),
            "1"
        );
    }
}

#[test]
fn an_unwrapped_error_of_the_sql_fails_only_its_call() {
    let mut member = Member::new(SCHEMA);
    member.execute("INSERT INTO u VALUES(1)").unwrap();
    let twice = App::Unwrap("INSERT INTO u VALUES(1) RETURNING v".into());
    assert_refused(member.apply(Command::call(twice)), "UNIQUE");
    assert_eq!(member.query("SELECT * FROM t, u").unwrap(), "1|1");
}

#[test]
fn a_panic_is_no_result_if_the_operating_system_has_reported_its_error() {
    let stops = apply(App::Read("missing".into())).unwrap_err();
    assert!(stops.to_string().contains("No such file"), "{stops}");
    for errno in [Errno::NOENT, Errno::PIPE, Errno::IO, Errno::MFILE] {
        let error = io::Error::from(errno);
        for text in [format!("no file: {error:?}"), format!("no file: {error}")] {
            let stops = apply(App::Panic(text.clone(), errno.raw_os_error())).unwrap_err();
            assert_eq!(stops.kind() == StorageFull, errno == Errno::MFILE);
            // The text can come from a client, and the log can be on a full volume.
            for other in [0, Errno::NOSPC.raw_os_error()] {
                assert!(
                    apply(App::Panic(text.clone(), other))
                        .unwrap()
                        .ends_with(&text)
                );
            }
        }
    }
}

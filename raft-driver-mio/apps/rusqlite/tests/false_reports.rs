//! SQLite 3.55.0 reports corruption for some valid writes. That fails only their calls.

use raft_driver_mio::Database;
use raft_rusqlite::{Command, Db, Error, Sqlite, Statement};
use rustix::io::Errno;

use crate::cluster::{Cluster, NODES, assert_equal, lead, stop};
use crate::damage::zero;
use crate::member::{App, Member, assert_refused, at, owned, rows, statements};

pub(crate) const SCHEMA: &str = "CREATE TABLE staff(id INTEGER PRIMARY KEY, boss INTEGER REFERENCES staff, email TEXT); \
    CREATE INDEX by_email ON staff(lower(email)) WHERE boss IS NOT NULL";
pub(crate) const REMEDY: &str = "CREATE INDEX by_boss ON staff(boss)";
pub(crate) const UPSERT: &str = "INSERT INTO staff VALUES(2, 1, 'Bob') ON CONFLICT DO UPDATE \
    SET id = excluded.id, boss = excluded.boss, email = excluded.email";
const ROWS: &str = "INSERT INTO staff VALUES(1, NULL, 'Ann'), (2, 1, 'Bob'), (3, 2, 'Cy');
    CREATE TABLE other(v)";
const OTHER: &str = "INSERT INTO other VALUES(1)";
const COUNT: &str = "SELECT count(*) FROM other";
const INTACT: &str = "the database is intact";
const REPEATED: &str = "until the next migration";

fn member() -> Member {
    Member::new(&format!("{SCHEMA}; {ROWS}"))
}

#[track_caller]
fn assert_checked<T: std::fmt::Debug>(result: Result<T, Error>) {
    assert!(!format!("{result:?}").contains(REPEATED), "{result:?}");
    assert_refused(result, INTACT);
}

#[test]
fn every_kind_of_write_fails_alone_wherever_its_batch_begins() {
    let run = |commits: bool| {
        let mut member = member();
        for command in [
            statements(&[OTHER, UPSERT]),
            Command::call(App::Run(owned(&[OTHER, UPSERT]))),
            Command::call(App::Careless(owned(&[OTHER, UPSERT, OTHER]))),
            Command::call(App::Wrap(UPSERT.into())),
            Command::call(App::Unwrap(UPSERT.into())),
            Command::migration(99, &format!("CREATE TABLE undone(v); {UPSERT}")),
        ] {
            member.migrate("CREATE TABLE IF NOT EXISTS t(v)").unwrap();
            member.execute(OTHER).unwrap();
            if commits {
                member.commit();
                member = member.restart();
            }
            assert_checked(member.apply(command));
        }
        assert_eq!(member.query(COUNT).unwrap(), "6");
        assert_eq!(member.query("PRAGMA integrity_check").unwrap(), "ok");
        member.fingerprint()
    };
    assert_eq!(run(false), run(true));
}

#[test]
fn damage_after_a_false_report_stops_the_member() {
    let mut member = member();
    assert_checked(member.execute(UPSERT));
    member.commit();
    zero(&member.dir.path().join("0.sqlite"), "other");
    let error = member.db.apply(statements(&[UPSERT]), &at(3)).unwrap_err();
    assert!(error.to_string().contains("is damaged"), "{error}");
}

/// SQLite reports these errors of a read as corruption, and a later read may succeed.
#[test]
fn a_report_after_a_failed_read_is_no_result() {
    let dir = member().dir;
    let apply = |errno: Errno| {
        let value = format!("2 + 0 * leave_errno({}),", errno.raw_os_error());
        let command = statements(&[UPSERT.replace("2,", &value)]);
        let mut db = Sqlite::<App>::open(dir.path()).unwrap();
        db.apply(command, &at(2))
    };
    apply(Errno::IO).unwrap_err();
    apply(Errno::NXIO).unwrap_err();
    // The application may log to a full volume.
    apply(Errno::NOSPC).unwrap().unwrap_err();
}

#[test]
fn every_member_refuses_a_repetition_until_a_migration() {
    let cluster = Cluster::new();
    let open = |id| Db::<App>::with_procedures(cluster.settings(id), None).unwrap();
    let [first, second, third] = NODES.map(open);
    let list = || [OTHER, UPSERT].map(|sql| Statement::new(sql, ()).unwrap());
    let procedure = |sql| App::Run(owned(&[sql]));
    first.migrate(&[SCHEMA, ROWS]).unwrap();
    lead(&[&first, &second, &third], &first);
    assert_checked(first.transaction(list()));
    assert_checked(first.call(procedure(UPSERT)));

    lead(&[&first, &second, &third], &second);
    for db in [&first, &second, &third] {
        db.execute(OTHER, ()).unwrap();
        db.call(procedure(OTHER)).unwrap();
        assert_refused(db.execute(UPSERT, ()), REPEATED);
        assert_refused(db.call(procedure(UPSERT)), REPEATED);
    }

    stop(second);
    let second = open(2);
    assert_refused(second.execute(UPSERT, ()), INTACT);
    second.migrate(&[SCHEMA, ROWS, REMEDY]).unwrap();
    for db in [&first, &second, &third] {
        assert_eq!(db.execute(UPSERT, ()).unwrap().changes(), 1);
        assert_eq!(db.read(|db| rows(db, COUNT)).unwrap(), "6");
    }
    assert_equal(&first);
}

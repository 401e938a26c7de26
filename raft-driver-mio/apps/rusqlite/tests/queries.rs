//! Queries that are dropped, and those that accept stale rows.

use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Barrier};
use std::task::{Context, Wake, Waker};
use std::{fs, thread};

use futures_lite::future::{block_on, poll_once};
use raft_driver_mio::Refusal;
use raft_rusqlite::{At, Connection, Db, Error, Procedure};
use rusqlite::ErrorCode::{AuthorizationForStatementDenied, OperationInterrupted};

use crate::cluster::{Cluster, NODES, stop, until};
use crate::member::{rows, series};

const SCHEMA: &str = "CREATE TABLE t(v); INSERT INTO t VALUES(1)";

fn count(db: &Connection) -> rusqlite::Result<String> {
    rows(db, "SELECT count(*) FROM t")
}

#[test]
fn dropping_a_query_interrupts_only_its_own_sql() {
    let cluster = Cluster::new();
    let db = Db::open(cluster.alone("db")).unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    let long = format!("{} SELECT count(*) FROM s", series(5000));
    // The future is dropped inside a statement, before a compiled one, before a new one, and after
    // its last one.
    for (moment, expected) in [
        Err(Some(OperationInterrupted)),
        Err(Some(OperationInterrupted)),
        Err(Some(AuthorizationForStatementDenied)),
        Ok(()),
    ]
    .into_iter()
    .enumerate()
    {
        let (started, has_started) = channel();
        let (dropped, is_dropped) = channel();
        let (ended, result) = channel();
        let sql = long.clone();
        let look = move |db: &Connection| {
            let pause = |now| {
                if now == moment {
                    started.send(()).unwrap();
                    is_dropped.recv().unwrap()
                }
            };
            let mut short = db.prepare("VALUES(1), (2)")?;
            let mut long = db.prepare(&sql)?;
            let mut two = short.raw_query();
            two.next()?;
            pause(0);
            while two.next()?.is_some() {}
            assert_ne!(moment, 0);
            pause(1);
            long.exists([])?;
            pause(2);
            db.prepare("SELECT 1")?.exists([]).map(|_| pause(3))
        };
        let mut future =
            Box::pin(db.read_async(move |connection| Ok(ended.send(look(connection)))));
        until(|| block_on(poll_once(&mut future)).is_none() && has_started.try_recv().is_ok());
        drop(future);
        dropped.send(()).unwrap();
        assert_eq!(
            result
                .recv()
                .unwrap()
                .map_err(|error| error.sqlite_error_code()),
            expected
        );
        assert_eq!(
            db.read(|connection| rows(connection, &long)).unwrap(),
            "5000"
        );
    }
}

#[test]
fn dropping_a_finished_query_does_not_interrupt_the_next_user_of_its_connection() {
    let cluster = Cluster::new();
    let db = Db::open(cluster.alone("db")).unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    // This one has returned its connection to the pool, but nobody has taken its result.
    let (release, released) = channel::<()>();
    let marked = "SELECT 'marked'";
    let mut future = Some(Box::pin(db.peek_async(move |connection| {
        let _ = released.recv();
        rows(connection, marked)
    })));
    let (finished, has_finished) = channel();
    let waker = Waker::from(Arc::new(SendOnWake(finished)));
    let context = &mut Context::from_waker(&waker);
    assert!(future.as_mut().unwrap().as_mut().poll(context).is_pending());
    drop(release);
    // A connection that returned during the search could end up below all those that the search
    // holds, and never be reached.
    has_finished.recv().unwrap();
    let mut look = |connection: &Connection| {
        let runs = connection
            .prepare_cached(marked)?
            .get_status(rusqlite::StatementStatus::Run);
        let mut statement = connection.prepare("VALUES(1), (2), (3)")?;
        let rows = statement.query_map([], |_| Ok(future.take_if(|_| runs > 0).is_some()))?;
        rows.collect::<Result<Vec<_>, _>>()
    };
    // The pool may have other connections on top of it, and the member may be using it.
    until(|| {
        let mut found = false;
        nested(&db, 16, &mut |connection| {
            found |= look(connection).unwrap().contains(&true)
        });
        found
    });
}

struct SendOnWake(Sender<()>);

impl Wake for SendOnWake {
    fn wake(self: Arc<Self>) {
        let _ = self.0.send(());
    }
}

fn nested(db: &Db, depth: u32, look: &mut dyn FnMut(&Connection)) {
    let inner = |connection: &Connection| {
        look(connection);
        Ok((depth > 1).then(|| nested(db, depth - 1, look)))
    };
    db.peek(inner).unwrap();
}

static INSIDE: Barrier = Barrier::new(2);

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Slow;

impl Procedure for Slow {
    type Output = ();

    fn run(&self, db: &Connection, _: &At) -> Result<(), Error> {
        db.execute("INSERT INTO t VALUES(2)", [])?;
        INSIDE.wait();
        INSIDE.wait();
        Ok(())
    }
}

#[test]
fn a_peek_sees_the_committed_state_during_a_write() {
    let cluster = Cluster::new();
    let db = Db::<Slow>::with_procedures(cluster.alone("db"), None).unwrap();
    db.migrate(&[SCHEMA]).unwrap();
    let seen = thread::scope(|scope| {
        scope.spawn(|| db.call(Slow).unwrap());
        INSIDE.wait();
        let seen = [db.peek(count), block_on(db.peek_async(count))];
        INSIDE.wait();
        seen
    });
    assert_eq!(seen.map(Result::unwrap), ["1", "1"]);
    assert_eq!(db.peek(count).unwrap(), "2");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_peek_needs_the_data_but_no_majority_in_ci() {
    let cluster = Cluster::new();
    let open = |id| Db::open(cluster.settings(id)).unwrap();
    let waits = |db: &Db| {
        let results = [db.peek(count), block_on(db.peek_async(count))];
        results
            .iter()
            .all(|result| matches!(result, Err(Error::NotRun(Refusal::NoData))))
    };
    let first = open(1);
    assert!(waits(&first));
    let mut all = [first, open(2), open(3)];
    all[0].migrate(&[SCHEMA]).unwrap();
    for lost in ["1/db", "1/raft", "1"] {
        until(|| {
            all.iter()
                .all(|db| db.peek(count).is_ok() && db.member().latest().is_ready())
        });
        all.into_iter().for_each(stop);
        let alone = open(1);
        assert_eq!(alone.peek(count).unwrap(), "1");
        stop(alone);
        until(|| fs::remove_dir_all(cluster.path(lost)).is_ok());
        let alone = open(1);
        assert!(waits(&alone), "{lost}");
        stop(alone);
        all = NODES.map(open);
    }
}

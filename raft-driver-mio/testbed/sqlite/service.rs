//! A member of `raft-rusqlite` for the scripts in this folder. Each line on its Unix socket is a
//! request in JSON.
//!
//! `service.py` also builds this against the latest release, so it may use only that release's
//! interface.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::task::{Context, Poll, Waker};
use std::{collections::BTreeMap, env, net::SocketAddr, path::PathBuf, thread, time::Duration};

use raft_rusqlite::raft_driver_mio::{Keyring, Refusal};
use raft_rusqlite::rusqlite::{self, types::ValueRef};
use raft_rusqlite::{
    At, Connection, Db, Error, NodeId, Procedure, Row, Settings, Start, Statement, Work,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// How long a query runs before it is cancelled.
const QUERY_TIMEOUT: Duration = Duration::from_millis(10);
/// Even on a busy machine, a cancelled query has ended by then.
const PATIENCE: Duration = Duration::from_secs(30);

#[derive(Deserialize)]
struct Config {
    id: u64,
    nodes: BTreeMap<u64, SocketAddr>,
    state_dir: PathBuf,
    socket: PathBuf,
    key_file: PathBuf,
    backup: Option<PathBuf>,
}

#[derive(Clone, Serialize, Deserialize)]
enum App {
    /// Runs statements, and returns the last new rowid.
    Script(String),
    /// Fails with an `io::Error` if it gets fewer than eight bytes.
    Decode(Vec<u8>),
}

impl Procedure for App {
    type Output = i64;

    fn run(&self, db: &Connection, _: &At) -> Result<i64, Error> {
        match self {
            App::Script(sql) => Ok(db.execute_batch(sql).map(|()| db.last_insert_rowid())?),
            App::Decode(bytes) => {
                let mut number = [0; 8];
                bytes.as_slice().read_exact(&mut number)?;
                Ok(i64::from_le_bytes(number))
            }
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    Migrate(Vec<String>),
    Write(Vec<(String, Vec<String>)>),
    Call(App),
    Query(String, Vec<String>),
    /// Returns the first row of each query, in one read.
    Read(Vec<String>),
    /// Runs a query twice in one read, this many seconds apart. That pins a state like a slow
    /// query, but needs no CPU.
    Hold(String, f64),
    /// Drops a query while it runs, and returns whether it has then ended.
    Cancel(String),
    Backup(PathBuf),
    Transfer(u64),
    Compact,
    Compare,
    Engines,
    Status,
    Stop,
}

fn values(row: &Row) -> rusqlite::Result<Value> {
    let value = |column| match row.get_ref_unwrap(column) {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => number.into(),
        ValueRef::Real(number) => number.into(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => bytes.escape_ascii().to_string().into(),
    };
    Ok((0..row.as_ref().column_count()).map(value).collect())
}

fn cancel(db: &Db<App>, sql: String) -> Result<bool, Error> {
    let (running, state) = mpsc::channel();
    let mut query = Box::pin(db.read_async(move |db| {
        let _ = running.send(());
        db.query_row(&sql, [], |_| Ok(()))
    }));
    while state.recv_timeout(QUERY_TIMEOUT).is_err() {
        if let Poll::Ready(result) = query.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return result.map(|()| true);
        }
    }
    thread::sleep(QUERY_TIMEOUT);
    drop(query);
    Ok(state.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Disconnected))
}

fn respond(db: &Db<App>, request: Request) -> Result<Value, Error> {
    let member = db.member();
    Ok(match request {
        Request::Migrate(scripts) => db
            .migrate(&Vec::from_iter(scripts.iter().map(String::as_str)))?
            .into(),
        Request::Write(all) => {
            let all = all
                .into_iter()
                .map(|(sql, parameters)| Statement::new(&sql, parameters));
            let outcomes = db.transaction(all.collect::<Result<Vec<_>, _>>()?)?;
            outcomes.iter().map(|outcome| outcome.changes()).collect()
        }
        Request::Call(procedure) => db.call(procedure)?.into(),
        Request::Query(sql, params) => db.query(&sql, params, values)?.into(),
        Request::Read(all) => db.read(|db| {
            all.iter()
                .map(|sql| db.query_row(sql, [], values))
                .collect()
        })?,
        Request::Hold(sql, seconds) => db.read(|db| {
            let first = db.query_row(&sql, [], values)?;
            thread::sleep(Duration::from_secs_f64(seconds));
            Ok(json!([first, db.query_row(&sql, [], values)?]))
        })?,
        Request::Cancel(sql) => cancel(db, sql)?.into(),
        Request::Backup(file) => db.backup(file)?.into(),
        Request::Transfer(to) => member.transfer(Some(NodeId(to))).is_ok().into(),
        Request::Compact => json!(member.compact().map_err(io::Error::other)?.0),
        Request::Engines => db.engines()?.into_values().collect(),
        Request::Compare => json!(
            member
                .compare()
                .map(|comparison| comparison.members)
                .unwrap_or_default()
        ),
        Request::Status => {
            let status = member.status().map_err(io::Error::other)?;
            json!({"ready": status.is_ready(), "leader": status.leader, "log": status.log, "conditions": status.conditions})
        }
        Request::Stop => {
            member.shutdown(Work::Ended);
            Value::Null
        }
    })
}

fn serve(db: &Db<App>, mut stream: &UnixStream) -> io::Result<()> {
    for line in BufReader::new(stream).lines() {
        let response = match respond(db, serde_json::from_str(&line?).expect("a request")) {
            Ok(value) => json!({"ok": value}),
            Err(Error::MayHaveRun | Error::NotRun(Refusal::NoLeader | Refusal::Stopped)) => {
                json!({"unavailable": true})
            }
            Err(error) => json!({"error": error.to_string()}),
        };
        stream.write_all(format!("{response}\n").as_bytes())?;
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().init();
    let config: Config = serde_json::from_str(&env::args().nth(1).ok_or("usage: service JSON")?)?;
    let id = config.id;
    let nodes = config.nodes;
    let mut settings = Settings::new("test", NodeId(id), nodes[&id], config.state_dir);
    settings.keys = Some(Keyring::read(&config.key_file)?);
    // A light load must also compact the log often.
    settings.max_log = 1 << 20;
    settings.alone = nodes.len() == 1;
    let start = if settings.alone {
        Start::Found
    } else {
        Start::Auto
    };
    let peers = nodes.into_iter().filter(|node| node.0 != id);
    settings.peers = peers
        .map(|(id, address)| (NodeId(id), address.into()))
        .collect();
    let db = Db::<App>::with_procedures(settings.with_start(start), config.backup.as_deref())?;
    let listener = UnixListener::bind(config.socket)?;
    let shared = db.clone();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let db = shared.clone();
            thread::spawn(move || serve(&db, &stream));
        }
    });
    Ok(db.member().join()?)
}

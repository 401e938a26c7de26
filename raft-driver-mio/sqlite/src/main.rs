//! A replicated SQLite behind HTTP. `raft-sqlite` starts three nodes, and `raft-sqlite ID` one.
//! Node ID uses the TCP and UDP port 7500 + ID, and the directory `sqlite-ID`.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::{env, error::Error, path::PathBuf, sync::Arc, time::Duration};

use axum::{Json, Router, extract::State, http::StatusCode, routing::get, routing::post};
use raft_driver_mio::{Replicated, Settings, raft_core::NodeId, raft_replica::OnDisk, replicate};
use raft_sqlite::{Answer, Command, Output, Sqlite};
use serde_json::Value;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::{net::TcpListener, sync::Semaphore, time::timeout};

/// How long a request waits for a majority.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The number of queries that run at once, and so the size of the pool.
const READERS: usize = 8;

type Node = State<(Replicated<OnDisk<Sqlite>>, Arc<Semaphore>)>;
type Statements = Json<Vec<(String, Vec<Value>)>>;
type Failure = (StatusCode, String);

fn unavailable(error: impl ToString) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

fn respond(answer: Answer) -> Result<Json<Output>, Failure> {
    answer.map(Json).map_err(|it| (StatusCode::BAD_REQUEST, it))
}

async fn execute(State((db, _)): Node, Json(sql): Statements) -> Result<Json<Output>, Failure> {
    let mut proposal = db.proposal(Command::new(sql)).in_any_order();
    let result = timeout(TIMEOUT, &mut proposal).await;
    respond(
        result
            .unwrap_or_else(|_| proposal.abandon())
            .map_err(unavailable)?,
    )
}

async fn query(State((db, pool)): Node, Json(sql): Statements) -> Result<Json<Output>, Failure> {
    let permit = pool.acquire_owned().await;
    // This waits until the local database has every acknowledged write.
    let reader = timeout(TIMEOUT, db.reading(|db| db.reader())).await;
    let reader = reader.map_err(|_| unavailable("this node cannot catch up: see /status"))?;
    let reader = reader.map_err(unavailable)?.map_err(unavailable)?;
    let answer = spawn_blocking(move || {
        let _permit = permit;
        reader.query(&Command::new(sql), RandomState::new().hash_one(0))
    });
    respond(answer.await.map_err(unavailable)?.map_err(unavailable)?)
}

async fn serve(id: u16) -> Result<(), Box<dyn Error + Send + Sync>> {
    let host = env::var("SQLITE_HOST")
        .unwrap_or("127.0.0.1".into())
        .parse()?;
    let address = |id: u16| SocketAddr::new(host, 7500 + id);
    let listener = TcpListener::bind(address(id)).await?;
    let dir = PathBuf::from(format!("sqlite-{id}"));
    let mut settings = Settings::new("sqlite", NodeId(id.into()), address(id), dir.join("raft"));
    settings.peers = [1, 2, 3]
        .map(|id| (NodeId(id.into()), address(id).into()))
        .into();
    settings.auto = true;
    let db = replicate(settings, OnDisk::new(Sqlite::open(&dir.join("db"))?))?;
    let node = db.node().clone();
    let routes = Router::new()
        .route("/execute", post(execute))
        .route("/query", post(query))
        .route(
            "/status",
            get(async |State((db, _)): Node| Json(db.latest())),
        )
        .with_state((db, Arc::new(Semaphore::new(READERS))));
    println!("node {id} listens on http://{}", address(id));
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(spawn_blocking(move || node.join()).await??)
}

#[tokio::main]
async fn main() {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let argument = env::args().nth(1);
    let ids = (1..=3).filter(|id: &u16| argument.as_ref().is_none_or(|it| *it == id.to_string()));
    let mut nodes: JoinSet<_> = ids.map(serve).collect();
    match nodes.join_next().await {
        Some(Ok(Err(error))) => eprintln!("error: {error}"),
        Some(_) => eprintln!("error: a node has stopped"),
        None => eprintln!("usage: raft-sqlite [ID], where ID is 1, 2 or 3"),
    }
    std::process::exit(1);
}

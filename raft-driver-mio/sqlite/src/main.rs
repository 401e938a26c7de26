//! A replicated SQLite behind HTTP. `raft-sqlite` starts three nodes, and `raft-sqlite ID` one.
//! Node ID uses the TCP and UDP port 7500 + ID, and the directory `sqlite-ID`.

use std::{env, error::Error, io, net::SocketAddr, path::PathBuf, time::Duration};

use axum::{Json, Router, extract::State, http::StatusCode, routing::get, routing::post};
use raft_driver_mio::{
    Replicated, Settings, Start, raft_core::NodeId, raft_replica::OnDisk, replicate,
};
use raft_sqlite::legacy;
use raft_sqlite::{Answer, Command, Listener, Output, Sqlite};
use serde_json::{Value, json};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::{net::TcpListener, sync::Semaphore, time::timeout};

/// How long a write waits for a majority.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Limits the queries that run at once, and so the size of the pool.
static READERS: Semaphore = Semaphore::const_new(8);

type Node = State<Replicated<OnDisk<Sqlite>>>;
type Response = Result<Json<Value>, (StatusCode, String)>;

fn unavailable(error: impl ToString) -> (StatusCode, String) {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

fn respond(answer: Answer) -> Response {
    let Output(changes, rows, columns) = answer.map_err(|it| (StatusCode::BAD_REQUEST, it))?;
    let body = json!({ "changes": changes, "columns": columns, "rows": rows });
    Ok(Json(body))
}

async fn execute(State(db): Node, Json(sql): Json<Vec<(String, Vec<Value>)>>) -> Response {
    let command = Command::new(sql);
    let command = legacy::adapt(&db, command).await.map_err(unavailable)?;
    let mut proposal = db.proposal(command).in_any_order();
    let result = timeout(TIMEOUT, &mut proposal).await;
    let answer = result.unwrap_or_else(|_| proposal.abandon());
    respond(answer.map_err(unavailable)?)
}

async fn query(State(db): Node, Json(sql): Json<Vec<(String, Vec<Value>)>>) -> Response {
    let permit = READERS.acquire().await;
    let answer = spawn_blocking(move || {
        let _permit = permit;
        // This waits until the local database has every acknowledged write.
        let reader = db.read(|db| db.reader()).map_err(io::Error::other)?;
        reader?.query(&Command::new(sql))
    });
    respond(answer.await.map_err(unavailable)?.map_err(unavailable)?)
}

async fn serve(id: u16) -> Result<(), Box<dyn Error + Send + Sync>> {
    let host = (env::var("SQLITE_HOST").unwrap_or("127.0.0.1".into())).parse()?;
    let address = |id: u16| SocketAddr::new(host, 7500 + id);
    let listener = Listener(TcpListener::bind(address(id)).await?);
    let dir = PathBuf::from(format!("sqlite-{id}"));
    let mut settings = Settings::new("sqlite", NodeId(id.into()), address(id), dir.join("raft"))
        .with_start(Start::Auto);
    let peer = |id: u16| (NodeId(id.into()), address(id).into());
    settings.peers = (1..=3).map(peer).collect();
    let sqlite = Sqlite::open(&dir.join("db"))?;
    raft_rusqlite::internal::keep_temporary_files_in(&dir.join("db"))?;
    let db = replicate(settings, OnDisk::new(sqlite))?;
    let routes = Router::new()
        .route("/execute", post(execute))
        .route("/query", post(query))
        .route("/status", get(async |db: Node| Json(db.latest())))
        .with_state(db.clone());
    println!("node {id} listens on http://{}", address(id));
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(db.stopped().await?)
}

#[tokio::main]
async fn main() {
    tracing_subscriber::fmt().init();
    eprintln!("this example is deprecated: its README shows how to move to raft-rusqlite");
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

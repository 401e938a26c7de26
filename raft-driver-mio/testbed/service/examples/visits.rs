//! Counts page visits behind HTTP, with readiness, metrics, scheduled backups and an orderly stop.
//!
//! The manual's chapter "A complete service" lists the dependencies, and shows how to start three
//! nodes. In a clone, run `cargo run --bin visits-service` in this package, with the same
//! variables.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::{Router, routing::get};
use raft_driver_mio::{
    At, CommandError, Replicated, Settings, Start, StateMachine, Work, replicate, restore,
};
use tokio::signal::unix::{SignalKind, signal};

const BACKUP_INTERVAL: Duration = Duration::from_hours(1);
const BACKUP_RETRY: Duration = Duration::from_secs(60);
/// How long a stop waits for the requests in progress.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Visits {
    pages: BTreeMap<String, u64>,
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
enum Command {
    Visit { page: String },
}

impl StateMachine for Visits {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, Command::Visit { page }: Command, _: &At) -> u64 {
        let count = self.pages.entry(page).or_default();
        *count += 1;
        *count
    }
}

type Node = Replicated<Visits>;
type Response = Result<String, (StatusCode, String)>;

fn failure(node: &Node, error: CommandError) -> (StatusCode, String) {
    eprintln!("a request has failed: {error}: {}", node.diagnosis());
    let status = match error {
        CommandError::Refused(_) => StatusCode::SERVICE_UNAVAILABLE,
        CommandError::Unknown(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    (status, error.to_string())
}

async fn visit(State(node): State<Node>, Path(page): Path<String>) -> Response {
    let count = node.propose_async(Command::Visit { page }).await;
    Ok(count.map_err(|error| failure(&node, error))?.to_string())
}

async fn count(State(node): State<Node>, Path(page): Path<String>) -> Response {
    let count = node
        .read_async(|visits| visits.pages.get(&page).copied())
        .await;
    let count = count.map_err(|refusal| failure(&node, CommandError::Refused(refusal)))?;
    Ok(count.unwrap_or(0).to_string())
}

async fn readiness(State(node): State<Node>) -> StatusCode {
    if node.latest().is_ready() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    }
}

async fn metrics(State(node): State<Node>) -> String {
    node.metrics()
}

async fn back_up_regularly(node: Node, folder: PathBuf) {
    loop {
        let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H%M%SZ");
        let name = format!("visits-{now}-{}.backup", node.id());
        let node = node.clone();
        let path = folder.join(name);
        let pause = match tokio::task::spawn_blocking(move || node.backup(path)).await {
            Ok(Ok(_)) => BACKUP_INTERVAL,
            error => {
                eprintln!("a backup has failed: {error:?}");
                BACKUP_RETRY
            }
        };
        tokio::time::sleep(pause).await;
    }
}

fn variable(name: &str) -> Result<String, String> {
    std::env::var(name).map_err(|error| format!("{name}: {error}"))
}

fn settings() -> Result<Settings, Box<dyn Error>> {
    let mut settings = Settings::from_env()?;
    settings.control_socket = true;
    Ok(settings.with_start(Start::Auto))
}

fn start(args: &[String]) -> Result<Node, Box<dyn Error>> {
    let state = Visits::default();
    match args {
        [] => Ok(replicate(settings()?, state)?),
        [word, backup] if word == "restore" => Ok(restore(settings()?, state, backup)?),
        _ => Err("usage: visits [restore BACKUP]".into()),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().init();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let backups = PathBuf::from(variable("BACKUP_DIR")?);
    let listener = tokio::net::TcpListener::bind(variable("HTTP")?).await?;
    let node = start(&Vec::from_iter(std::env::args().skip(1)))?;

    let routes = Router::new()
        .route("/visits/{page}", get(count).post(visit))
        .route("/readyz", get(readiness))
        .route("/metrics", get(metrics))
        .with_state(node.clone());
    let (close, closed) = tokio::sync::oneshot::channel::<()>();
    let server = axum::serve(listener, routes).with_graceful_shutdown(async { _ = closed.await });
    let server = tokio::spawn(server.into_future());
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        // A member can stop by itself, for example after a disk error.
        _ = node.stopped() => {}
        () = back_up_regularly(node.clone(), backups) => {}
    }

    // The requests in progress still need the member, so it stops last.
    drop(close);
    _ = tokio::time::timeout(DRAIN_TIMEOUT, server).await;
    node.shutdown(Work::Ended);
    Ok(node.stopped().await?)
}

//! Stores and searches notes in a replicated SQLite, behind HTTP.
//!
//! The manual's chapter "Replicate SQLite" lists the dependencies, and shows how to start three
//! members. In a clone, run `cargo run --bin notes-service` in this package, with the same
//! variables.

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router, http::StatusCode};
use raft_rusqlite::rusqlite::ffi::SQLITE_CONSTRAINT_UNIQUE;
use raft_rusqlite::{Db, Error, Settings, Start};

const MIGRATIONS: &[&str] = &["
    CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT UNIQUE);
    CREATE VIRTUAL TABLE search USING fts5(body);
    CREATE TRIGGER added AFTER INSERT ON notes
    BEGIN INSERT INTO search(rowid, body) VALUES(new.id, new.body); END"];

type Response<T> = Result<Json<T>, StatusCode>;

fn status(error: impl Into<Error>) -> StatusCode {
    let error = error.into();
    eprintln!("a request has failed: {error}");
    match error {
        Error::NotRun(_) => StatusCode::SERVICE_UNAVAILABLE,
        _ if error.code() == Some(SQLITE_CONSTRAINT_UNIQUE) => StatusCode::CONFLICT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

async fn add(State(db): State<Db>, body: String) -> Response<i64> {
    let sql = "INSERT INTO notes(body) VALUES(?) RETURNING id";
    let outcome = db.execute_async(sql, [body]).await.map_err(status)?;
    outcome.row(|row| row.get(0)).map(Json).map_err(status)
}

async fn search(State(db): State<Db>, Path(text): Path<String>) -> Response<Vec<String>> {
    // Without the quotes, FTS5 would parse the text as a query, and fail on punctuation.
    let phrase = format!("\"{}\"", text.replace(['"', '\0'], " "));
    let sql = "SELECT body FROM search(?) ORDER BY rank LIMIT 20";
    let found = db.query_async(sql, [phrase], |row| row.get(0)).await;
    found.map(Json).map_err(status)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    tracing_subscriber::fmt().init();
    let db = Db::open(Settings::from_env()?.with_start(Start::Auto))?;
    db.migrate_async(MIGRATIONS).await?;

    let routes = Router::new()
        .route("/notes", post(add))
        .route("/search/{text}", get(search))
        .with_state(db.clone());
    let address = std::env::var("HTTP").map_err(|_| "set HTTP to an address")?;
    let listener = tokio::net::TcpListener::bind(address).await?;
    tokio::spawn(axum::serve(listener, routes).into_future());
    // A member can stop by itself, for example after a disk error.
    Ok(db.member().stopped().await?)
}

#[tokio::test]
async fn a_note_is_stored_once() -> Result<(), Error> {
    let db = Db::temporary()?;
    db.migrate_async(MIGRATIONS).await?;
    let add_tea = || add(State(db.clone()), "green tea".into());
    assert_eq!(add_tea().await.unwrap().0, 1);
    assert_eq!(add_tea().await.unwrap_err(), StatusCode::CONFLICT);
    Ok(())
}

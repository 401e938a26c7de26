//! SQLite, replicated with Raft. Every member has the whole database, and accepts both writes and
//! linearizable queries.
//!
//! ```no_run
//! use raft_rusqlite::{Db, Error, Settings, Start};
//!
//! fn run(settings: Settings) -> Result<Vec<String>, Error> {
//!     let db = Db::open(settings.with_start(Start::Auto))?;
//!     db.migrate(&["CREATE TABLE notes(id INTEGER PRIMARY KEY, body TEXT)"])?;
//!     db.execute("INSERT INTO notes(body) VALUES(?)", ["hello"])?;
//!     db.query("SELECT body FROM notes", (), |row| row.get(0))
//! }
//! ```
//!
//! | to | use |
//! |---|---|
//! | start from an existing file or a backup | [`Db::open_from`] |
//! | change the schema | [`Db::migrate`] |
//! | run one statement, or several as a transaction | [`Db::execute`], [`Db::transaction`] |
//! | run a transaction with logic between its statements | a [`Procedure`], and [`Db::call`] |
//! | query | [`Db::query`], or [`Db::read`] for a [`Connection`] |
//! | query without waiting for the cluster, and accept stale rows | [`Db::peek`] |
//! | change the membership, or get the status and metrics | [`Db::member`] |
//! | give each unit test a database | [`Db::temporary`] |
//! | test your procedures in simulated clusters | [`Sqlite`] and [`Command`] |
//!
//! Every member runs every write, so SQL whose result would depend on the host is
//! [refused](Error::Refused). The README links to the manual, and to the rules and limits.

mod admission;
mod adoption;
mod backup;
mod command;
mod culprits;
mod db;
mod engine;
mod error;
mod migrate;
mod outcome;
mod params;
mod procedure;
mod session;
mod sqlite;
mod store;
mod temporary;

pub use raft_driver_mio::{self, At, NodeId, Settings, Start, Work};
pub use rusqlite::{self, Connection, OptionalExtension, Row, named_params, params};

pub use command::{Command, Statement};
pub use db::Db;
pub use error::Error;
pub use outcome::Outcome;
pub use params::Params;
pub use procedure::Procedure;
pub use sqlite::Sqlite;

/// For tests. Not a stable interface.
#[doc(hidden)]
pub mod internal {
    pub use crate::outcome::Output;
    pub use crate::store::damage::find as find_damage;
    pub use crate::store::files::keep_temporary_files_in;
}

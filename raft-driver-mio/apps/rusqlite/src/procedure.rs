//! The trait for an application's own code inside the database.

use rusqlite::Connection;
use serde::{Serialize, de::DeserializeOwned};

use crate::{At, Error};

/// Transactions in Rust, which every member runs. Usually this is an enum with a variant for each.
/// `()` stands for none.
///
/// A field that serde skips when it serializes reaches [`run`](Procedure::run) as its default,
/// without an error.
///
/// ```
/// use raft_rusqlite::{At, Connection, Error, Procedure};
///
/// #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// enum Shop {
///     Order { item: String },
/// }
///
/// impl Procedure for Shop {
///     type Output = i64;
///
///     fn run(&self, db: &Connection, _: &At) -> Result<i64, Error> {
///         let Shop::Order { item } = self;
///         if db.execute("UPDATE stock SET n = n - 1 WHERE item = ? AND n > 0", [item])? == 0 {
///             return Err(Error::Rejected("sold out".into()));
///         }
///         db.execute("INSERT INTO orders(item) VALUES(?)", [item])?;
///         Ok(db.last_insert_rowid())
///     }
/// }
/// ```
pub trait Procedure: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// What [`Db::call`](crate::Db::call) returns. Keep it well below 1 MiB.
    type Output: Clone + Serialize + DeserializeOwned + Send + Sync;

    /// Raise this when you add or edit a procedure, and keep the old behaviour while
    /// [`At::version`] is lower. See
    /// [`StateMachine::VERSION`](raft_driver_mio::StateMachine::VERSION).
    const VERSION: u32 = 1;

    /// How many steps of SQLite's virtual machine a call may take. Only the tests of this crate may
    /// change it.
    #[doc(hidden)]
    const MAX_STEPS: u64 = 1_000_000_000;

    /// Runs the transaction. An `Err` undoes it.
    ///
    /// - **It must be deterministic**, and may run several times on one member. Use no clock, file,
    ///   network or `HashMap` order. The date functions and `random()` of SQL are safe.
    /// - **Pass on every error that you do not expect**, because it may be a failure of this host.
    ///   An `io::Error` without an OS code, such as that of a decoder, fails only this call. One
    ///   with a code counts as a failure of this host.
    /// - Only run statements: leave the connection's settings, hooks and functions alone, and do
    ///   not read `total_changes`.
    /// - A panic undoes the call, which returns its message. An endless loop stops every member.
    fn run(&self, db: &Connection, at: &At) -> Result<Self::Output, Error>;

    /// The version that all members must support before this procedure is proposed.
    fn needs(&self) -> u32 {
        1
    }

    /// Whether this procedure only deletes, so that a cluster with full disks still accepts it.
    fn shrinks(&self) -> bool {
        false
    }

    /// Registers functions and collations on each new connection. They must be deterministic, and
    /// must never change or disappear.
    ///
    /// While a member lacks one of them, statements and migrations that name it are refused. A
    /// procedure that uses a new one needs a new version.
    fn connect(_db: &Connection) -> rusqlite::Result<()> {
        Ok(())
    }
}

impl Procedure for () {
    type Output = ();

    fn run(&self, _: &Connection, _: &At) -> Result<(), Error> {
        Ok(())
    }
}

//! State machines whose own files take the place of snapshots.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::ops::Deref;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{At, Fingerprinter, StateMachine, Storage, StorageKind, WriteImage};

/// A transactional database that serves as its own snapshot. Wrap it in [`OnDisk`] to replicate it.
///
/// A member applies commands in batches, and commits each batch before it returns their results. To
/// compact its log, it only syncs the database, which it also does ten seconds after a write. It
/// copies the data only for a backup, or for another member that needs it.
///
/// Each commit also stores the member's *progress*: its position in the log, and the sessions that
/// keep a retried command from running twice. The progress consists of opaque records, whose keys
/// are at most `i64::MAX` and whose values have at most 257 KiB. Keep them in a table of their own.
///
/// An error of the kind [`StorageFull`](io::ErrorKind::StorageFull) or
/// [`QuotaExceeded`](io::ErrorKind::QuotaExceeded) makes the member report a full disk, and try
/// again. Any other error stops this member, and its next start repeats the work. Only an
/// [export](Database::export) can fail without that.
///
/// Test an implementation with `raft_driver_sim::check_database`.
#[allow(clippy::missing_errors_doc, reason = "described above")]
pub trait Database {
    /// A request to change the database.
    type Command: Clone + Serialize + DeserializeOwned;
    /// The result of a command. Errors of the application, such as a violated constraint, belong in
    /// this type.
    type Answer: Clone + Serialize + DeserializeOwned;

    /// See [`StateMachine::VERSION`].
    const VERSION: u32 = 1;

    /// Applies a command in the current batch, or begins a batch with it. This must be
    /// deterministic. An `Err` is a failure of this host.
    fn apply(&mut self, command: Self::Command, at: &At) -> io::Result<Self::Answer>;

    /// Ends the batch, which may be empty, and makes it visible to readers. It need not sync.
    ///
    /// `progress` has the records that have changed, with `None` for those to delete. Store them in
    /// the same transaction as the batch.
    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()>;

    /// Discards the current batch, if there is one.
    fn rollback(&mut self) -> io::Result<()>;

    /// Makes all committed batches durable. Until then, a crash may take the database back to any
    /// commit since the previous sync.
    ///
    /// Report a full disk only if a later call can still make these batches durable. That is not so
    /// after a failed `fsync`.
    fn sync(&mut self) -> io::Result<()>;

    /// All committed progress records. A new database has none.
    ///
    /// To take over the files of a [`Storage`] implementation, return its [saved](Storage::saved)
    /// progress as the record with the key 0.
    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>>;

    /// Pins the committed state, and returns a function that writes it on another thread. Later
    /// commits must not change what it writes. The progress need not be included. An error of this
    /// method or of the function fails only that transfer or backup.
    ///
    /// Write the data as you read it: a function that writes nothing for 15 seconds may be reported
    /// as hanging.
    fn export(&self) -> io::Result<WriteImage>;

    /// Replaces all contents by an export, and all progress records by `progress`. It need not
    /// sync.
    ///
    /// Readers must see either the old or the new contents, also after an error, which should free
    /// the space of the attempt. A crash must leave one of them with its progress, or a database
    /// without progress.
    fn import(
        &mut self,
        export: &mut dyn Read,
        progress: &BTreeMap<u64, Vec<u8>>,
    ) -> io::Result<()>;

    /// A hash of the committed contents without the progress. The initial members compare it when
    /// they bootstrap, unless it is `None`. The default uses
    /// [`pin_fingerprint`](Database::pin_fingerprint).
    fn fingerprint(&self) -> io::Result<Option<u64>> {
        self.pin_fingerprint()?.map(|hash| hash()).transpose()
    }

    /// Pins the committed state as [`export`](Database::export) does, and returns a function that
    /// hashes it on another thread. Running members [compare](crate::member::Admin::Compare) these
    /// hashes. With `None`, this member is not compared.
    ///
    /// Equal contents must have equal hashes, so leave out the progress and the layout of the
    /// files. An error of this method or of the function fails only that comparison.
    ///
    /// **Hash explicit bytes with a specified algorithm**, such as XXH64 over `to_le_bytes`.
    /// `DefaultHasher` and the trait `Hash` depend on the compiler and the word size, so a rollout
    /// could report equal databases as different.
    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        Ok(None)
    }

    /// Whether the database holds any data, not counting the progress and a schema that every new
    /// database gets. `None` means unknown.
    ///
    /// A node that joins a cluster overwrites its database. It asks this at its start if the
    /// database has applied no entry, and stops instead unless the result is `Some(false)`. That
    /// protects an existing database which was given to only one node. A new database must return
    /// `Some(false)`, and so should the remains of an interrupted [`import`](Database::import).
    fn holds_data(&self) -> io::Result<Option<bool>>;

    /// By how many bytes the database can grow, if it is under a quota or not on the file system of
    /// the member's data directory. This is called after each batch.
    fn free_space(&self) -> Option<u64> {
        None
    }

    /// The size of the database's files in bytes, if that is cheap to compute. It lets a member
    /// warn before an export no longer fits on its disk. Without it, a leader also writes an
    /// additional export to tell whether a replacement disk is large enough.
    fn size_hint(&self) -> Option<u64> {
        None
    }

    /// See [`StateMachine::needs`].
    fn needs(_command: &Self::Command) -> u32 {
        1
    }

    /// See [`StateMachine::shrinks`].
    fn shrinks(_command: &Self::Command) -> bool {
        false
    }

    /// See [`StateMachine::alarm`].
    fn alarm(&self) -> Option<(Duration, Self::Command)> {
        None
    }
}

/// The payload of an error of [`Database::import`] which blames the export, and not this host. The
/// field says what is wrong with it.
#[derive(Debug, thiserror::Error)]
#[error("the export is damaged: {0}")]
pub struct DamagedExport(pub String);

impl DamagedExport {
    pub(crate) fn of(error: &io::Error) -> Option<&DamagedExport> {
        error.get_ref()?.downcast_ref()
    }
}

/// Makes a [`Database`] a state machine, which any driver can replicate. Reads see the database
/// through [`Deref`].
#[derive(Debug)]
pub struct OnDisk<D>(D);

impl<D: Database> OnDisk<D> {
    /// Wraps a database. What it holds at the first start of an initial member is the cluster's
    /// initial state.
    pub fn new(database: D) -> Self {
        OnDisk(database)
    }
}

impl<D> Deref for OnDisk<D> {
    type Target = D;

    fn deref(&self) -> &D {
        &self.0
    }
}

impl<D: Database> StateMachine for OnDisk<D> {
    type Command = D::Command;
    type Answer = D::Answer;

    const VERSION: u32 = D::VERSION;

    /// Panics after an error of the database. A [`Replica`](crate::Replica) does not call this, and
    /// returns the error.
    fn apply(&mut self, command: D::Command, at: &At) -> D::Answer {
        self.0.apply(command, at).expect("the database has failed")
    }

    fn needs(command: &D::Command) -> u32 {
        D::needs(command)
    }

    fn shrinks(command: &D::Command) -> bool {
        D::shrinks(command)
    }

    fn size_hint(&self) -> Option<u64> {
        self.0.size_hint()
    }

    fn alarm(&self) -> Option<(Duration, D::Command)> {
        self.0.alarm()
    }
}

impl<D: Database> Storage for OnDisk<D> {
    fn image(&self) -> io::Result<WriteImage> {
        self.0.export()
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        self.0.import(image, &BTreeMap::new())
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        self.0.fingerprint()
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        self.0.pin_fingerprint()
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        self.0.holds_data()
    }

    fn storage_kind(&self) -> StorageKind<'_, D::Command, D::Answer> {
        StorageKind::Database(self)
    }

    fn database_mut(&mut self) -> Option<&mut dyn Transactions<D::Command, D::Answer>> {
        Some(self)
    }
}

/// The methods of a [`Database`] that [`Storage`] has no counterpart for, as a trait object. Not a
/// stable interface.
#[doc(hidden)]
pub trait Transactions<C, A> {
    fn try_apply(&mut self, command: C, at: &At) -> io::Result<A>;
    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()>;
    fn rollback(&mut self) -> io::Result<()>;
    fn sync(&mut self) -> io::Result<()>;
    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>>;
    fn import(&mut self, from: &mut dyn Read, progress: &BTreeMap<u64, Vec<u8>>) -> io::Result<()>;
    fn free_space(&self) -> Option<u64>;
}

impl<D: Database> Transactions<D::Command, D::Answer> for OnDisk<D> {
    fn try_apply(&mut self, command: D::Command, at: &At) -> io::Result<D::Answer> {
        self.0.apply(command, at)
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        self.0.commit(progress)
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.0.rollback()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        self.0.progress()
    }

    fn import(&mut self, from: &mut dyn Read, progress: &BTreeMap<u64, Vec<u8>>) -> io::Result<()> {
        self.0.import(from, progress)
    }

    fn free_space(&self) -> Option<u64> {
        self.0.free_space()
    }
}

//! Backups, compactions and comparisons that an application requests.

use std::path::Path;

use raft_core::LogIndex;
use raft_replica::member::{Admin, CompactError, CompareError, Comparison, Reply};
use raft_replica::{Refusal, Storage};

use super::{BackupError, Replicated, backup};
use crate::command::Command;

/// # Maintenance
impl<S: Storage> Replicated<S> {
    /// Writes the state to a file for [`restore`](super::restore), and returns the index of the
    /// last entry that it covers. The backup includes every command that completed before this
    /// call. Commands are blocked only while the [image](Storage::image) is taken.
    ///
    /// The calling thread writes the file with mode 0600, syncs it and verifies it. Only then does
    /// it replace an existing file. If this member's state
    /// [differs](crate::status::LogStatus::differing), but no better member is known, it logs the
    /// warning `backup_differs`.
    ///
    /// If `path` is a symbolic link, its target is written, even if that does not exist yet.
    ///
    /// An existing file is kept as `PATH.kept-N` if it may be from another cluster, and as one of
    /// up to five files `PATH.larger-N` if the new backup is less than half as large. The warning
    /// `backup_kept` is then logged. So a backup after a total loss or a large deletion does not
    /// overwrite the only copy of the data. To undo a smaller mistake you need earlier backups, so
    /// put the date into the name.
    ///
    /// # Errors
    ///
    /// As for [`read`](Replicated::read), or an I/O error.
    pub fn backup(&self, path: impl AsRef<Path>) -> Result<LogIndex, BackupError> {
        self.read(|_| ())?;
        self.write_backup(path.as_ref())
    }

    /// Like [`backup`](Replicated::backup), but also on a member that refuses its clients with
    /// [`Refusal::WrongState`]. The majority is not always right.
    ///
    /// # Errors
    ///
    /// The other errors of `backup`.
    pub fn force_backup(&self, path: impl AsRef<Path>) -> Result<LogIndex, BackupError> {
        match self.read(|_| ()) {
            Ok(()) | Err(Refusal::WrongState) => self.write_backup(path.as_ref()),
            Err(refusal) => Err(refusal.into()),
        }
    }

    fn write_backup(&self, path: &Path) -> Result<LogIndex, BackupError> {
        let cluster_id = self.node().shared().cluster_id();
        let (image, applied) = self.shared.image(cluster_id)?;
        let kept = image
            .and_then(|image| backup::write::<S>(path, image, cluster_id))
            .map_err(|error| BackupError::Write(path.to_owned(), error))?;
        if let Some(kept) = kept {
            let remedy =
                "restore that file if this cluster has lost its data, and otherwise delete it";
            tracing::warn!(
                event = "backup_kept",
                node = self.id().0,
                path = %kept.path.display(),
                reason = kept.reason,
                remedy
            );
        }
        let status = self.status().unwrap_or_else(|_| self.latest());
        if status.differs() {
            let remedy = "take the backup from another member, unless this one has the state that you want to keep";
            tracing::warn!(
                event = "backup_differs",
                node = self.id().0,
                path = %path.display(),
                remedy
            );
        }
        Ok(applied)
    }

    /// Compacts this member's log now, and returns the index of the last deleted entry. The
    /// snapshot covers every command that has completed on this member. The log is also compacted
    /// by itself when it has grown by [`Settings::max_log`](crate::Settings::max_log), or by twice
    /// the size of the latest snapshot (at most 1 GiB) if that is more.
    ///
    /// This blocks until a snapshot is durable and the log files before it are deleted. Commands on
    /// this member pause while a state in memory is cloned, and then continue. A database is synced
    /// instead of copied. Followers that have not received the deleted entries a second later need
    /// a snapshot.
    ///
    /// # Errors
    ///
    /// [`CompactError`] names the cause.
    #[doc(alias = "snapshot")]
    pub fn compact(&self) -> Result<LogIndex, CompactError> {
        self.shared.scope.assert_outside("compact");
        match self.node.ask(|reply| Command::Admin(Admin::Compact, reply)) {
            Ok(Reply::Compacted(result)) => result,
            _ => Err(CompactError::Stopped),
        }
    }

    /// Compares the states of all members after the same entry. [`Comparison::differing`] names
    /// those that differ, and so does the [status](crate::status::LogStatus::differing) of every
    /// member from then on. A member that differs from a majority leads only if no other voter can,
    /// and refuses its clients with [`Refusal::WrongState`]. A difference deletes nothing.
    ///
    /// This blocks while each member hashes a clone of its state, or a [pinned
    /// view](raft_replica::Database::pin_fingerprint) of its database. Commands pause on all
    /// members while a state in memory is cloned, and then continue. Comparisons also run [by
    /// themselves](crate::Settings::compare).
    ///
    /// # What a comparison misses
    ///
    /// Serde presents lists and sets alike, so a list is recognized by the name of its type, also
    /// behind a `Box` or an `Arc`:
    ///
    /// | crate | lists |
    /// |---|---|
    /// | the standard library | arrays, tuples, slices, `Vec`, `VecDeque`, `LinkedList` |
    /// | imbl, im, rpds | `Vector` |
    /// | smallvec, arrayvec, tinyvec, thin-vec | `SmallVec`, `ArrayVec`, `TinyVec`, `ThinVec` |
    ///
    /// The fingerprint of a state in memory, and with it `raft_driver_sim::check`, misses these
    /// differences:
    ///
    /// - **The order of any other collection**, including `IndexMap` and `IndexSet`. To have it
    ///   compared, serialize the collection as a `Vec` of owned values.
    /// - **The order of another crate's list whose type serde hides**: in a `transparent` struct,
    ///   behind `with` or `into`, or as the only unnamed field of an untagged variant. Make the
    ///   list an ordinary field instead.
    /// - A change between zero, `false`, `None` and an empty value, as between the variants of an
    ///   untagged enum. In a `serde_json::Value` it is seen, unless serde hides that type in the
    ///   same ways.
    ///
    /// Equal states can differ if a `HashSet` is serialized as a `Vec`. Serde itself does that
    /// inside a struct or tuple variant of an enum without `tag`, if that enum is flattened, or is
    /// the only unnamed field of an internally tagged variant. Use a `BTreeSet` there.
    ///
    /// Strings are hashed with XXH64. A weaker fingerprint checks the initial states at bootstrap,
    /// and serves a [`Storage`] of your own that calls `pin_fingerprint` of a state in memory. It
    /// recognizes only the lists of the standard library, takes all empty JSON values for equal,
    /// and compares NaNs by their bits. It also uses CRC-32, which cannot tell two strings of equal
    /// length apart if each ends with its own CRC-32.
    ///
    /// # Errors
    ///
    /// [`CompareError`] names the cause. A member that cannot take part is no error, and is listed
    /// with its reason.
    #[doc(alias = "consistency_check", alias = "divergence")]
    pub fn compare(&self) -> Result<Comparison, CompareError> {
        self.shared.scope.assert_outside("compare");
        match self.node.ask(|reply| Command::Admin(Admin::Compare, reply)) {
            Ok(Reply::Compared(result)) => result,
            _ => Err(CompareError::Stopped),
        }
    }
}

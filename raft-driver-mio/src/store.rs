//! The state file, for applications that drive the core from their own event loop.

use std::panic::AssertUnwindSafe;
use std::path::Path;

use raft_core::HardState;
use raft_files::StateDir;
use raft_replica::files::{Identity, StateFile, StoreError};

/// A node's term and vote, stored durably in its own directory. Use this if you drive [`raft_core`] from your own event loop.
///
/// A lock keeps other processes out of the directory. The operating system releases it when the process exits.
///
/// The directory contains:
/// - `state`: the [`HardState`], the cluster name, the node id, the voters, a format version and a checksum. It is replaced atomically, so
///   a crash leaves either the old or the new file.
/// - `lock`: an empty file, which remains after the lock is released.
/// - `.state-*.tmp`: left by a crash during a write. It is harmless, and the next [`open`](Store::open) removes it.
///
/// Files have mode 0600.
///
/// Corrupt state is rejected and left untouched. It is never repaired, because a voter that forgets a vote may vote twice in one term.
/// Restore a copy of the very latest state, or replace the node with one that has a new id.
///
/// # Implausible terms
///
/// Each election increments the term by one, so no cluster can reach [`MAX_TERM`](crate::MAX_TERM). A higher term must have been corrupted
/// before its checksum was computed. Such state is rejected, and so are messages with such a term
/// ([`DropReason::ImplausibleTerm`](crate::DropReason::ImplausibleTerm)). This keeps a node with faulty memory from raising the other
/// nodes' terms so far that no election is possible.
#[derive(Debug)]
pub struct Store(AssertUnwindSafe<StateFile>);

impl Store {
    /// Creates the state of a new node, and `directory` (mode 0700) if it is missing.
    ///
    /// Use this only for a node's first start. A node that has lost its state and creates it again may vote twice in one term.
    ///
    /// # Errors
    ///
    /// [`StoreError::Exists`] if there is already a state file, valid or not; [`StoreError::Locked`] if another process holds the lock;
    /// [`StoreError::ClusterName`] for a name longer than 255 bytes. In these cases, nothing was changed.
    pub fn create(directory: &Path, identity: Identity) -> Result<(Store, HardState), StoreError> {
        StateFile::check_name(&identity)?;
        Store::accept(StateFile::create(StateDir::create(directory)?, identity)?)
    }

    /// Opens existing state. It is on stable storage when this returns, even if the previous process was killed during a write.
    ///
    /// # Errors
    ///
    /// [`StoreError`]. The state is left as it was.
    pub fn open(directory: &Path, identity: Identity) -> Result<(Store, HardState), StoreError> {
        StateFile::check_name(&identity)?;
        Store::accept(StateFile::open(StateDir::open(directory)?, identity)?)
    }

    /// Opens the state, and replaces the stored voters with those of `identity`. No node may still be running with the old voters. The term
    /// increases by a million, so that it exceeds the terms of all earlier leaders.
    ///
    /// # Errors
    ///
    /// [`StoreError`], among them [`StoreError::SameVoters`] if there is nothing to replace. The state is left as it
    /// was.
    pub fn replace_voters(
        directory: &Path,
        identity: Identity,
    ) -> Result<(Store, HardState), StoreError> {
        StateFile::check_name(&identity)?;
        Store::accept(StateFile::replace_voters(
            StateDir::open(directory)?,
            identity,
        )?)
    }

    fn accept(mut file: StateFile) -> Result<(Store, HardState), StoreError> {
        file.accept()?;
        let state = file.state();
        Ok((Store(AssertUnwindSafe(file)), state))
    }

    /// Replaces the state. It is on stable storage when this returns.
    ///
    /// # Errors
    ///
    /// [`StoreError::Io`]. Stable storage then holds the old or the new state: drop the node and open the store again.
    pub fn persist(&mut self, state: &HardState) -> Result<(), StoreError> {
        self.0.persist(state)
    }
}

//! The state file of a node, for a program with a loop of its own.

use std::panic::AssertUnwindSafe;
use std::path::Path;

use raft_core::HardState;
use raft_files::StateDir;
use raft_replica::files::{Identity, StateFile, StoreError};

/// The durable state of one node, in its own directory.
///
/// A lock keeps other processes out of the directory. The system releases it when the process ends.
///
/// The directory holds
/// - `state`: the [`HardState`], the cluster's name, the node's id, the voters, a version and a checksum. It is replaced
///   as a whole, so a crash leaves the old or the new file;
/// - `lock`: an empty file, which stays when the lock is released;
/// - `.state-*.tmp`, after a crash during a write: harmless, removed by the next [`open`](Store::open).
///
/// Files have mode 0600.
///
/// Unreadable state is refused and left as it is, never repaired: a voter that forgets a vote may vote twice in one
/// term. The remedy is a backup of the latest state, or else a new node id in place of the old one.
///
/// # Implausible terms
///
/// A term grows by one with an election; no cluster lives to see [`MAX_TERM`](crate::MAX_TERM). State with a higher term was damaged
/// before its checksum was made. It is refused, and so are messages of such a term
/// ([`DropReason::ImplausibleTerm`](crate::DropReason::ImplausibleTerm)): a node with bad memory cannot raise the term
/// of the others beyond all elections.
#[derive(Debug)]
pub struct Store(AssertUnwindSafe<StateFile>);

impl Store {
    /// Creates the state of a node that never ran, and `directory` (mode 0700) if it is missing.
    ///
    /// Only for the first start of a node. A node that lost its state and gets new state may vote a second time in a
    /// term.
    ///
    /// # Errors
    ///
    /// [`StoreError::Exists`] if there is a state file, whatever it holds; [`StoreError::Locked`] if another process
    /// holds the directory; [`StoreError::ClusterName`] for a name longer than 255 bytes. Nothing was changed then.
    pub fn create(directory: &Path, identity: Identity) -> Result<(Store, HardState), StoreError> {
        StateFile::check_name(&identity)?;
        Store::accept(StateFile::create(StateDir::create(directory)?, identity)?)
    }

    /// Opens the state that [`create`](Store::create) made. It is on stable storage when this returns,
    /// even if the last writer was killed during a write.
    ///
    /// # Errors
    ///
    /// [`StoreError`]. The state is left as it was.
    pub fn open(directory: &Path, identity: Identity) -> Result<(Store, HardState), StoreError> {
        StateFile::check_name(&identity)?;
        Store::accept(StateFile::open(StateDir::open(directory)?, identity)?)
    }

    /// Opens the state and replaces the stored voters by those of `identity`. No node of the cluster may run with the
    /// old voters any more. The term grows by a million, so that it exceeds the terms of all earlier leaders.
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

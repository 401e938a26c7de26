//! The term and the vote: one small file, replaced atomically.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use raft_core::{HardState, LogPosition, NodeId};

use super::dir::{Dir, read_part};
use super::disk_identity::DiskIdentity;
use super::error::{MAX_CLUSTER, MAX_TERM, StoreError};
use super::identity::Identity;
use super::state_format::{self, Contents};
use crate::fencing::term_after_loss;

pub(super) const NAME: &str = "state";
/// Earlier releases had random letters in place of `new`.
const TEMPORARY: &str = ".state-new.tmp";

/// The state file of a node. Nothing is written before [`accept`](StateFile::accept), so a start
/// that is refused changes nothing.
#[derive(Debug)]
pub struct StateFile {
    dir: Arc<dyn Dir>,
    identity: Identity,
    state: HardState,
    /// The voters in the file. `None` in version 1, and without a file.
    pub(crate) voters: Option<Vec<NodeId>>,
    /// An entry that the log has on disk. A log that ends before it was replaced by an old copy.
    pub(crate) last_log: LogPosition,
    /// `None` without a log, and before version 4.
    disk_identity: Option<DiskIdentity>,
    has_changed: bool,
}

impl StateFile {
    /// A state that replaces any file at its first write.
    pub(crate) fn new(dir: Arc<dyn Dir>, identity: Identity) -> StateFile {
        StateFile {
            dir,
            identity,
            state: HardState::first_boot(),
            voters: None,
            last_log: LogPosition::default(),
            disk_identity: None,
            has_changed: false,
        }
    }

    pub(crate) fn path(&self) -> std::path::PathBuf {
        self.dir.path(NAME)
    }

    pub(crate) fn disk_identity(&self) -> Option<&DiskIdentity> {
        self.disk_identity.as_ref()
    }

    pub(crate) fn set_disk_identity(&mut self, disk_identity: DiskIdentity) {
        self.disk_identity = Some(disk_identity);
        self.has_changed = true;
    }

    /// The state of a node that never ran.
    ///
    /// # Errors
    ///
    /// [`StoreError::Exists`] if there is a state file, whatever it holds.
    pub fn create(dir: Arc<dyn Dir>, identity: Identity) -> Result<StateFile, StoreError> {
        StateFile::check_name(&identity)?;
        match read(&*dir) {
            Ok(_) => Err(StoreError::Exists(dir.path(NAME))),
            Err(StoreError::Absent(_)) => Ok(StateFile::new(dir, identity)),
            Err(error) => Err(error),
        }
    }

    /// Reads the state of a node that has the voters of `identity`.
    ///
    /// # Errors
    ///
    /// The file is missing, damaged, or belongs to another node.
    pub fn open(dir: Arc<dyn Dir>, identity: Identity) -> Result<StateFile, StoreError> {
        let file = StateFile::with_any_voters(dir, identity)?;
        match &file.voters {
            Some(found) if !file.has_same_voters() => {
                let expected = file.identity.members.voters().collect();
                Err(StoreError::OtherVoters(
                    file.dir.path(NAME),
                    found.clone(),
                    expected,
                ))
            }
            _ => Ok(file),
        }
    }

    /// Reads the state, replaces its voters by those of `identity`, and raises the term by a
    /// million.
    ///
    /// # Errors
    ///
    /// As for [`open`](StateFile::open), and [`StoreError::SameVoters`] if there is nothing to
    /// replace.
    pub fn replace_voters(dir: Arc<dyn Dir>, identity: Identity) -> Result<StateFile, StoreError> {
        let mut file = StateFile::with_any_voters(dir, identity)?;
        if file.has_same_voters() {
            return Err(StoreError::SameVoters(file.dir.path(NAME)));
        }
        // New voters may know fewer terms than the replaced ones.
        file.state = file.above_all_terms(Duration::ZERO);
        Ok(file)
    }

    pub(crate) fn with_any_voters(
        dir: Arc<dyn Dir>,
        identity: Identity,
    ) -> Result<StateFile, StoreError> {
        StateFile::check_name(&identity)?;
        let Contents {
            state,
            voters,
            last_log,
            disk_identity,
        } = state_format::decode(&dir.path(NAME), &read(&*dir)?, &identity)?;
        Ok(StateFile {
            dir,
            identity,
            state,
            voters,
            last_log,
            disk_identity,
            has_changed: false,
        })
    }

    /// The cluster and the node to which a directory belongs.
    pub(crate) fn owner(dir: &dyn Dir) -> Result<(String, NodeId), StoreError> {
        let (cluster, id, _) = state_format::read(&dir.path(NAME), &read(dir)?)?;
        Ok((cluster, id))
    }

    /// Checks that the cluster's name fits into a state file.
    fn check_name(identity: &Identity) -> Result<(), StoreError> {
        match identity.cluster.len() {
            ..=MAX_CLUSTER => Ok(()),
            length => Err(StoreError::ClusterName(length)),
        }
    }

    /// The term and the vote.
    pub fn state(&self) -> HardState {
        self.state
    }

    fn has_same_voters(&self) -> bool {
        let same = |voters: &Vec<NodeId>| self.identity.members.voters().eq(voters.iter().copied());
        self.voters.as_ref().is_some_and(same)
    }

    /// The state with a term beyond those of all earlier leaders.
    pub(crate) fn above_all_terms(&self, unix: Duration) -> HardState {
        HardState {
            current_term: term_after_loss(self.state.current_term, unix).min(MAX_TERM),
            voted_for: None,
            ..self.state
        }
    }

    /// Brings the state to stable storage before the node acts on it, and removes half-written
    /// files.
    ///
    /// # Errors
    ///
    /// [`StoreError::Io`].
    pub fn accept(&mut self) -> Result<(), StoreError> {
        for name in self.dir.list("").unwrap_or_default() {
            if name.starts_with(".state-") && name.ends_with(".tmp") {
                // A file that stays does no harm.
                let _ = self.dir.remove(&name);
            }
        }
        if self.has_changed || !self.has_same_voters() {
            return self.persist(&self.state());
        }
        // The file may have been copied here, or the last writer was killed before it synced the
        // name.
        let synced = self.dir.open(NAME).and_then(|file| file.sync());
        synced
            .and_then(|()| self.dir.sync(""))
            .map_err(StoreError::io("sync", &self.dir.path(NAME)))
    }

    /// Replaces the state. It is on stable storage when this returns.
    ///
    /// # Errors
    ///
    /// [`StoreError::Io`]. Stable storage then holds the old or the new state.
    pub fn persist(&mut self, state: &HardState) -> Result<(), StoreError> {
        self.state = *state;
        let bytes =
            state_format::encode(&self.identity, state, self.last_log, self.disk_identity());
        self.replace(&bytes).map_err(|error| {
            let _ = self.dir.remove(TEMPORARY);
            StoreError::Io(self.dir.path(NAME), "write", error)
        })
    }

    fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let file = self.dir.create(TEMPORARY)?;
        file.write_at(0, bytes)?;
        file.sync()?;
        self.dir.rename(TEMPORARY, NAME)?;
        self.dir.sync("")
    }
}

fn read(dir: &dyn Dir) -> Result<Vec<u8>, StoreError> {
    let limit = state_format::MAX_LEN as u64 + 1;
    let bytes = dir.open(NAME).and_then(|file| read_part(file, 0, limit));
    bytes.map_err(|error| match error.kind() {
        ErrorKind::NotFound => StoreError::Absent(dir.path(NAME)),
        _ => StoreError::Io(dir.path(NAME), "read", error),
    })
}

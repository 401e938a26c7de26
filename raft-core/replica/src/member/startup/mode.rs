//! Decides which kind of start the settings and the state file call for.

use std::sync::Arc;

use raft_core::{HardState, LogIndex, Membership, Term};

use super::files::voters;
use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::files::segments::{self, SegmentFiles};
use crate::files::{Dir, Identity, StateFile, StoreError, aside, log_end, own, snapshots};
use crate::log::Files;
use crate::member::conflict::Conflict;
use crate::member::error::OpenError;
use crate::member::settings::{Settings, Start};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartMode {
    Join,
    /// The directory is empty, and the handshakes of the peers decide whether the member bootstraps
    /// or joins.
    Empty,
    Restart,
    /// The files stay untouched until a cluster has admitted the member as a new disk.
    Lost,
}

/// The identity for the state file. It has no voters, because the log names the members.
pub(crate) fn identity(settings: &Settings) -> Result<Identity, OpenError> {
    Ok(Identity::new(
        &settings.cluster,
        settings.config.id(),
        Membership::new(&[])?,
    ))
}

/// Reads the state file of a member with a log. A file without a disk id gets one.
pub(crate) fn read_state_file(
    settings: &Settings,
    dir: &Arc<dyn Dir>,
    random: u64,
) -> Result<(StateFile, StartMode), OpenError> {
    let root = dir.path("");
    let folder = dir.path(segments::FOLDER);
    let unreadable = StoreError::io("read", &root);
    if let Some(name) = own::foreign_namesake(&**dir).map_err(&unreadable)? {
        return Err(Conflict::ForeignFile(dir.path(&name).display().to_string()).into());
    }
    let has_log = !SegmentFiles::new(Arc::clone(dir), 0)
        .numbers()
        .map_err(&unreadable)?
        .is_empty();
    let stored = StateFile::with_any_voters(Arc::clone(dir), identity(settings)?);
    let is_used = || aside::was_used(&**dir).map_err(&unreadable);
    let new = || identity(settings).map(|identity| StateFile::new(Arc::clone(dir), identity));
    let (mut state, mode) = match (stored, settings.start) {
        (Err(StoreError::Absent(_)), Start::Found | Start::Join) if has_log => {
            return Err(StoreError::Exists(folder).into());
        }
        (Err(StoreError::Absent(_)), Start::Found) if is_used()? => {
            return Err(StoreError::Exists(root.clone()).into());
        }
        (Err(StoreError::Absent(_)), Start::Join) => (new()?, StartMode::Join),
        (Err(StoreError::Absent(_)), Start::Found | Start::Auto) if !is_used()? => {
            (new()?, StartMode::Empty)
        }
        (Err(error), _) => return Err(error.into()),
        // A first start may have been interrupted before there was a log.
        (Ok(state), Start::Join) if !has_log && has_never_run(&state) => (state, StartMode::Join),
        // A node that has run without a log is an initial member of the log, and cannot join.
        (Ok(state), Start::Join) if state.voters.as_deref() != Some(&[]) => {
            return Err(StoreError::Exists(state.path()).into());
        }
        (Ok(state), start) if let Some(empty) = empty_disk(&state).cloned() => {
            if may_have_committed(&**dir) {
                return Err(outdated(&state).into());
            }
            let knows_initial_members = match start {
                Start::Auto | Start::Found => true,
                Start::Restart | Start::ReplaceVoters => !empty.bootstrap.0.is_empty(),
                Start::Join => false,
            };
            // An empty disk has a log only if it was outranked after a bootstrap. That log has no
            // entries.
            if !knows_initial_members || has_log && empty.rank.attempt == 0 {
                return Err(StoreError::NoLog(folder).into());
            }
            (state, StartMode::Empty)
        }
        (Ok(state), Start::Found) if !has_log && has_never_run(&state) => (state, StartMode::Empty),
        (Ok(state), Start::Found) => return Err(StoreError::Exists(state.path()).into()),
        (Ok(state), _) => (state, StartMode::Restart),
    };
    if mode == StartMode::Empty {
        let mut empty = match empty_disk(&state) {
            Some(empty) => empty.clone(),
            None => DiskIdentity::new(DiskStatus::Empty, random),
        };
        // A later start may list other peers, or none, and must not bootstrap with those.
        if settings.start == Start::Found {
            empty.bootstrap = empty.bootstrap.of_ids(voters(settings)?.iter());
        }
        if state.disk_identity() != Some(&empty) {
            state.set_disk_identity(empty);
        }
    } else if mode == StartMode::Join || state.disk_identity().is_none() {
        state.set_disk_identity(DiskIdentity::new(DiskStatus::Admitted, random));
    }
    Ok((state, mode))
}

fn empty_disk(state: &StateFile) -> Option<&DiskIdentity> {
    let disk = state.disk_identity();
    disk.filter(|disk| disk.status == DiskStatus::Empty)
}

/// The error for a state file that the other files have outgrown. It may lack a vote, so the node
/// must not use it.
pub(super) fn outdated(state: &StateFile) -> StoreError {
    StoreError::Damaged(state.path(), "it is an older copy than the log")
}

fn has_never_run(state: &StateFile) -> bool {
    state.state() == HardState::first_boot()
        && state.disk_identity().is_none_or(|identity| {
            identity.cluster_id.is_none() && identity.status != DiskStatus::Lost
        })
}

/// Refuses a directory that an earlier process has marked as unusable.
pub(crate) fn check_status(
    settings: &Settings,
    dir: &dyn Dir,
    state: &StateFile,
) -> Result<(), StoreError> {
    state
        .disk_identity()
        .map_or(Ok(()), |identity| check_may_heal(dir, identity))?;
    match state.disk_identity().map(|identity| identity.status) {
        Some(DiskStatus::Lost) => Err(StoreError::Unfit(
            dir.path(""),
            settings.config.id(),
            "an earlier start has found that it is an old copy, that it is empty, or that another disk has replaced it",
        )),
        _ => Ok(()),
    }
}

/// Refuses a directory that may hold writes which exist nowhere else.
fn check_may_heal(dir: &dyn Dir, disk: &DiskIdentity) -> Result<(), StoreError> {
    match disk.status {
        DiskStatus::Retired if disk.is_unfinished() => {
            Err(StoreError::UnfinishedRecovery(dir.path("")))
        }
        DiskStatus::Retired => Err(StoreError::Retired(dir.path(""))),
        DiskStatus::Diverged => Err(StoreError::Diverged(dir.path(""))),
        DiskStatus::Empty | DiskStatus::Admitted | DiskStatus::Lost => Ok(()),
    }
}

/// The state file for a member whose files are unusable. It keeps the cluster id if that is
/// readable and may protect entries, so that the member joins no other cluster. `has_applied` tells
/// whether the state machine holds the effect of any entry.
pub(crate) fn lost_state(
    settings: &Settings,
    dir: &Arc<dyn Dir>,
    has_applied: bool,
    random: u64,
) -> Result<StateFile, OpenError> {
    let stored = StateFile::with_any_voters(Arc::clone(dir), identity(settings)?).ok();
    // The term alone proves nothing, because the state file may have been restored from an earlier
    // copy.
    let has_entries = has_applied || may_have_committed(&**dir);
    let stored = stored.filter(|stored| has_entries || !has_only_bootstrapped(settings, stored));
    let mut state = StateFile::new(Arc::clone(dir), identity(settings)?);
    let stored = stored.as_ref().and_then(StateFile::disk_identity);
    stored.map_or(Ok(()), |identity| check_may_heal(&**dir, identity))?;
    state.set_disk_identity(match stored {
        Some(stored) if stored.status == DiskStatus::Lost => stored.clone(),
        Some(stored) if stored.is_admitted() => stored.lost(random),
        _ => DiskIdentity::new(DiskStatus::Lost, random),
    });
    Ok(state)
}

/// Whether the files beside the log show a committed entry, or cannot be read.
pub(super) fn may_have_committed(dir: &dyn Dir) -> bool {
    let has_no_snapshot =
        own::paths(dir, "", snapshots::FOLDER).is_ok_and(|paths| paths.is_empty());
    let has_no_commit = log_end::read(dir)
        .is_ok_and(|end| end.is_none_or(|(_, commit)| commit.index == LogIndex(0)));
    !(has_no_snapshot && has_no_commit)
}

/// Whether a disk has finished a bootstrap, but has never had a term. The other nodes may have
/// repeated that bootstrap with another disk, and then no cluster has its cluster id.
fn has_only_bootstrapped(settings: &Settings, state: &StateFile) -> bool {
    state.state().current_term == Term(0)
        && state.disk_identity().is_some_and(|identity| {
            identity.is_admitted()
                && identity.cluster_id.is_some()
                && identity.is_initial_disk(settings.config.id())
        })
}

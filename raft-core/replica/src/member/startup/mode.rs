//! Decides which kind of start the settings and the state file call for.

use std::sync::Arc;

use raft_core::{HardState, LogIndex, Membership, Term};

use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::files::segments::{self, SegmentFiles};
use crate::files::{Dir, Identity, StateFile, StoreError, aside, log_end, own, snapshots};
use crate::log::Files;
use crate::member::conflict::Conflict;
use crate::member::error::OpenError;
use crate::member::settings::{Settings, Start};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StartMode {
    Bootstrap,
    Join,
    /// The directory is empty, and the handshakes of the peers decide whether the member bootstraps or joins.
    Empty,
    Restart,
    /// The files stay untouched until a cluster has admitted the member as a new disk.
    Lost,
}

impl StartMode {
    pub(crate) fn may_bootstrap(self) -> bool {
        matches!(self, StartMode::Bootstrap | StartMode::Empty)
    }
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
    let (root, folder) = (dir.path(""), dir.path(segments::FOLDER));
    let unreadable = StoreError::io("read", &root);
    if let Some(name) = own::foreign_namesake(&**dir).map_err(&unreadable)? {
        return Err(Conflict::ForeignFile(dir.path(&name).display().to_string()).into());
    }
    let has_log = !SegmentFiles::new(Arc::clone(dir), 0)
        .numbers()
        .map_err(&unreadable)?
        .is_empty();
    let stored = StateFile::with_any_voters(Arc::clone(dir), identity(settings)?);
    let first = if settings.start == Start::Found {
        StartMode::Bootstrap
    } else {
        StartMode::Join
    };
    let (mut state, mode) = match (stored, settings.start) {
        (Err(StoreError::Absent(_)), Start::Found | Start::Join) if has_log => {
            return Err(StoreError::Exists(folder).into());
        }
        (Err(StoreError::Absent(_)), Start::Found | Start::Join) => {
            (StateFile::new(Arc::clone(dir), identity(settings)?), first)
        }
        (Err(StoreError::Absent(_)), Start::Auto)
            if !aside::was_used(&**dir).map_err(&unreadable)? =>
        {
            (
                StateFile::new(Arc::clone(dir), identity(settings)?),
                StartMode::Empty,
            )
        }
        (Err(error), _) => return Err(error.into()),
        // A first start may have been interrupted before there was a log.
        (Ok(state), Start::Found | Start::Join) if !has_log && has_never_run(&state) => {
            (state, first)
        }
        (Ok(state), Start::Found) => return Err(StoreError::Exists(state.path()).into()),
        // A node that has run without a log is an initial member of the log, and cannot join.
        (Ok(state), Start::Join) if state.voters.as_deref() != Some(&[]) => {
            return Err(StoreError::Exists(state.path()).into());
        }
        (Ok(state), start) => match state
            .disk_identity()
            .filter(|it| it.status == DiskStatus::Empty)
        {
            Some(_) if may_have_committed(&**dir) => return Err(outdated(&state).into()),
            // An empty disk has a log only if it was outranked after a bootstrap. That log has no entries.
            Some(blank) if start == Start::Auto && (!has_log || blank.rank.attempt > 0) => {
                (state, StartMode::Empty)
            }
            Some(_) => return Err(StoreError::NoLog(folder).into()),
            None => (state, StartMode::Restart),
        },
    };
    if state.disk_identity().is_none() || mode == first {
        state.set_disk_identity(DiskIdentity::new(
            if mode == StartMode::Empty {
                DiskStatus::Empty
            } else {
                DiskStatus::Admitted
            },
            random,
        ));
    }
    Ok((state, mode))
}

/// The error for a state file that the other files have outgrown. It may lack a vote, so the node must not use it.
pub(super) fn outdated(state: &StateFile) -> StoreError {
    StoreError::Damaged(state.path(), "it is an older copy than the log")
}

fn has_never_run(state: &StateFile) -> bool {
    state.state() == HardState::first_boot()
        && state
            .disk_identity()
            .is_none_or(|it| it.cluster_id.is_none() && it.status != DiskStatus::Lost)
}

/// Refuses a directory that an earlier process has marked as unusable.
pub(crate) fn check_status(
    settings: &Settings,
    dir: &dyn Dir,
    state: &StateFile,
) -> Result<(), StoreError> {
    state
        .disk_identity()
        .map_or(Ok(()), |it| check_may_heal(dir, it))?;
    match state.disk_identity().map(|it| it.status) {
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

/// The state file for a member whose files are unusable. It keeps the cluster id if that is readable and may protect entries, so that the
/// member joins no other cluster. `has_applied` tells whether the state machine holds the effect of any entry.
pub(crate) fn lost_state(
    settings: &Settings,
    dir: &Arc<dyn Dir>,
    has_applied: bool,
    random: u64,
) -> Result<StateFile, OpenError> {
    let stored = StateFile::with_any_voters(Arc::clone(dir), identity(settings)?).ok();
    // The term alone proves nothing, because the state file may have been restored from an earlier copy.
    let has_entries = has_applied || may_have_committed(&**dir);
    let stored = stored.filter(|it| has_entries || !has_only_bootstrapped(settings, it));
    let mut state = StateFile::new(Arc::clone(dir), identity(settings)?);
    let stored = stored.as_ref().and_then(StateFile::disk_identity);
    stored.map_or(Ok(()), |it| check_may_heal(&**dir, it))?;
    state.set_disk_identity(match stored {
        Some(it) if it.status == DiskStatus::Lost => it.clone(),
        Some(it) if it.is_admitted() => it.lost(random),
        _ => DiskIdentity::new(DiskStatus::Lost, random),
    });
    Ok(state)
}

/// Whether the files beside the log show a committed entry, or cannot be read.
pub(super) fn may_have_committed(dir: &dyn Dir) -> bool {
    let has_no_snapshot = own::paths(dir, "", snapshots::FOLDER).is_ok_and(|it| it.is_empty());
    let has_no_commit =
        log_end::read(dir).is_ok_and(|it| it.is_none_or(|(_, commit)| commit.index == LogIndex(0)));
    !(has_no_snapshot && has_no_commit)
}

/// Whether a disk has finished a bootstrap, but has never had a term. The other nodes may have repeated that bootstrap with another disk,
/// and then no cluster has its cluster id.
fn has_only_bootstrapped(settings: &Settings, state: &StateFile) -> bool {
    state.state().current_term == Term(0)
        && state.disk_identity().is_some_and(|it| {
            it.is_admitted() && it.cluster_id.is_some() && it.is_initial_disk(settings.config.id())
        })
}

//! Which kind of start the settings and the state file ask for.

use std::sync::Arc;

use raft_core::{HardState, Membership};

use crate::files::disk_identity::{DiskIdentity, Phase};
use crate::files::segments::{self, SegmentFiles};
use crate::files::{Dir, Identity, StateFile, StoreError, renewal};
use crate::log::Files;
use crate::member::error::OpenError;
use crate::member::settings::{Settings, Start};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beginning {
    DiskContents,
    Join,
    /// The peers decide whether the member founds or joins.
    Blank,
    Restart,
    /// The files stay untouched until a cluster has admitted the member as a new disk.
    Lost,
}

impl Beginning {
    pub(crate) fn may_found(self) -> bool {
        matches!(self, Beginning::DiskContents | Beginning::Blank)
    }
}

/// The log names the members.
pub(crate) fn identity(settings: &Settings) -> Result<Identity, OpenError> {
    Ok(Identity::new(
        &settings.cluster,
        settings.config.id(),
        Membership::new(&[])?,
    ))
}

/// Reads the state file of a member with a log. A file without a disk id gets one.
pub(crate) fn examine(
    settings: &Settings,
    dir: &Arc<dyn Dir>,
    random: u64,
) -> Result<(StateFile, Beginning), OpenError> {
    let (root, folder) = (dir.path(""), dir.path(segments::FOLDER));
    let unreadable = StoreError::io("read", &root);
    let has_log = !SegmentFiles::new(Arc::clone(dir), 0)
        .numbers()
        .map_err(&unreadable)?
        .is_empty();
    let stored = StateFile::with_any_voters(Arc::clone(dir), identity(settings)?);
    let first = if settings.start == Start::Found {
        Beginning::DiskContents
    } else {
        Beginning::Join
    };
    let (mut state, beginning) = match (stored, settings.start) {
        (Err(StoreError::Absent(_)), Start::Found | Start::Join) if has_log => {
            return Err(StoreError::Exists(folder).into());
        }
        (Err(StoreError::Absent(_)), Start::Found | Start::Join) => {
            (StateFile::new(Arc::clone(dir), identity(settings)?), first)
        }
        (Err(StoreError::Absent(_)), Start::Auto)
            if !renewal::was_used(&**dir).map_err(&unreadable)? =>
        {
            (
                StateFile::new(Arc::clone(dir), identity(settings)?),
                Beginning::Blank,
            )
        }
        (Err(error), _) => return Err(error.into()),
        // A first start may have been interrupted before there was a log.
        (Ok(state), Start::Found | Start::Join) if !has_log && has_promised_nothing(&state) => {
            (state, first)
        }
        (Ok(state), Start::Found) => return Err(StoreError::Exists(state.path()).into()),
        // A node that only elected is a founder of the log.
        (Ok(state), Start::Join) if state.voters.as_deref() != Some(&[]) => {
            return Err(StoreError::Exists(state.path()).into());
        }
        (Ok(state), start) => match state.disk_identity().filter(|it| it.phase == Phase::Blank) {
            // Only a founder that was outbid has a log, which is empty.
            Some(blank) if start == Start::Auto && (!has_log || blank.bid.attempt > 0) => {
                (state, Beginning::Blank)
            }
            Some(_) => return Err(StoreError::NoLog(folder).into()),
            None => (state, Beginning::Restart),
        },
    };
    if state.disk_identity().is_none() || beginning == first {
        state.set_disk_identity(DiskIdentity::new(
            if beginning == Beginning::Blank {
                Phase::Blank
            } else {
                Phase::Running
            },
            random,
        ));
    }
    Ok((state, beginning))
}

fn has_promised_nothing(state: &StateFile) -> bool {
    state.state() == HardState::first_boot()
        && state
            .disk_identity()
            .is_none_or(|it| it.identity.is_none() && it.phase != Phase::Lost)
}

/// Refuses a directory that was marked while its member ran.
pub(crate) fn check_mark(
    settings: &Settings,
    dir: &dyn Dir,
    state: &StateFile,
) -> Result<(), StoreError> {
    match state.disk_identity().map(|it| it.phase) {
        Some(Phase::Lost) => Err(StoreError::Unfit(
            dir.path(""),
            settings.config.id(),
            "the cluster has found it empty, outdated or replaced",
        )),
        Some(Phase::Retired) => Err(StoreError::Retired(dir.path(""))),
        Some(Phase::Diverged) => Err(StoreError::Diverged(dir.path(""))),
        _ => Ok(()),
    }
}

/// The state of a member whose files are unusable. It keeps the identity of its cluster, if that is readable.
pub(crate) fn lost_state(
    settings: &Settings,
    dir: &Arc<dyn Dir>,
    random: u64,
) -> Result<StateFile, OpenError> {
    let stored = StateFile::with_any_voters(Arc::clone(dir), identity(settings)?);
    let mut state = StateFile::new(Arc::clone(dir), identity(settings)?);
    state.set_disk_identity(
        match stored
            .as_ref()
            .ok()
            .and_then(StateFile::disk_identity)
            .map(|it| (it.phase, it))
        {
            Some((Phase::Retired, _)) => return Err(StoreError::Retired(dir.path("")).into()),
            Some((Phase::Diverged, _)) => return Err(StoreError::Diverged(dir.path("")).into()),
            Some((Phase::Lost, disk_identity)) => disk_identity.clone(),
            Some((Phase::Running, disk_identity)) => disk_identity.lost(random),
            Some((Phase::Blank, _)) | None => DiskIdentity::new(Phase::Lost, random),
        },
    );
    Ok(state)
}

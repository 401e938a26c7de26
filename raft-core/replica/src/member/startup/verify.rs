//! Checks the data directory of a stopped member, so that an operator learns of damage before a
//! start depends on the files.
//!
//! A second implementation of the checks would drift apart from the first. So this module runs the
//! reading phase of a real start, and never [accepts](Opening::accept) the files. It then checks
//! the files that a start does not read.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{Config, LogPosition, NodeId, Options, Raft, Term};
use rand_core::Rng;

use super::files::{Opening, usable_snapshots};
use super::mode::{check_status, identity};
use super::origin::SavedState;
use crate::files::disk_identity::DiskStatus;
use crate::files::disk_record::{self, DiskRecord};
use crate::files::snapshots::Snapshots;
use crate::files::{Dir, StateFile, StoreError, differences, founding, log_end, segments};
use crate::member::conflict::Conflict;
use crate::member::error::OpenError;
use crate::member::jobs::log_files::UnopenedLog;
use crate::member::jobs::machine::Machine;
use crate::member::settings::{Settings, Start};
use crate::member::turn::contents::stored;
use crate::{Replica, Storage};

/// A data directory from which a member can start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// The cluster.
    pub cluster: String,
    /// The member.
    pub id: NodeId,
    /// Its current term.
    pub term: Term,
    /// The last entry of its log.
    pub last: LogPosition,
    /// What is unusual, although it does not prevent a start.
    pub findings: Vec<Finding>,
}

/// Something in a data directory that does not prevent a start.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// A crash tore the last write, which begins at this byte of this file. It was never
    /// acknowledged, and a start removes it.
    TornWrite(PathBuf, u64),
    /// Data that a start does not need is damaged, as the text describes.
    Damage(String),
    /// The given state machine cannot load the state, for this reason. So only the checksums of the
    /// state were verified, and a start needs the application that wrote it.
    OtherStateMachine(String),
    /// This file, by which the other members recognize an old copy, is missing. A recovery removes
    /// a damaged one, and 0.1.1 does not write it.
    NoDiskRecord(PathBuf),
    /// A comparison has found that the state [differs](crate::member::LogStatus::differing) from
    /// that of other members. Checksums cannot show that.
    StateDiffers,
    /// The directory belongs to a [rehearsal](crate::member::rehearse_recovery).
    Rehearsal,
    /// The member has deleted its state to make space for the leader's snapshot, which has not
    /// arrived. A recovery refuses the directory.
    StateDiscarded,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Finding::TornWrite(path, offset) => write!(
                f,
                "{}: a crash tore the last write, at byte {offset}; it was never acknowledged, and the next start removes it",
                path.display()
            ),
            Finding::Damage(cause) => {
                write!(f, "{cause}; a start does not need it, but check the disk")
            }
            Finding::OtherStateMachine(reason) => write!(
                f,
                "the state belongs to another application or release ({reason}), so only its checksums were verified"
            ),
            Finding::NoDiskRecord(path) => write!(
                f,
                "{}: no such file; that is normal if 0.1.1 ran last, or a recovery found it damaged, but otherwise the other members will take this \
                 directory for an old copy",
                path.display()
            ),
            Finding::Rehearsal => f.write_str(
                "this directory belongs to a rehearsal, so do not choose it to recover the real cluster, although it has a higher term",
            ),
            Finding::StateDiscarded => f.write_str(
                "this node has deleted its state to make space for the leader's snapshot; it can start, but a recovery cannot use it",
            ),
            Finding::StateDiffers => f.write_str(
                "a comparison has found that the state of this node differs from that of other members; recover from another node, unless \
                 this one has the state that you want to keep",
            ),
        }
    }
}

/// Checks that a member which replicates `state` can start from `dir`, without writing to it. Pass
/// a new state in memory, because a start may write to a state machine on disk.
///
/// Only the other members can tell that a directory is an old copy as a whole.
///
/// # Errors
///
/// The error with which a [restart](Start::Restart) would be refused.
pub fn verify<S: Storage>(
    dir: Arc<dyn Dir>,
    state: S,
    rng: impl Fn() -> Box<dyn Rng + Send>,
) -> Result<Verified, OpenError> {
    let settings = settings_of(&dir)?;
    let mut findings = Vec::new();
    let (mut files, last) = match read_as_start(&settings, &dir, state, rng()) {
        Err(error) => {
            findings.push(Finding::OtherStateMachine(of_state_machine(error)?));
            read_without_state(&settings, &dir, rng())?
        }
        Ok(read) => read,
    };
    findings.extend(log_findings(&mut files, &*dir)?);
    findings.extend(unread_damage(&dir)?);
    if last != LogPosition::default() && DiskRecord::read(&*dir)?.is_none() {
        findings.push(Finding::NoDiskRecord(dir.path(disk_record::NAME)));
    }
    if has_discarded_state(&dir)? {
        findings.push(Finding::StateDiscarded);
    }
    if differences::includes(&*dir, settings.config.id()) {
        findings.push(Finding::StateDiffers);
    }
    if files
        .state
        .disk_identity()
        .is_some_and(|identity| identity.is_rehearsal())
    {
        findings.push(Finding::Rehearsal);
    }
    Ok(Verified {
        id: settings.config.id(),
        cluster: settings.cluster,
        term: files.state.state().current_term,
        last,
        findings,
    })
}

/// The settings with which the owner of the directory would start.
pub(super) fn settings_of(dir: &Arc<dyn Dir>) -> Result<Settings, OpenError> {
    let (cluster, id) = StateFile::owner(&**dir)?;
    let config = Config::new(id, Options::default())?;
    let mut settings = Settings::new(&cluster, config, Start::Restart);
    // The oldest state files name no voters. Those would come from the command line.
    settings.alone = true;
    let state = StateFile::with_any_voters(Arc::clone(dir), identity(&settings)?)?;
    // Only this start accepts every directory that does not know yet whether to bootstrap.
    if state.disk_identity().map(|identity| identity.status) == Some(DiskStatus::Empty) {
        settings.start = Start::Auto;
    }
    Ok(settings)
}

/// Returns the files and the last entry.
fn read_as_start<S: Storage>(
    settings: &Settings,
    dir: &Arc<dyn Dir>,
    state: S,
    mut rng: Box<dyn Rng + Send>,
) -> Result<(Opening, LogPosition), OpenError> {
    if settings.start == Start::Auto {
        // `open` would heal instead of reporting the damage.
        let replica = Replica::open(state).map_err(OpenError::State)?;
        let mut machine = Machine::new(settings.config.id(), replica, Snapshots(Arc::clone(dir)));
        let saved = SavedState::read(&machine.replica).map_err(OpenError::State)?;
        let read = super::read(settings, dir, (&mut machine, saved), None, &mut || {
            rng.next_u64()
        })?;
        return Ok((read.files, read.entries.last()));
    }
    let parts = super::open(
        settings.clone(),
        Arc::clone(dir),
        state,
        rng,
        Duration::ZERO,
    )?;
    Ok((parts.files, parts.member.state().last_log()))
}

/// The reason, if the error only says that the files are intact but meant for another state
/// machine.
fn of_state_machine(error: OpenError) -> Result<String, OpenError> {
    match error {
        OpenError::State(reason) => Ok(reason.to_string()),
        OpenError::Conflict(Conflict::CheckpointWithoutDatabase) => {
            Ok("it is kept in a database".to_owned())
        }
        error => Err(error),
    }
}

/// The checks of a start that need no state machine.
fn read_without_state(
    settings: &Settings,
    dir: &Arc<dyn Dir>,
    mut rng: Box<dyn Rng + Send>,
) -> Result<(Opening, LogPosition), OpenError> {
    let (files, entries) = Opening::with_log(settings, Arc::clone(dir), &mut || rng.next_u64())?;
    check_status(settings, &**dir, &files.state)?;
    let snapshots = Snapshots(Arc::clone(dir));
    let newest = usable_snapshots(dir, &entries, LogPosition::default())?
        .first()
        .copied();
    let snapshot = newest
        .map(|position| snapshots.check(position))
        .transpose()?;
    let log = stored(&entries, snapshot.as_ref())?;
    let last = log.last();
    files.check_end(last)?;
    let _ = Raft::restore_with_log(settings.config.clone(), files.state.state(), log, rng)?;
    Ok((files, last))
}

/// Whether the newest snapshot is a placeholder. [`unread_damage`] reports a header that cannot be
/// read.
fn has_discarded_state(dir: &Arc<dyn Dir>) -> Result<bool, StoreError> {
    let snapshots = Snapshots(Arc::clone(dir));
    let newest = snapshots.reaching(LogPosition::default())?.first().copied();
    Ok(newest.is_some_and(|position| {
        snapshots
            .header(position)
            .is_ok_and(|snapshot| snapshot.is_placeholder())
    }))
}

/// What a start would repair in the log.
fn log_findings(files: &mut Opening, dir: &dyn Dir) -> Result<Vec<Finding>, StoreError> {
    let Some(UnopenedLog::Read(log)) = &mut files.log else {
        return Ok(Vec::new());
    };
    let torn = log.torn_write();
    let torn = torn.map_err(StoreError::io("read", &dir.path(segments::FOLDER)))?;
    let torn =
        torn.map(|cut| Finding::TornWrite(dir.path(&segments::name(cut.segment)), cut.offset));
    let skipped = log.skipped_damage().cloned();
    let skipped =
        skipped.map(|damage| Finding::Damage(segments::explain(dir, damage.into()).cause()));
    Ok(skipped.into_iter().chain(torn).collect())
}

/// The damage in files that a start has ignored, or has not read to their end.
fn unread_damage(dir: &Arc<dyn Dir>) -> Result<Vec<Finding>, StoreError> {
    let snapshots = Snapshots(Arc::clone(dir));
    let all = snapshots.reaching(LogPosition::default())?.into_iter();
    let errors = all.filter_map(|position| snapshots.check(position).err());
    let errors = errors.chain(founding::read(&**dir).err());
    let mut causes: Vec<String> = errors.map(|error| error.cause()).collect();
    // A crash may have come before its first write.
    let length = dir.open(log_end::NAME).and_then(|file| file.length());
    if length.is_ok_and(|length| length > 0) && log_end::read(&**dir)?.is_none() {
        let path = dir.path(log_end::NAME);
        causes.push(format!("{}: its checksum is wrong", path.display()));
    }
    Ok(causes.into_iter().map(Finding::Damage).collect())
}

//! Checks a [`Database`](crate::Database) against the data directory. The directory has no copy of
//! its data, and the two can be lost, restored or mixed up separately.
//!
//! | the database | the member |
//! |---|---|
//! | reaches the newest snapshot, and the log has its last entry | continues with it |
//! | has an entry that the log does not have | treats the directory as an old copy |
//! | has no progress, or is behind the newest snapshot | imports that snapshot, or [fetches an export](crate::member::snapshot::missing) if it is a checkpoint |
//! | names another disk id | refuses to start, unless it joins or heals, and the [origin](super::origin) of the database allows an import |

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::LogIndex;

use super::files::{Opening, usable_snapshots};
use super::foreign_state;
use super::mode::StartMode;
use crate::files::disk_record::DiskRecord;
use crate::files::snapshots::{Kind, Snapshot, Snapshots};
use crate::files::{Dir, StoreError, founding, is_full, segments};
use crate::log::Outline;
use crate::member::conflict::Conflict;
use crate::member::context::snapshot_kind::SnapshotKind;
use crate::member::error::OpenError;
use crate::member::jobs::machine::Machine;
use crate::{DamagedExport, Storage};

/// The disk id in the progress of a node that does not know yet whether it will bootstrap.
const NO_DISK: u64 = 0;

/// Returns the newest snapshot. The member imports it later if necessary, so that it responds to
/// its peers meanwhile.
pub(super) fn read<S: Storage>(
    dir: &Arc<dyn Dir>,
    machine: &mut Machine<S>,
    (files, record, entries): (&Opening, &DiskRecord, &Outline<Bytes>),
    backup: Option<(&mut dyn Read, Duration)>,
) -> Result<Option<Snapshot>, OpenError> {
    let is_unused = machine.replica.position().index == LogIndex(0);
    if files.mode == StartMode::Empty
        || is_unused && files.creates_first_log() && !record.awaits_state
    {
        return bootstrap(machine, files.mode, record, backup).map(|()| None);
    }
    if let Some(other) = machine.replica.disk()
        && other != record.disk.0
        && !record.awaits_state
    {
        return Err(foreign_state(other, record, &**dir));
    }
    machine.bind(record);
    let snapshots = Snapshots(Arc::clone(dir));
    let newest = usable_snapshots(dir, entries, machine.replica.position())?
        .first()
        .copied();
    let snapshot = newest
        .map(|position| snapshots.header(position))
        .transpose()?;
    // A crash may have come between the arrival of a snapshot and its install.
    let installed = newest.filter(|position| entries.position(position.index) != Some(*position));
    files.check_end(installed.unwrap_or_default().max(entries.last()))?;

    let covered = newest.unwrap_or_default();
    let own = machine.replica.position();
    let is_current = machine.contains(covered);
    // With a shorter log, a recovery would reuse indexes whose commands the database skips.
    if is_current && own != covered && entries.position(own.index) != Some(own) {
        return Err(StoreError::OldLog(dir.path(segments::FOLDER), entries.last(), own).into());
    }
    // An import may be only in the page cache. After a power cut, the database that it has replaced
    // would be refused as foreign.
    if is_current
        && let Err(error) = machine.replica.sync()
        && !is_full(&error)
    {
        return Err(OpenError::State(error));
    }
    match &snapshot {
        Some(snapshot) if snapshot.is_placeholder() => {}
        Some(snapshot) if is_current => machine.continue_after(snapshot),
        Some(snapshot) if snapshot.kind == Kind::Checkpoint => machine.replica.disown(),
        Some(snapshot) => _ = snapshots.check(snapshot.position)?,
        None if is_current || entries.is_joining() => {}
        // Only a `Storage` implementation has stored the initial state.
        None => {
            if let Some(image) = founding::read(&**dir)? {
                machine.replica.restore(image).map_err(OpenError::State)?;
            }
        }
    }
    Ok(snapshot)
}

/// Gives the database its progress at index 0, before there is a log. From then on, a database
/// without progress is known to be lost. A node that may still have to join leaves that to the
/// [reset](crate::member::identity), unless it restores a backup.
fn bootstrap<S: Storage>(
    machine: &mut Machine<S>,
    mode: StartMode,
    record: &DiskRecord,
    backup: Option<(&mut dyn Read, Duration)>,
) -> Result<(), OpenError> {
    let replica = &mut machine.replica;
    let is_undecided = mode == StartMode::Empty;
    replica.set_disk(Some(if is_undecided { NO_DISK } else { record.disk.0 }));
    let initialized = match backup {
        Some((backup, unix)) => replica.found_from(backup, unix),
        None if is_undecided => replica.prepare_bootstrap(),
        None => replica
            .prepare_bootstrap()
            .and_then(|()| replica.commit_initial_state()),
    };
    let explain = |error| match DamagedExport::of(&error) {
        Some(DamagedExport(reason)) => format!("the backup is damaged ({reason}): use another one"),
        None => error.to_string(),
    };
    Ok(initialized.map_err(|error| Conflict::InitialState(explain(error)))?)
}

/// What holds the state after a start, and whether the member must import the newest snapshot.
pub(super) fn snapshot_kind<S: Storage>(
    machine: &Machine<S>,
    entries: &Outline<Bytes>,
    snapshot: Option<&Snapshot>,
) -> (SnapshotKind, bool) {
    let needs = snapshot
        .map(|snapshot| snapshot.position)
        .unwrap_or_default();
    match snapshot {
        _ if !machine.replica.is_database() => (SnapshotKind::IMAGES, false),
        _ if machine.contains(needs) => (SnapshotKind::DATABASE, false),
        Some(snapshot) if snapshot.kind != Kind::Checkpoint => {
            (SnapshotKind::DATABASE, !snapshot.is_placeholder())
        }
        None if entries.is_joining() => (SnapshotKind::DATABASE, false),
        _ => (SnapshotKind::missing_database(needs), false),
    }
}

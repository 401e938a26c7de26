//! Finds out where the state machine's files come from, and refuses a start that would
//! [overwrite](crate::member::identity::overwrite) files of another origin.

use std::io;

use super::files::Opening;
use super::mode::StartMode;
use crate::files::disk_identity::DiskId;
use crate::files::disk_record::DiskRecord;
use crate::files::{Dir, StoreError};
use crate::member::identity::overwrite::StateOrigin;
use crate::{Replica, Storage};

/// What a state machine has saved. Read it before the start binds the state to the data directory.
#[derive(Clone, Copy)]
pub(super) struct SavedState {
    pub(super) origin: StateOrigin,
    /// The disk id in its progress.
    disk: Option<u64>,
    has_progress: bool,
}

impl SavedState {
    pub(super) fn read<S: Storage>(replica: &Replica<S>) -> io::Result<SavedState> {
        let disk = replica.disk();
        let origin = match replica.cluster() {
            _ if !replica.has_begun() => unused_origin(replica)?,
            Some(id) => StateOrigin::Cluster(id),
            None => StateOrigin::Disk(DiskId(disk.unwrap_or_default())),
        };
        Ok(SavedState {
            origin,
            disk,
            has_progress: replica.has_saved_progress(),
        })
    }

    /// The origin with which a member starts. A node that may still bootstrap keeps its state,
    /// whatever that is.
    pub(super) fn check(
        self,
        dir: &dyn Dir,
        files: &Opening,
        record: &DiskRecord,
    ) -> Result<StateOrigin, StoreError> {
        let origin = self.origin;
        let id = files.settings.config.id();
        let identity = files.state.disk_identity();
        let is_allowed = match files.mode {
            StartMode::Empty => true,
            StartMode::Lost => {
                // The file `disk` ties the state to this directory, even if the other files are
                // damaged.
                let saved_here = DiskRecord::read(dir)
                    .ok()
                    .flatten()
                    .map(|record| record.disk);
                if let Some(cluster_id) = identity.and_then(|identity| identity.cluster_id)
                    && saved_here.map(StateOrigin::Disk) == Some(origin)
                {
                    return Ok(StateOrigin::Cluster(cluster_id));
                }
                origin.may_join_any()
            }
            _ if record.awaits_state && self.disk != Some(record.disk.0) => {
                match identity.filter(|identity| identity.cluster_id.is_some()) {
                    Some(identity) => origin.allows(id, identity),
                    None => origin.may_join_any(),
                }
            }
            // The rest of the start refuses the progress of another directory.
            _ if matches!(origin, StateOrigin::Cluster(_) | StateOrigin::Disk(_)) => {
                return Ok(StateOrigin::Replaceable);
            }
            _ if self.has_progress || files.creates_first_log() => {
                return Ok(origin.after_bootstrap());
            }
            // Files without progress are rebuilt, as if they had been lost.
            _ => origin.may_join_any(),
        };
        if is_allowed {
            Ok(origin)
        } else {
            Err(StoreError::ForeignState(dir.path(""), origin.refusal()))
        }
    }
}

/// The origin of a state that has applied no request.
fn unused_origin<S: Storage>(replica: &Replica<S>) -> io::Result<StateOrigin> {
    Ok(match replica.state().holds_data()? {
        _ if replica.initial_state().is_restored => StateOrigin::Backup { is_on_disk: true },
        Some(true) | None => StateOrigin::OwnData,
        Some(false) => StateOrigin::Replaceable,
    })
}

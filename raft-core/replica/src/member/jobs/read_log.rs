//! The log of a member that has run before: how a start reads it, and how it repairs it.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::NodeId;
use tracing::warn;

use crate::files::segments::{self, SegmentFiles, explain};
use crate::files::snapshots::Snapshots;
use crate::files::{Dir, StoreError, log_end};
use crate::log::{Cut, Damage, DiskLog, Files, Outline, Repairs, is_zeros};
use crate::member::wire::record::is_addresses;

/// A log that was read, and not changed.
pub(crate) struct ReadLog(DiskLog<SegmentFiles>, Repairs);

impl ReadLog {
    /// The outline keeps only the entries with addresses. Commands are read again when they are
    /// committed.
    pub(crate) fn read(
        dir: &Arc<dyn Dir>,
        files: SegmentFiles,
        cluster: &str,
        id: NodeId,
    ) -> Result<(Box<ReadLog>, Outline<Bytes>), StoreError> {
        let own = |command: &[u8]| is_addresses(command).then(|| Bytes::copy_from_slice(command));
        let snapshot = || Snapshots(Arc::clone(dir)).newest_if_whole();
        let (log, entries, repairs) = DiskLog::inspect(files, cluster, id, &own, snapshot)
            .map_err(|error| explain(&**dir, error))?;
        let (segment, length) = log.end();
        if Some((segment, length)) < log_end::read(&**dir)?.map(|(end, _)| end) {
            let reason = "it ends here, but the file log-end shows that it was longer";
            return Err(StoreError::LogDamaged(
                dir.path(&segments::name(segment)),
                length,
                reason,
            ));
        }
        Ok((Box::new(ReadLog(log, repairs)), entries))
    }

    /// The tail that a repair truncates, unless it consists of the zeros that were written ahead.
    pub(crate) fn torn_write(&mut self) -> io::Result<Option<Cut>> {
        let ReadLog(log, repairs) = self;
        let Some(cut) = repairs.cut else {
            return Ok(None);
        };
        let tail = log
            .files_mut()
            .read_part(cut.segment, cut.offset, cut.bytes)?;
        Ok((!is_zeros(&tail)).then_some(cut))
    }

    /// See [`DiskLog::reader`].
    pub(crate) fn reader(&self, files: SegmentFiles) -> DiskLog<SegmentFiles> {
        self.0.reader(files)
    }

    /// Damage to entries that a snapshot covers.
    pub(crate) fn skipped_damage(&self) -> Option<&Damage> {
        self.1.skipped.as_ref()
    }

    /// Call this when the snapshots are on stable storage.
    pub(crate) fn repair(mut self, NodeId(node): NodeId) -> io::Result<DiskLog<SegmentFiles>> {
        if let Some(Cut {
            segment,
            offset,
            bytes,
        }) = self.torn_write()?
        {
            let reason = "a crash tore the last write";
            warn!(event = "log_cut", node, segment, offset, bytes, reason);
        }
        let ReadLog(mut log, repairs) = self;
        if let Some(error) = &repairs.skipped {
            let remedy = "check the disk: the snapshot holds these entries";
            warn!(event = "log_damaged", node, %error, remedy);
        }
        log.repair(&repairs)?;
        Ok(log)
    }
}

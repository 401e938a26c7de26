//! Opens the log and the snapshots of a node.

use std::sync::{Arc, RwLock};
use std::time::Duration;

use bytes::Bytes;
use getrandom::SysRng;
use raft_core::{LogIndex, MemoryLog};
use raft_replica::{Caller, Replica, Storage, WriteImage};
use rand_core::{Rng, UnwrapErr};
use tracing::warn;

use super::calls::Calls;
use super::machine::{Machine, load};
use super::{Progress, Shared, founding};
use crate::error::StartError;
use crate::node::{Core, Images, Log};
use crate::start::{Start, membership};
use crate::storage::StoreError;
use crate::storage::log::{self, DiskLog};
use crate::storage::log_thread::LogThread;
use crate::storage::snapshots::Snapshots;

/// Opens the log of a node, gives the newest snapshot to the state machine, and starts its thread.
///
/// The image is a founding state that the directory lacks. Store it once the start has succeeded: a refused directory stays unchanged.
pub(super) fn open<S>(
    start: &Start<'_>,
    mut replica: Replica<S>,
) -> Result<(Shared<S>, Core, Log, Option<WriteImage>), StartError>
where
    S: Storage + Send + Sync + 'static,
    S::Command: Send,
    S::Answer: Send + Sync,
{
    let settings = start.settings;
    // Before the log, which rests on it.
    if settings.first_start && !settings.join {
        founding::store::<S>(&settings.state_dir, founding::found(&mut replica)?)?;
    }
    let (disk, entries) = open_log(start)?;
    let (snapshots, newest) =
        Snapshots::open(&settings.state_dir, entries.base()).map_err(StartError::Store)?;
    let mut stored = entries.stored().map_err(StartError::Log)?;
    if let Some(newest) = &newest {
        let restored = stored.with_snapshot(newest.position, newest.members.clone());
        stored = restored.map_err(StartError::Log)?;
    }
    let config = start.config.clone();
    let restored = Core::restore_with_log(config, start.hard_state, stored, UnwrapErr(SysRng));
    let core = restored.map_err(StartError::Restore)?;
    // Before the first snapshot, the log begins with the founders. Later, each snapshot names them.
    let founders = core.raft().state().members_at(LogIndex(0));
    let founders = founders.map_or(Vec::new(), |founders| founders.voters().collect());
    let progress = Arc::new(Progress::new());
    if let Some(newest) = &newest {
        if let Err(error) = load(&mut replica, newest) {
            // A damaged file has another remedy than an image of another type.
            newest.check().map_err(StartError::Store)?;
            return Err(StartError::State(error));
        }
        progress.begin(newest.position.index);
    }
    // A node that joins has no founders yet, and will get a snapshot.
    let replays_all = newest.is_none() && !founders.is_empty() && !replica.has_begun();
    let mut unstored = None;
    if replays_all
        && !settings.first_start
        && !founding::restore(&settings.state_dir, &mut replica)?
    {
        unstored = Some(founding::found(&mut replica)?);
    }
    let (requests, patience) = (start.requests, 4 * start.config.election_timeout());
    let nonce = UnwrapErr(SysRng).next_u64();
    let caller = Caller::new(settings.id, &replica, nonce, patience, Duration::ZERO);
    let calls = Arc::new(Calls::new(caller, requests.clone()));
    let replica = Arc::new(RwLock::new(replica));
    let machine = Machine {
        id: settings.id,
        replica: Arc::clone(&replica),
        calls: Arc::clone(&calls),
        progress: Arc::clone(&progress),
        requests: requests.clone(),
        state_dir: settings.state_dir.clone(),
        patience,
    };
    let thread = |error| StartError::System("a thread", error);
    let machine = machine.start().map_err(thread)?;
    let disk = log::limit(disk, settings.max_log);
    let disk = LogThread::start(disk, Arc::clone(requests.waker())).map_err(thread)?;
    let images = Images::new(snapshots, newest, settings.max_log, requests.clone());
    let can_read = Replica::<S>::can_read;
    let log = Log::new(
        entries,
        disk,
        images,
        founders,
        machine,
        Arc::clone(&progress),
        can_read,
    );
    let shared = Shared {
        replica,
        calls,
        progress,
    };
    Ok((shared, core, log, unstored))
}

fn open_log(start: &Start<'_>) -> Result<(DiskLog, MemoryLog<Bytes>), StartError> {
    let (settings, identity) = (start.settings, start.identity);
    let create = |founders| {
        let created = log::create(&settings.state_dir, identity, founders);
        created.map_err(StartError::Store)
    };
    if settings.join {
        return create(None);
    }
    if settings.first_start {
        return create(Some(start.members));
    }
    match log::open(&settings.state_dir, identity) {
        Ok((disk, entries, cut)) => {
            if let Some(cut) = cut {
                let (node, segment) = (identity.id.0, cut.segment);
                let (offset, bytes) = (cut.offset, cut.bytes);
                warn!(
                    event = "log_cut",
                    node,
                    segment,
                    offset,
                    bytes,
                    reason = "a crash tore the last write"
                );
            }
            Ok((disk, entries))
        }
        Err(StoreError::Absent(_)) if !start.former_voters.is_empty() => {
            // All members founded the cluster, and none had a log.
            create(Some(&membership(start.former_voters)?))
        }
        Err(StoreError::Absent(path)) => Err(StartError::Store(StoreError::NoLog(path))),
        Err(error) => Err(StartError::Store(error)),
    }
}

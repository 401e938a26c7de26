//! The files of a member during its start: first they are only read, then they are repaired.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use raft_core::{HardState, LogPosition, Membership, MemoryLog, NodeId};
use tracing::warn;

use super::disk::Disk;
use super::error::OpenError;
use super::settings::{Settings, Start};
use crate::files::segments::{self, SegmentFiles};
use crate::files::snapshots::{self, CheckImage, Snapshots};
use crate::files::{Dir, Identity, StateFile, StoreError, founding};
use crate::log::{self, Cut, DiskLog, Files};
use crate::storage::WriteImage;

/// Files that were read, and not changed. So a start that is refused, by the member or by its host, leaves them to the program that
/// wrote them.
#[must_use = "accept the files before the member runs"]
pub struct Opening {
    settings: Settings,
    dir: Arc<dyn Dir>,
    pub(super) state: StateFile,
    log: Option<UnopenedLog>,
    /// A founding state that the directory lacks.
    pub(super) founding: Option<(WriteImage, CheckImage)>,
}

enum UnopenedLog {
    /// With the founders, unless the node joins.
    New(SegmentFiles, Option<Membership>),
    Read(DiskLog<SegmentFiles>, Option<Cut>),
}

/// This member and the peers of its settings.
pub(super) fn voters(settings: &Settings) -> Result<Membership, OpenError> {
    let id = settings.config.id();
    let voters: Vec<NodeId> = settings
        .peers
        .keys()
        .copied()
        .filter(|peer| *peer != id)
        .chain([id])
        .collect();
    Ok(Membership::new(&voters)?)
}

pub(super) fn cannot_found(error: io::Error) -> OpenError {
    OpenError::Settings(format!("this state cannot found a cluster: {error}"))
}

impl Opening {
    pub(super) fn without_log(
        settings: &Settings,
        dir: Arc<dyn Dir>,
    ) -> Result<Opening, OpenError> {
        let open = match settings.start {
            Start::Found | Start::Join => StateFile::create,
            Start::Restart => StateFile::open,
            Start::ReplaceVoters => StateFile::replace_voters,
        };
        let state = open(
            Arc::clone(&dir),
            Identity::new(&settings.cluster, settings.config.id(), voters(settings)?),
        )?;
        Ok(Opening {
            settings: settings.clone(),
            dir,
            state,
            log: None,
            founding: None,
        })
    }

    pub(super) fn with_log(
        settings: &Settings,
        dir: Arc<dyn Dir>,
        seed: u64,
    ) -> Result<(Opening, MemoryLog<Bytes>), OpenError> {
        // The log names the members.
        let identity = Identity::new(
            &settings.cluster,
            settings.config.id(),
            Membership::new(&[])?,
        );
        let (files, folder) = (
            || SegmentFiles::new(Arc::clone(&dir), seed),
            dir.path(segments::FOLDER),
        );
        let new = |founders: Option<Membership>| {
            (
                founders
                    .clone()
                    .map_or_else(MemoryLog::joining, MemoryLog::new),
                UnopenedLog::New(files(), founders),
            )
        };
        let (state, (entries, log)) = if matches!(settings.start, Start::Found | Start::Join) {
            let state = first_state(&dir, identity)?;
            if !files()
                .numbers()
                .map_err(StoreError::io("read", &folder))?
                .is_empty()
            {
                return Err(StoreError::Exists(folder).into());
            }
            (
                state,
                new((settings.start == Start::Found)
                    .then(|| voters(settings))
                    .transpose()?),
            )
        } else {
            let state = StateFile::with_any_voters(Arc::clone(&dir), identity)?;
            let log = match DiskLog::inspect(
                files(),
                &settings.cluster,
                settings.config.id(),
                Bytes::copy_from_slice,
            ) {
                Ok((log, entries, cut)) => (entries, UnopenedLog::Read(log, cut)),
                Err(log::OpenError::Absent) => new(Some(
                    former_voters(settings, &state)?.ok_or(StoreError::NoLog(folder))?,
                )),
                Err(log::OpenError::Io(error)) => {
                    return Err(StoreError::Io(folder, "read", error).into());
                }
                Err(log::OpenError::Damaged(damage)) => {
                    let path = dir.path(&segments::name(damage.segment));
                    return Err(StoreError::LogDamaged(path, damage.offset, damage.reason).into());
                }
            };
            (state, log)
        };
        Ok((
            Opening {
                settings: settings.clone(),
                dir,
                state,
                log: Some(log),
                founding: None,
            },
            entries,
        ))
    }

    /// Checks that the log, which ends with this entry, has all that it had when the state was written.
    pub(super) fn check_end(&self, last: LogPosition) -> Result<(), StoreError> {
        match last < self.state.last_log {
            true => Err(StoreError::OldLog(
                self.dir.path(segments::FOLDER),
                last,
                self.state.last_log,
            )),
            false => Ok(()),
        }
    }

    /// Creates or migrates the files, removes the remains of a crash, and brings all to stable storage. Call it when nothing else
    /// can refuse the start.
    ///
    /// # Errors
    ///
    /// The disk fails, or the founding state cannot be stored.
    pub fn accept(mut self) -> Result<Disk, OpenError> {
        // After a crash, the same start must work again: a first start needs its state before its log, and a migration needs the
        // old state until there is a log.
        let is_first = matches!(self.settings.start, Start::Found | Start::Join);
        self.store_founding()?;
        if is_first {
            self.state.accept()?;
        }
        let log = self.log.take().map(|log| self.open_log(log)).transpose();
        let log = log.map_err(StoreError::io("write", &self.dir.path(segments::FOLDER)))?;
        if !is_first {
            self.state.accept()?;
        }
        Ok(Disk {
            state: Some(self.state),
            log,
            snapshots: Snapshots(self.dir),
            incoming: None,
            floor: self.settings.limits.floor() / 8,
        })
    }

    fn store_founding(&mut self) -> Result<(), OpenError> {
        let Some(Err(error)) = self
            .founding
            .take()
            .map(|(image, check)| founding::write(&*self.dir, image, check))
        else {
            return Ok(());
        };
        if self.settings.start != Start::Found {
            // An older release has run without the file.
            let remedy = "pass the same state at the next start";
            warn!(event = "founding_state_not_stored", node = self.settings.config.id().0, %error, remedy);
            return Ok(());
        }
        Err(match error.kind() {
            io::ErrorKind::InvalidData => cannot_found(error),
            _ => StoreError::Io(self.dir.path(founding::NAME), "write", error).into(),
        })
    }

    fn open_log(&self, log: UnopenedLog) -> io::Result<DiskLog<SegmentFiles>> {
        for folder in [segments::FOLDER, snapshots::FOLDER] {
            self.dir.create_folder(folder)?;
            for name in self
                .dir
                .list(folder)?
                .iter()
                .filter(|name| name.ends_with(".tmp"))
            {
                self.dir.remove(&format!("{folder}/{name}"))?;
            }
            // The last process may have been killed before it did this.
            self.dir.sync(folder)?;
        }
        // A copy of the directory may still be in the cache. The segments were synced when they were read.
        let images = self
            .dir
            .list(snapshots::FOLDER)?
            .into_iter()
            .map(|name| format!("{}/{name}", snapshots::FOLDER));
        for file in images
            .chain([founding::NAME.to_owned()])
            .filter_map(|name| self.dir.open(&name).ok())
        {
            file.sync()?;
        }
        self.dir.sync("")?;
        let id = self.settings.config.id();
        let mut log = match log {
            UnopenedLog::New(files, founders) => {
                DiskLog::create(files, &self.settings.cluster, id, founders.as_ref())?
            }
            UnopenedLog::Read(log, None) => log,
            UnopenedLog::Read(
                mut log,
                Some(Cut {
                    segment,
                    offset,
                    bytes,
                }),
            ) => {
                let is_torn = !log::is_zeros(&log.files_mut().read_part(segment, offset, bytes)?);
                log.files_mut().truncate(segment, offset)?;
                let reason = "a crash tore the last write";
                if is_torn {
                    warn!(
                        event = "log_cut",
                        node = id.0,
                        segment,
                        offset,
                        bytes,
                        reason
                    );
                }
                log
            }
        };
        log.files_mut().zero_up_to(self.settings.limits.segment());
        Ok(log.with_segments_of(self.settings.limits.segment()))
    }
}

fn first_state(dir: &Arc<dyn Dir>, identity: Identity) -> Result<StateFile, StoreError> {
    match StateFile::create(Arc::clone(dir), identity.clone()) {
        // The first start may have been interrupted before there was a log. The node has promised nothing then.
        Err(exists @ StoreError::Exists(_)) => {
            let state = StateFile::with_any_voters(Arc::clone(dir), identity)?;
            if state.state() == HardState::first_boot() {
                Ok(state)
            } else {
                Err(exists)
            }
        }
        created => created,
    }
}

/// The voters of a cluster that only elected until now. They found the log. `None` if the node has had a log.
fn former_voters(settings: &Settings, state: &StateFile) -> Result<Option<Membership>, OpenError> {
    match state.voters.as_deref() {
        Some([]) => Ok(None),
        Some(stored) => Ok(Some(Membership::new(stored)?)),
        None if settings.peers.is_empty() != settings.alone => Err(OpenError::Settings(
            "peer: the state is of a release that stored no voters: start the node once with all other voters as --peer \
             (Settings::peers), or with --alone (Settings::alone) if there are none"
                .to_owned(),
        )),
        None => voters(settings).map(Some),
    }
}

impl fmt::Debug for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Opening")
            .field("dir", &self.dir)
            .finish_non_exhaustive()
    }
}

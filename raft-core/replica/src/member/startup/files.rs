//! The files of a member during its start. They are only read until [`Opening::accept`] creates or
//! repairs them.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use raft_core::{HardState, LogPosition, Membership, NodeId};
use tracing::warn;

use super::mode::{StartMode, lost_state, may_have_committed, outdated, read_state_file};
use crate::files::disk_identity::DiskIdentity;
use crate::files::disk_record::{self, DiskRecord};
use crate::files::quota::QuotaDir;
use crate::files::segments::{self, SegmentFiles};
use crate::files::snapshots::Snapshots;
use crate::files::{Dir, Identity, StateFile, StoreError, founding, is_full, last_state, log_end};
use crate::log::Outline;
use crate::medium::StoreImage;
use crate::member::conflict::Conflict;
use crate::member::error::OpenError;
use crate::member::jobs::disk::Disk;
use crate::member::jobs::log_files::UnopenedLog;
use crate::member::jobs::machine::StopSignal;
use crate::member::jobs::read_log::ReadLog;
use crate::member::settings::{Settings, Start};

/// Files that were read but not changed. So if the member or its driver refuses the start, the
/// release that wrote them can still use them.
#[must_use = "accept the files before the member runs"]
pub struct Opening {
    pub(super) settings: Settings,
    dir: Arc<dyn Dir>,
    quota: QuotaDir,
    pub(crate) state: StateFile,
    pub(crate) mode: StartMode,
    pub(super) log: Option<UnopenedLog>,
    /// The initial state, if it has yet to be stored.
    pub(crate) initial_state: Option<StoreImage>,
    /// The disk record, if it has yet to be stored.
    pub(crate) new_record: Option<DiskRecord>,
    /// Whether the state is that of the file `last-state`. Any other such file is removed, before
    /// the log can reach its position.
    pub(super) keeps_last_state: bool,
    pub(super) stop_signal: StopSignal,
}

/// This member and the peers of its settings, without the read replicas.
pub(crate) fn voters(settings: &Settings) -> Result<Membership, OpenError> {
    let id = settings.config.id();
    if settings.learners.contains(&id) {
        return Err(Conflict::ReadReplicaBootstraps.into());
    }
    let voters: Vec<NodeId> = settings
        .peers
        .keys()
        .copied()
        .filter(|peer| *peer != id && !settings.learners.contains(peer))
        .chain([id])
        .collect();
    Ok(Membership::new(&voters)?)
}

/// The snapshots from which a member can start, the newest first. `applied` is the last entry that
/// a state machine on disk has.
///
/// A snapshot is stored before the core sees it. If a faulty peer has sent one that contradicts a
/// committed entry, the core ignores it, but the file stays. A start must ignore it too, because
/// installing it would replace committed entries.
pub(super) fn usable_snapshots(
    dir: &Arc<dyn Dir>,
    entries: &Outline<Bytes>,
    applied: LogPosition,
) -> Result<Vec<LogPosition>, StoreError> {
    let recorded = log_end::read(&**dir)?.map(|(_, commit)| commit);
    let known = recorded.into_iter().chain([applied]);
    let known = known.filter(|position| entries.position(position.index) == Some(*position));
    let commit = known
        .map(|position| position.index)
        .max()
        .unwrap_or_default();
    let contradicts = |position: &LogPosition| {
        position.index <= commit
            && entries
                .position(position.index)
                .is_some_and(|own| own != *position)
    };
    Snapshots(Arc::clone(dir)).reaching_except(entries.base(), contradicts)
}

fn with_quota(settings: &Settings, dir: Arc<dyn Dir>) -> (Arc<dyn Dir>, QuotaDir) {
    let quota = QuotaDir::new(dir, settings.limits.reserve().margins());
    (quota.to_dir(), quota)
}

impl Opening {
    pub(crate) fn without_log(
        settings: &Settings,
        dir: Arc<dyn Dir>,
    ) -> Result<Opening, OpenError> {
        let (dir, quota) = with_quota(settings, dir);
        let open = match settings.start {
            Start::Found | Start::Join => StateFile::create,
            Start::Restart => StateFile::open,
            Start::Auto => return Err(Conflict::AutoWithoutLog.into()),
            Start::ReplaceVoters => StateFile::replace_voters,
        };
        let state = open(
            Arc::clone(&dir),
            Identity::new(&settings.cluster, settings.config.id(), voters(settings)?),
        )?;
        Ok(Opening {
            settings: settings.clone(),
            dir,
            quota,
            state,
            log: None,
            mode: StartMode::Restart,
            initial_state: None,
            new_record: None,
            keeps_last_state: false,
            stop_signal: StopSignal::default(),
        })
    }

    pub(crate) fn with_log(
        settings: &Settings,
        dir: Arc<dyn Dir>,
        random: &mut dyn FnMut() -> u64,
    ) -> Result<(Opening, Outline<Bytes>), OpenError> {
        let (dir, quota) = with_quota(settings, dir);
        let seed = random();
        let (state, mode) = read_state_file(settings, &dir, random())?;
        let files = || SegmentFiles::new(Arc::clone(&dir), seed);
        let folder = dir.path(segments::FOLDER);
        let new = |initial_members: Option<Membership>| {
            (
                Outline::new(initial_members.clone()),
                Some(UnopenedLog::New(files(), initial_members)),
            )
        };
        let (entries, log) = match mode {
            StartMode::Join => new(None),
            StartMode::Empty | StartMode::Lost => (Outline::new(None), None),
            StartMode::Restart => {
                match ReadLog::read(&dir, files(), &settings.cluster, settings.config.id()) {
                    Ok((log, entries)) => (entries, Some(UnopenedLog::Read(log))),
                    Err(StoreError::NoLog(_)) => match state.disk_identity().filter(|identity| {
                        identity.cluster_id.is_some()
                            && state.state() == HardState::first_boot()
                            && !may_have_committed(&*dir)
                    }) {
                        // A crash came between the admission and the new log.
                        Some(disk_identity) => {
                            new(disk_identity.initial_members(settings.config.id()))
                        }
                        None => new(Some(
                            former_voters(settings, &state)?.ok_or(StoreError::NoLog(folder))?,
                        )),
                    },
                    Err(error) => return Err(error.into()),
                }
            }
        };
        Ok((
            Opening {
                settings: settings.clone(),
                dir,
                quota,
                state,
                log,
                mode,
                initial_state: None,
                new_record: None,
                keeps_last_state: false,
                stop_signal: StopSignal::default(),
            },
            entries,
        ))
    }

    /// For a member that heals, and whose files are unusable.
    pub(crate) fn lost(
        settings: &Settings,
        dir: Arc<dyn Dir>,
        has_applied: bool,
        random: u64,
    ) -> Result<Opening, OpenError> {
        let (dir, quota) = with_quota(settings, dir);
        Ok(Opening {
            settings: settings.clone(),
            state: lost_state(settings, &dir, has_applied, random)?,
            dir,
            quota,
            mode: StartMode::Lost,
            log: None,
            initial_state: None,
            new_record: None,
            keeps_last_state: false,
            stop_signal: StopSignal::default(),
        })
    }

    pub(crate) fn disk_identity(&self) -> Option<(DiskIdentity, PathBuf)> {
        Some((self.state.disk_identity()?.clone(), self.dir.path("")))
    }

    /// Whether this start creates the log of a node that has run without one.
    pub(crate) fn creates_first_log(&self) -> bool {
        matches!(self.log, Some(UnopenedLog::New(_, Some(_))))
            && self.state.voters.as_deref() != Some(&[])
    }

    /// The disk record with which the member will run.
    pub(crate) fn read_record(&mut self, joins: bool) -> Result<DiskRecord, StoreError> {
        if matches!(self.log, Some(UnopenedLog::Read(_)))
            && let Some((record, is_outdated)) = DiskRecord::read_with_birth(&*self.dir)?
        {
            self.new_record = is_outdated.then(|| record.clone());
            return Ok(record);
        }
        let disk = self
            .state
            .disk_identity()
            .map(|identity| identity.disk_id());
        let record = DiskRecord::new(disk.unwrap_or_default(), joins);
        self.new_record = self.log.is_some().then(|| record.clone());
        Ok(record)
    }

    /// Checks that neither the state file nor the log, which ends with this entry, is an older copy
    /// than the other.
    pub(crate) fn check_end(&self, last: LogPosition) -> Result<(), StoreError> {
        if last.term > self.state.state().current_term {
            return Err(outdated(&self.state));
        }
        if last < self.state.last_log {
            Err(StoreError::OldLog(
                self.dir.path(segments::FOLDER),
                last,
                self.state.last_log,
            ))
        } else {
            Ok(())
        }
    }

    /// Creates or migrates the files, removes the remains of a crash, and brings all to stable
    /// storage. Call it when nothing else can refuse the start.
    ///
    /// # Errors
    ///
    /// The disk fails, or the initial state cannot be stored.
    pub fn accept(mut self) -> Result<Disk, OpenError> {
        // After a crash, the same start must work again: a first start needs its state before its
        // log, and a migration needs the old state until there is a log.
        let is_first = matches!(self.mode, StartMode::Empty | StartMode::Join);
        if !self.keeps_last_state {
            last_state::remove(&*self.dir);
        }
        self.store_initial_state()?;
        if is_first {
            self.state.accept()?;
        }
        self.store_record()?;
        let log = self
            .log
            .take()
            .map(|log| log.open(&*self.dir, &self.settings))
            .transpose();
        let log = log.map_err(StoreError::io("write", &self.dir.path(segments::FOLDER)))?;
        if self.mode == StartMode::Restart {
            self.state.accept()?;
        }
        if self.mode != StartMode::Lost {
            self.quota.prepare();
        }
        Ok(Disk {
            state: Some(self.state),
            log,
            snapshots: Snapshots(self.dir),
            incoming: None,
            stop_signal: self.stop_signal,
            quota: self.quota,
            reserve: self.settings.limits.reserve(),
        })
    }

    fn store_record(&mut self) -> Result<(), StoreError> {
        match self
            .new_record
            .take()
            .map(|record| record.write(&*self.dir))
        {
            // A full disk must not prevent an upgrade. The member writes the record later.
            Some(Err(error))
                if !(is_full(&error) && matches!(self.log, Some(UnopenedLog::Read(_)))) =>
            {
                Err(StoreError::Io(
                    self.dir.path(disk_record::NAME),
                    "write",
                    error,
                ))
            }
            _ => Ok(()),
        }
    }

    fn store_initial_state(&mut self) -> Result<(), OpenError> {
        let Some(Err(error)) = self
            .initial_state
            .take()
            .map(|image| founding::write(&*self.dir, image))
        else {
            return Ok(());
        };
        if self.mode != StartMode::Empty {
            // An older release has run without the file.
            let remedy = "pass the same state at the next start";
            warn!(
                event = "founding_state_not_stored",
                node = self.settings.config.id().0,
                %error,
                remedy
            );
            return Ok(());
        }
        Err(match error.kind() {
            io::ErrorKind::InvalidData => Conflict::InitialState(error.to_string()).into(),
            _ => StoreError::Io(self.dir.path(founding::NAME), "write", error).into(),
        })
    }
}

/// The voters of a cluster that has run without a log. They become the initial members of its log.
/// `None` if the node has had a log.
fn former_voters(settings: &Settings, state: &StateFile) -> Result<Option<Membership>, OpenError> {
    match state.voters.as_deref() {
        Some([]) => Ok(None),
        Some(stored) => Ok(Some(Membership::new(stored)?)),
        None if settings.peers.is_empty() != settings.alone => Err(Conflict::UnknownVoters.into()),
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

//! Chooses the state from which a replay begins, and applies the entries to it.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use raft_core::{LogIndex, LogPosition};

use super::error::ReplayError;
use super::reader::Reader;
use super::warnings::{ReplayWarning, warnings};
use super::{History, Log, following};
use crate::activity::text_of;
use crate::files::disk_record::DiskRecord;
use crate::files::snapshots::{Kind, Snapshots};
use crate::files::{founding, last_state};
use crate::{Outcome, Replica, StateMachine, Storage, WriteImage};

/// The disk id that a replay stores in a state machine on disk. If the user has passed the member's
/// own files instead of a copy, the member then refuses them. It would otherwise take every entry
/// in them for committed.
pub(crate) fn replayed_disk(disk: u64) -> u64 {
    !disk
}

/// A state that advances through a [`History`]. Not a stable interface.
pub struct Replay<S: StateMachine> {
    history: History,
    replica: Replica<S>,
    reader: Reader,
    /// The last entry that the state includes.
    position: LogPosition,
    has_failed: bool,
}

/// A state in the data directory.
#[derive(Clone, Copy)]
enum Origin {
    Snapshot(LogPosition),
    Initial,
}

impl Origin {
    fn position(self) -> LogPosition {
        match self {
            Origin::Snapshot(position) => position,
            Origin::Initial => LogPosition::default(),
        }
    }
}

impl History {
    /// Applies the entries before `index`. With `None`, it stops at the earliest state that it can
    /// load.
    pub fn replay<S: Storage>(
        &self,
        state: S,
        index: Option<LogIndex>,
    ) -> Result<Replay<S>, ReplayError> {
        let mut replica = Replica::open(state).map_err(ReplayError::State)?;
        let mut history = self.clone();
        let position = if replica.is_database() || replica.is_used() {
            history.continue_files(&mut replica, index)?
        } else {
            history.load(&mut replica, index)?
        };
        let mut replay = Replay {
            reader: Reader::after(self, position.index),
            history,
            replica,
            position,
            has_failed: false,
        };
        while Some(following(replay.position.index)) < index {
            replay.apply_next()?;
            if replay.reader.is_between_chunks() {
                replay.commit()?;
            }
        }
        replay.commit()?;
        Ok(replay)
    }

    fn check_range(
        &self,
        earliest: LogPosition,
        index: Option<LogIndex>,
    ) -> Result<(), ReplayError> {
        let first = following(earliest.index);
        let last = following(self.last().index);
        match (
            index.filter(|index| !(first..=last).contains(index)),
            &*self.log,
        ) {
            (None, _) => Ok(()),
            (Some(index), Log::Intact(..)) => Err(ReplayError::OutOfRange { index, first, last }),
            (Some(_), Log::Damaged { cause, .. }) => Err(ReplayError::Damaged {
                index: last,
                cause: cause.clone(),
            }),
        }
    }

    fn other_state(&self) -> ReplayError {
        match &*self.log {
            Log::Intact(..) => ReplayError::OtherState {
                first: following(self.base()),
                last: self.last().index,
            },
            Log::Damaged { cause, snapshot } => ReplayError::Damaged {
                index: following(snapshot.index),
                cause: cause.clone(),
            },
        }
    }

    fn disk(&self) -> Result<Option<u64>, ReplayError> {
        Ok(DiskRecord::read(&*self.dir)?.map(|record| record.disk.0))
    }

    /// Begins from what a state machine on disk holds. The disk id tells it from that of another
    /// cluster with the same last entry.
    fn continue_files<S: Storage>(
        &mut self,
        replica: &mut Replica<S>,
        index: Option<LogIndex>,
    ) -> Result<LogPosition, ReplayError> {
        let position = replica.position();
        let disk = self.disk()?;
        let mark = Some(replayed_disk(disk.unwrap_or_default()));
        let is_own = [None, disk, mark].contains(&replica.disk());
        if !(is_own && replica.has_contents() && self.contains(position)) {
            return Err(self.other_state());
        }
        self.check_range(position, index)?;
        if replica.disk() != mark {
            // A member applies only committed entries.
            self.commit = self.commit.max(position.index);
        }
        replica.set_disk(mark);
        Ok(position)
    }

    /// The states from which the log continues, the newest first.
    fn origins(&self) -> Result<Vec<Origin>, ReplayError> {
        let files = Snapshots(Arc::clone(&self.dir));
        let mut positions = self.snapshots()?;
        // Loading a damaged one reports its damage.
        let is_empty = |position| {
            files.header(position).is_ok_and(|snapshot| {
                snapshot.is_placeholder() || snapshot.kind == Kind::Checkpoint
            })
        };
        // 0.1.0 did not store the initial state, so the given one stands in for it, as it does at a
        // start. A later directory without it belongs to a database.
        let has_initial = positions.is_empty() && matches!(self.disk(), Ok(None))
            || self.dir.open(founding::NAME).is_ok();
        positions.retain(|position| !is_empty(*position));
        let origins = positions.into_iter().map(Origin::Snapshot);
        let origins = origins.chain(has_initial.then_some(Origin::Initial));
        Ok(origins
            .filter(|origin| self.contains(origin.position()))
            .collect())
    }

    /// Loads the newest readable state before `index`, or the oldest one.
    fn load<S: Storage>(
        &self,
        replica: &mut Replica<S>,
        index: Option<LogIndex>,
    ) -> Result<LogPosition, ReplayError> {
        if replica.state().holds_data().map_err(ReplayError::State)? == Some(true) {
            return Err(self.other_state());
        }
        let disk = self.disk().ok().flatten().unwrap_or_default();
        replica.set_disk(Some(replayed_disk(disk)));
        let mut origins = self.origins()?;
        let earliest = origins.last().ok_or(ReplayError::NoSnapshot)?;
        self.check_range(earliest.position(), index)?;
        match index {
            Some(index) => origins.retain(|origin| origin.position().index < index),
            None => origins.reverse(),
        }
        let mut failure = None;
        for origin in origins {
            match self.restore(replica, origin) {
                Ok(()) => return Ok(origin.position()),
                Err(error) => _ = failure.get_or_insert(error),
            }
        }
        Err(failure.unwrap_or(ReplayError::NoSnapshot))
    }

    fn restore<S: Storage>(
        &self,
        replica: &mut Replica<S>,
        origin: Origin,
    ) -> Result<(), ReplayError> {
        let restored = match origin {
            Origin::Snapshot(position) => {
                let files = Snapshots(Arc::clone(&self.dir));
                files.check(position)?;
                replica.restore(files.image(position)?)
            }
            Origin::Initial => match founding::read(&*self.dir)? {
                Some(image) => replica.restore(image),
                None => replica.found(),
            },
        };
        restored.map_err(ReplayError::State)
    }
}

impl<S: Storage> Replay<S> {
    /// The state, with its sessions, time and version.
    pub fn replica(&self) -> &Replica<S> {
        &self.replica
    }

    /// The entry that the next step applies, or `None` at the end of the log.
    pub fn next_index(&self) -> Option<LogIndex> {
        (self.has_failed || !self.reader.is_at_end()).then(|| following(self.position.index))
    }

    /// Applies the next entry, and returns the results of its commands.
    pub fn step(&mut self) -> Result<Vec<S::Answer>, ReplayError> {
        let before = self.position;
        let outcomes = self.apply_next()?;
        if let Err(error) = self.commit().and_then(|()| self.check_usable()) {
            self.position = before;
            self.has_failed = true;
            return Err(error);
        }
        let result = |outcome| match outcome {
            Outcome::Answered { answer, .. } => Some(answer),
            _ => None,
        };
        Ok(outcomes.into_iter().filter_map(result).collect())
    }

    /// Makes the calls that a member makes after each batch.
    fn check_usable(&self) -> Result<(), ReplayError> {
        let state = self.replica.state();
        let calls = AssertUnwindSafe(|| drop((state.alarm(), state.size_hint())));
        catch_unwind(calls).map_err(|panic| ReplayError::Panicked {
            index: self.position.index,
            reason: text_of(&*panic),
        })
    }

    fn check_intact(&self) -> Result<(), ReplayError> {
        if self.has_failed {
            Err(ReplayError::Stopped(following(self.position.index)))
        } else {
            Ok(())
        }
    }

    fn apply_next(&mut self) -> Result<Vec<Outcome<S::Answer>>, ReplayError> {
        self.check_intact()?;
        let (position, request) = self.reader.next()?.ok_or(ReplayError::End)?;
        // This also covers a panic outside of `apply`, which the caller may catch.
        self.has_failed = true;
        let outcomes = request.map(|request| self.replica.apply(position, &request));
        let outcomes = outcomes.transpose().map_err(ReplayError::Apply)?;
        self.position = position;
        self.has_failed = false;
        Ok(outcomes.unwrap_or_default())
    }

    /// The readers of a state machine on disk see only what it has committed.
    fn commit(&mut self) -> Result<(), ReplayError> {
        if !self.replica.has_unsaved_commands() {
            return Ok(());
        }
        let committed = if self.replica.is_database() {
            self.replica.commit(self.position)
        } else {
            self.replica.save().map(drop)
        };
        self.has_failed |= committed.is_err();
        committed.map_err(ReplayError::State)
    }

    /// The last entry of the state in the file `last-state`, if that state belongs to this log.
    fn last_state_index(&self) -> Option<LogIndex> {
        let image = last_state::read(&*self.history.dir).ok()??;
        let (position, _) = Replica::<S>::origin_of(&*image).ok()?;
        self.history.contains(position).then_some(position.index)
    }

    /// An image of the state, from which a new cluster can bootstrap, and what speaks against doing
    /// that.
    pub fn backup(&self) -> io::Result<(WriteImage, Vec<ReplayWarning>)> {
        self.check_intact().map_err(io::Error::other)?;
        self.check_usable().map_err(io::Error::other)?;
        self.replica.check_saved()?;
        let progress = self.replica.agreed();
        let has_run = |session, number| {
            progress.sessions.get(&session).is_some_and(|session| {
                number < session.answered
                    || session.answers.get(number).is_some()
                    || session.has_lost_result(number)
            })
        };
        let applied = self.last_state_index().unwrap_or_default();
        let warnings = warnings(&self.history, self.position.index, applied, &has_run);
        let warnings = warnings.map_err(io::Error::other)?;
        Ok((self.replica.image_without_sessions()?, warnings))
    }
}

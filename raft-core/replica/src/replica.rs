//! The member's side: it applies committed entries, and remembers the answers of all sessions.

use std::any::Any;
use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use raft_core::{LogPosition, NodeId, Term};

use crate::agreed::Agreed;
use crate::encoding::{decode, encode};
use crate::error::ApplyError;
use crate::fencing::term_after_loss;
use crate::image::{ChunkReader, ChunkWriter};
use crate::outcome::{Outcome, SessionId};
use crate::request::{Request, Sender};
use crate::stamp::Stamp;
use crate::storage::{Storage, WriteImage};
use crate::{At, StateMachine};

/// A state machine with everything that all members must agree on beside it.
#[derive(Debug)]
pub struct Replica<S: StateMachine> {
    progress: Agreed<S::Answer>,
    state: S,
    stopped: Option<ApplyError>,
    durability: Durability,
    /// The disk id that the saved progress names.
    disk: Option<u64>,
}

/// Whether the state machine's own files have everything that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    /// It has never saved anything.
    InMemory,
    Saved,
    /// Its transaction is open, so another reader of its files would miss commands.
    Unsaved,
    /// It may hold another cluster's data, and an image will replace it. Until then its files stay as they are.
    Foreign,
}

impl<S: Storage> Replica<S> {
    /// A replica of a state machine that has just started. All founding members begin with an equal state.
    ///
    /// The members apply the log after [`applied`](Replica::applied). For a state machine in memory this is the start of the log: restore
    /// the latest image first.
    ///
    /// # Errors
    ///
    /// An error of the state machine's files.
    pub fn open(state: S) -> io::Result<Self> {
        let (mut progress, durability) = match state.saved()? {
            Some(saved) => (Agreed::read::<S>(&*saved)?, Durability::Saved),
            None => (Agreed::new(), Durability::InMemory),
        };
        Ok(Replica {
            disk: progress.disk.take(),
            progress,
            state,
            stopped: None,
            durability,
        })
    }

    /// Declares the present state to be the founding state, before the first entry is applied. Store an [`image`](Replica::image) then,
    /// and restore it at each start that has no later one.
    ///
    /// The member's [`Caller`](crate::Caller) tells the [fingerprint](Storage::fingerprint) in the log. The first entry decides: a founder
    /// with another state stops with [`ApplyError::FoundersDiffer`].
    ///
    /// # Errors
    ///
    /// The state cannot be written, or an entry was applied.
    pub fn found(&mut self) -> io::Result<()> {
        self.check_unused()?;
        self.save_all()?;
        self.progress.founded = self.state.fingerprint()?;
        Ok(())
    }

    fn check_unused(&self) -> io::Result<()> {
        if self.has_begun() {
            return Err(io::Error::other(
                "it has applied entries of another log: remove the progress that it has saved",
            ));
        }
        Ok(())
    }

    /// The same with the state of an image of another cluster. Its time and version go on, because the state may depend on them.
    pub(crate) fn found_from(&mut self, image: &mut dyn Read, unix: Duration) -> io::Result<()> {
        // First, so that a state machine on disk keeps the data of another log.
        self.check_unused()?;
        let mut chunks = ChunkReader::new(image)?;
        let old = Agreed::<S::Answer>::read::<S>(&mut chunks)?;
        self.state.restore(&mut chunks)?;
        io::copy(&mut chunks, &mut io::sink())?;
        self.changed();
        self.save_all()?;
        (self.progress.time, self.progress.version) = (old.time, old.version);
        self.progress.least_term = Some(term_after_loss(old.applied.term, unix));
        // Founders with equal states from different times would differ later.
        let origin = crc32fast::hash(&encode(&(old.applied, old.time, old.version)));
        self.progress.founded = Some(self.state.fingerprint()?.unwrap_or(0) ^ u64::from(origin));
        Ok(())
    }

    pub(crate) fn disk(&self) -> Option<u64> {
        self.disk
    }

    /// From now on the saved progress names this disk id.
    pub(crate) fn set_disk(&mut self, disk: Option<u64>) {
        self.disk = disk;
    }

    /// Forgets the progress, so that the next image replaces the state, however far that was.
    pub(crate) fn disown(&mut self) {
        self.progress = Agreed {
            founded: self.progress.founded,
            ..Agreed::new()
        };
        if self.durability != Durability::InMemory {
            self.durability = Durability::Foreign;
        }
    }

    /// The term that a restore asks for.
    pub(crate) fn least_term(&self) -> Term {
        self.progress
            .least_term
            .unwrap_or_default()
            .max(self.state.least_term())
    }

    pub(crate) fn founded(&self) -> Option<u64> {
        self.progress.founded
    }

    pub(crate) fn agreed(&self) -> &Agreed<S::Answer> {
        &self.progress
    }

    /// Whether an entry was applied. Until then the state may differ from that of other founders, so answer no read.
    pub fn has_begun(&self) -> bool {
        self.progress.applied != LogPosition::default()
    }

    /// The error that has stopped the replica.
    pub fn stopped(&self) -> Option<&ApplyError> {
        self.stopped.as_ref()
    }

    /// The state. After [`ApplyError::Panicked`] it may be half changed: ask [`stopped`](Replica::stopped) first.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// The last entry that was applied.
    pub fn applied(&self) -> LogPosition {
        self.progress.applied
    }

    /// The cluster's time as of that entry.
    pub fn time(&self) -> Duration {
        self.progress.time
    }

    /// The version that all members know, as of that entry.
    pub fn version(&self) -> u32 {
        self.progress.version
    }

    /// Whether this program understands all of a request. A leader checks this first: an unreadable entry would stop them all.
    pub fn can_read(request: &[u8]) -> bool {
        Request::<S::Command>::is_understood(request)
    }

    /// Whether an image of this state machine can be restored. Check this before the log before it is deleted.
    ///
    /// # Errors
    ///
    /// The reason why it cannot.
    pub fn check_image(image: impl Read) -> io::Result<()> {
        let mut chunks = ChunkReader::new(image)?;
        Agreed::<S::Answer>::read::<S>(&mut chunks)?;
        S::images().map_or(S::check as fn(&mut dyn Read) -> _, |it| it.check)(&mut chunks)
    }

    /// The version that all of these members know, for the [`Stamp`] of a leader.
    pub fn known_to(&self, members: impl IntoIterator<Item = NodeId>) -> u32 {
        let known = |member| self.progress.known.get(&member).copied().unwrap_or(1);
        members.into_iter().map(known).min().unwrap_or(1)
    }

    /// Applies a committed entry. The driver skips entries without content. An entry that was applied before changes nothing.
    ///
    /// # Errors
    ///
    /// [`ApplyError`] if the entry cannot be applied. The replica then stops: it returns this error for every entry, and cannot be saved
    /// any more. The members must not go on without the entry.
    pub fn apply(
        &mut self,
        position: LogPosition,
        entry: &[u8],
    ) -> Result<Vec<Outcome<S::Answer>>, ApplyError> {
        if let Some(error) = &self.stopped {
            return Err(error.clone());
        }
        if position.index <= self.progress.applied.index {
            return Ok(Vec::new());
        }
        self.changed();
        let outcomes = self.apply_new(position, entry);
        self.stopped = outcomes.as_ref().err().cloned();
        outcomes
    }

    fn apply_new(
        &mut self,
        position: LogPosition,
        entry: &[u8],
    ) -> Result<Vec<Outcome<S::Answer>>, ApplyError> {
        let index = position.index;
        let (stamp, request) = self.read_entry(position, entry)?;
        let mut outcomes = Vec::new();
        if let Sender::New {
            member: Some(member),
            founded: Some(theirs),
            ..
        } = request.from
            && self.founded().is_some_and(|own| own != theirs)
        {
            if !self.has_begun() {
                return Err(ApplyError::FoundersDiffer { member });
            }
            outcomes.push(Outcome::FoundersDiffer { member });
        }
        let progress = &mut self.progress;
        if stamp.version > progress.version {
            let version = stamp.version;
            progress.version = version;
            outcomes.push(Outcome::Upgraded { version });
        }
        progress.applied = position;
        progress.advance(stamp.time);
        let at = At {
            index,
            term: position.term,
            time: progress.time,
            seed: stamp.seed,
            version: progress.version,
        };
        match request.from {
            Sender::Session(session) => {
                outcomes.extend(self.run_commands(session, request, at, entry)?);
            }
            Sender::New {
                nonce,
                member,
                version,
                ..
            } => {
                progress
                    .known
                    .extend(member.map(|member| (member, version)));
                outcomes.push(progress.open_session(nonce, member));
            }
        }
        Ok(outcomes)
    }

    fn read_entry(
        &self,
        position: LogPosition,
        mut entry: &[u8],
    ) -> Result<(Stamp, Request<S::Command>), ApplyError> {
        let index = position.index;
        let unreadable = |reason| ApplyError::Unreadable { index, reason };
        let stamp: Stamp = decode(&mut entry).map_err(|error| unreadable(error.to_string()))?;
        let version = stamp.version;
        if version > self.progress.version.max(S::VERSION) {
            return Err(ApplyError::TooOld { version });
        }
        let request: Request<S::Command> =
            rmp_serde::from_slice(entry).map_err(|error| unreadable(error.to_string()))?;
        match request.ignored_part(entry) {
            Some(name) => Err(ApplyError::UnknownPart { index, name }),
            None => Ok((stamp, request)),
        }
    }

    fn run_commands(
        &mut self,
        session: SessionId,
        request: Request<S::Command>,
        at: At,
        entry: &[u8],
    ) -> Result<Vec<Outcome<S::Answer>>, ApplyError> {
        let Some(known) = self.progress.answers_of(session, request.answered) else {
            return Ok(vec![Outcome::Forgotten { session }]);
        };
        let mut outcomes = Vec::with_capacity(request.commands.len());
        for (number, command) in request.commands {
            if number < known.answered {
                continue;
            }
            let answer = match known.answers.get(number) {
                Some(answer) => answer.clone(),
                None => {
                    let first = run(&mut self.state, command, number, at, entry)?;
                    known.answers.insert(number, first.clone());
                    first
                }
            };
            outcomes.push(Outcome::Answered {
                session,
                number,
                answer,
            });
        }
        Ok(outcomes)
    }

    /// Takes an image of the replica. Write it on another thread, and the log goes on meanwhile.
    ///
    /// [Save](Replica::save) a state machine on disk first, or its image may miss the latest commands.
    ///
    /// # Errors
    ///
    /// An error of the state machine's files, or the [`ApplyError`] that stopped the replica.
    pub fn image(&self) -> io::Result<WriteImage> {
        self.check()?;
        // An answer that cannot be stored fails this image, and not the member.
        let progress = self.progress.write();
        let state = self.state.image()?;
        Ok(Box::new(move |to| {
            let mut chunks = ChunkWriter::new(to)?;
            chunks.write_all(&progress?)?;
            state(&mut chunks)?;
            chunks.finish()
        }))
    }

    /// Replaces the replica by an image. A state machine on disk is then [saved](Replica::save).
    ///
    /// # Errors
    ///
    /// An error of `image`, or of the state machine's files. The replica is then as before. [`checked_length`](crate::checked_length) tells
    /// whether the image is damaged, and where.
    pub fn restore(&mut self, image: impl Read) -> io::Result<()> {
        let mut chunks = ChunkReader::new(image)?;
        let progress = Agreed::read::<S>(&mut chunks)?;
        match S::images() {
            Some(images) => self.state = (images.read)(&mut chunks)?,
            None => self.state.restore(&mut chunks)?,
        }
        self.progress = Agreed {
            disk: None,
            ..progress
        };
        self.stopped = None;
        self.changed();
        self.save()?;
        Ok(())
    }

    /// Drops a state that an image is about to replace, if the state machine allows it. Returns whether it has.
    pub(crate) fn drop_state(&mut self) -> bool {
        S::images()
            .map(|images| self.state = (images.empty)())
            .is_some()
    }

    /// Lets a state machine on disk make everything durable that was applied. Returns whether it has done so. The log up to
    /// [`applied`](Replica::applied) is then needed only by other members. For a state machine in memory, write an image instead.
    ///
    /// # Errors
    ///
    /// An error of the state machine's files, or the [`ApplyError`] that stopped the replica.
    pub fn save(&mut self) -> io::Result<bool> {
        self.check()?;
        if self.durability == Durability::Foreign {
            return Ok(false);
        }
        self.progress.disk = self.disk;
        let progress = self.progress.write();
        self.progress.disk = None;
        // A response cannot be stored. The log has its command, and the session's next request ends the need for it.
        let Ok(progress) = progress else {
            return Ok(false);
        };
        let is_saved = self.state.save(&progress)?;
        if is_saved {
            self.durability = Durability::Saved;
        }
        Ok(is_saved)
    }

    /// Saves, and fails if a state machine on disk declines.
    fn save_all(&mut self) -> io::Result<()> {
        self.save()?;
        self.check_saved()
    }

    /// Fails if an image or a fingerprint could miss commands.
    pub(crate) fn check_saved(&self) -> io::Result<()> {
        if !self.has_unsaved_commands() {
            return Ok(());
        }
        self.progress.write()?;
        let error = "the state machine has not saved its latest commands, so an image could miss them: \
            Storage::save must commit and return true";
        Err(io::Error::new(io::ErrorKind::InvalidData, error))
    }

    fn changed(&mut self) {
        if self.durability != Durability::InMemory {
            self.durability = Durability::Unsaved;
        }
    }

    /// Whether a state machine on disk has changed since its latest save. For the drivers.
    #[doc(hidden)]
    pub fn has_unsaved_commands(&self) -> bool {
        self.durability == Durability::Unsaved
    }

    /// The progress and the state's [fingerprint](Storage::fingerprint), which all members have in common. For the simulator.
    #[doc(hidden)]
    pub fn fingerprint(&self) -> io::Result<(Vec<u8>, Option<u64>)> {
        Ok((self.progress.write()?, self.state.fingerprint()?))
    }

    /// The state may be half changed after an error.
    fn check(&self) -> io::Result<()> {
        let error = self.stopped.clone();
        error.map_or(Ok(()), |error| Err(io::Error::other(error)))
    }
}

/// Runs the command with this number in its session, and catches a panic.
fn run<S: StateMachine>(
    state: &mut S,
    command: S::Command,
    number: u64,
    at: At,
    entry: &[u8],
) -> Result<S::Answer, ApplyError> {
    // Each command has another seed.
    let seed = at.seed ^ number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let at = At { seed, ..at };
    let run = || state.apply(command, &at);
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| ApplyError::Panicked {
        at,
        command: command_in::<S>(entry, number),
        reason: text_of(&*panic),
    })
}

/// A command of an entry that was read before.
fn command_in<S: StateMachine>(mut entry: &[u8], number: u64) -> Vec<u8> {
    let request = decode::<Stamp>(&mut entry).and_then(|_| decode::<Request<S::Command>>(entry));
    let commands = request.map_or(Vec::new(), |request| request.commands);
    let command = commands.into_iter().find(|(it, _)| *it == number);
    command.map_or(Vec::new(), |(_, command)| encode(&command))
}

fn text_of(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().copied();
    let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
    text.unwrap_or("no message").to_owned()
}

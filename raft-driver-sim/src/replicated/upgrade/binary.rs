//! One version of an application behind trait objects, so that a node can run either.

use core::time::Duration;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_core::LogPosition;
use raft_replica::{ApplyError, CommandError, Outcome, Prepared, Replica, Session, Shape, Storage};

use crate::random::Random;

type ShapeOf<S> = fn(&S) -> Option<Shape>;

/// `P` is the place of a node's files.
pub(super) trait Binary<P> {
    fn version(&self) -> u32;
    fn start(&self, place: &mut P, nonce: u64) -> Result<Box<dyn Process + '_>, String>;
    /// A state without a replica, into which snapshots are loaded to look at them.
    fn open(&self, place: &mut P) -> Result<Box<dyn Scratch + '_>, String>;
    /// The version that a command of the other binary needs, if this one can decode it.
    fn needs(&self, command: &[u8]) -> Option<u32>;
    /// A result, as this binary decodes it.
    fn decode_result(&self, bytes: &[u8]) -> Option<Shape>;
}

pub(super) trait State {
    fn is_database(&self) -> bool;
    /// The state without the progress.
    fn export(&self) -> Result<Vec<u8>, String>;
    fn fingerprint(&self) -> Result<u64, String>;
    /// `None` for a database.
    fn shape(&self) -> Option<Shape>;
}

pub(super) trait Scratch: State {
    fn import(&mut self, export: &[u8]) -> Result<(), String>;
}

/// A replica with a client.
pub(super) trait Process: State {
    fn bootstrap(&mut self) -> Result<(), String>;
    fn save(&mut self) -> Result<(), String>;
    fn snapshot(&mut self) -> Result<Vec<u8>, String>;
    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String>;
    /// Returns the result of the entry's command.
    fn apply(
        &mut self,
        position: LogPosition,
        entry: &[u8],
    ) -> Result<Option<CommandResult>, ApplyError>;
    fn alarm(&self) -> Option<Duration>;
    /// Draws a command, or takes that of the alarm. It is submitted unless it must wait for another version than the active one.
    fn submit(
        &mut self,
        random: Option<&mut Random>,
        active: u32,
    ) -> Result<Option<Command>, String>;
    fn request(&mut self) -> Option<Vec<u8>>;
}

pub(super) struct Command {
    pub(super) shape: Shape,
    pub(super) bytes: Vec<u8>,
    pub(super) needs: u32,
}

pub(super) struct CommandResult {
    pub(super) shape: Shape,
    /// As a snapshot holds it.
    pub(super) bytes: Vec<u8>,
}

/// Runs the user's code, whose panic is an error like any other.
fn attempt<T>(work: impl FnOnce() -> io::Result<T>) -> Result<T, String> {
    match catch_unwind(AssertUnwindSafe(work)) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or(panic.downcast_ref::<&str>().copied());
            Err(format!("it panics: {}", text.unwrap_or_default()))
        }
    }
}

fn written(image: io::Result<raft_replica::WriteImage>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    image?(&mut bytes).map(|()| bytes)
}

pub(super) struct Typed<'a, P, S: Storage> {
    open: &'a dyn Fn(&mut P) -> S,
    command: &'a dyn Fn(&mut Random) -> S::Command,
    shape: ShapeOf<S>,
}

impl<'a, P, S: Storage> Typed<'a, P, S> {
    pub(super) fn new(
        open: &'a dyn Fn(&mut P) -> S,
        command: &'a dyn Fn(&mut Random) -> S::Command,
        shape: ShapeOf<S>,
    ) -> Self {
        Typed {
            open,
            command,
            shape,
        }
    }
}

impl<P, S: Storage> Binary<P> for Typed<'_, P, S> {
    fn version(&self) -> u32 {
        S::VERSION
    }

    fn start(&self, place: &mut P, nonce: u64) -> Result<Box<dyn Process + '_>, String> {
        Ok(Box::new(Running {
            replica: attempt(|| Replica::open((self.open)(place)))?,
            session: Session::new(None, nonce),
            binary: self,
        }))
    }

    fn open(&self, place: &mut P) -> Result<Box<dyn Scratch + '_>, String> {
        Ok(Box::new(Loaded(
            attempt(|| Ok((self.open)(place)))?,
            self.shape,
        )))
    }

    fn needs(&self, command: &[u8]) -> Option<u32> {
        Some(S::needs(&rmp_serde::from_slice(command).ok()?))
    }

    fn decode_result(&self, bytes: &[u8]) -> Option<Shape> {
        Shape::of(&rmp_serde::from_slice::<S::Answer>(bytes).ok()?).ok()
    }
}

struct Loaded<S>(S, ShapeOf<S>);

struct Running<'a, P, S: Storage> {
    replica: Replica<S>,
    session: Session<S>,
    binary: &'a Typed<'a, P, S>,
}

trait HoldsState {
    type State: Storage;

    fn state(&self) -> (&Self::State, ShapeOf<Self::State>);
}

impl<S: Storage> HoldsState for Loaded<S> {
    type State = S;

    fn state(&self) -> (&S, ShapeOf<S>) {
        (&self.0, self.1)
    }
}

impl<P, S: Storage> HoldsState for Running<'_, P, S> {
    type State = S;

    fn state(&self) -> (&S, ShapeOf<S>) {
        (self.replica.state(), self.binary.shape)
    }
}

impl<T: HoldsState> State for T {
    fn is_database(&self) -> bool {
        self.state().0.database().is_some()
    }

    fn export(&self) -> Result<Vec<u8>, String> {
        attempt(|| written(self.state().0.image()))
    }

    fn fingerprint(&self) -> Result<u64, String> {
        let state = self.state().0;
        let hash = attempt(|| match self.is_database() {
            true => state.fingerprint(),
            false => state
                .pin_portable_fingerprint()?
                .map(|hash| hash())
                .transpose(),
        });
        hash?.ok_or("it has no fingerprint: implement Database::pin_fingerprint".to_owned())
    }

    fn shape(&self) -> Option<Shape> {
        let (state, shape) = self.state();
        shape(state)
    }
}

impl<S: Storage> Scratch for Loaded<S> {
    fn import(&mut self, mut export: &[u8]) -> Result<(), String> {
        attempt(|| self.0.restore(&mut export))
    }
}

impl<P, S: Storage> Process for Running<'_, P, S> {
    fn bootstrap(&mut self) -> Result<(), String> {
        attempt(|| self.replica.found())
    }

    fn save(&mut self) -> Result<(), String> {
        match self.replica.has_unsaved_commands() {
            true => attempt(|| self.replica.save().map(drop)),
            false => Ok(()),
        }
    }

    fn snapshot(&mut self) -> Result<Vec<u8>, String> {
        self.save()?;
        attempt(|| written(self.replica.image()))
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), String> {
        self.save()?;
        attempt(|| self.replica.restore(snapshot))
    }

    fn apply(
        &mut self,
        position: LogPosition,
        entry: &[u8],
    ) -> Result<Option<CommandResult>, ApplyError> {
        let outcomes = self.replica.apply(position, entry)?;
        for ticket in self.session.receive(&outcomes) {
            self.session.answer(ticket);
        }
        Ok(outcomes.iter().find_map(|outcome| match outcome {
            Outcome::Answered { answer, .. } => Some(CommandResult {
                shape: Shape::of(answer).ok()?,
                bytes: rmp_serde::to_vec_named(answer).ok()?,
            }),
            _ => None,
        }))
    }

    fn alarm(&self) -> Option<Duration> {
        Some(self.replica.state().alarm()?.0)
    }

    fn submit(
        &mut self,
        random: Option<&mut Random>,
        active: u32,
    ) -> Result<Option<Command>, String> {
        let alarm = || Some(self.replica.state().alarm()?.1);
        let Some(command) = random.map(self.binary.command).or_else(alarm) else {
            return Ok(None);
        };
        Prepared::<S>::new(&command).map_err(|it| CommandError::Refused(it).to_string())?;
        let (shape, needs) = (
            Shape::of(&command).map_err(|it| it.to_string())?,
            S::needs(&command),
        );
        let bytes = rmp_serde::to_vec_named(&command).unwrap_or_default();
        if needs <= active {
            self.session.know(active);
            self.session.submit(command);
        }
        Ok(Some(Command {
            shape,
            bytes,
            needs,
        }))
    }

    fn request(&mut self) -> Option<Vec<u8>> {
        self.session.request()
    }
}

//! One version of an application behind trait objects, so that a node can run either.

use core::time::Duration;

use raft_core::LogPosition;
use raft_replica::{ApplyError, At, Outcome, Prepared, Replica, Session, Shape, Storage};

use super::growth::Growth;
use super::mistakes::Side;
use crate::random::{Random, Stream};
use crate::replicated::difference::Difference;
use crate::replicated::recorded::{Recorded, Tape};
use crate::replicated::sequence::{Step, apply, load};
use crate::replicated::workload::{Clock, next_command};
use crate::replicated::{Check, Coverage, attempt, refused, written};

/// A client that was idle for this long opens another session, because an expired one would lose
/// its command.
const SESSION_RENEWAL: Duration = Duration::from_mins(30);
/// How many commands are tried as the first one after the activation.
const FIRST_COMMANDS: u64 = 20;

/// `P` is the place of a node's files.
pub(super) trait Binary<P> {
    fn version(&self) -> u32;
    fn start(&self, place: &mut P, side: Side) -> Result<Box<dyn Process + '_>, String>;
    /// A state without a replica, into which snapshots are loaded to look at them.
    fn open(&self, place: &mut P) -> Result<Box<dyn Scratch + '_>, String>;
    /// The version that a command of the other binary needs, if this one can decode it.
    fn needs(&self, command: &[u8]) -> Option<u32>;
    /// A result, as this binary decodes it.
    fn decode_result(&self, bytes: &[u8]) -> Option<Shape>;
    /// Whether this binary decodes a command.
    fn decodes(&self, command: &[u8]) -> bool;
    /// A new field that differs between the initial state and the old binary's, and that no
    /// migration sets.
    fn lost_initial_value(&self, old_export: &[u8], old: &Shape) -> Option<Difference>;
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
    /// Checks the invariants after the latest command, which must be saved, and counts it.
    fn review(&mut self, coverage: &mut Coverage) -> Result<(), String>;
    /// Makes the present state the one from which a failure lists the commands.
    fn begin_history(&mut self) -> Result<(), String>;
    /// From now on, time almost stands still, and commands that shrink the state are avoided.
    fn favour_growth(&mut self);
    /// Draws a command, or takes that of the alarm. It is submitted unless it must wait for another
    /// version than the active one.
    fn submit(
        &mut self,
        clock: &mut Clock,
        random: &mut Random,
        active: u32,
    ) -> Result<Command, String>;
    fn request(&mut self) -> Option<Vec<u8>>;
    /// When the alarm is due, unless its command must wait for another version than the active one.
    fn alarm(&self, active: u32) -> Option<Duration>;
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

impl<P: Default, S: Storage> Binary<P> for Check<'_, S, P> {
    fn version(&self) -> u32 {
        S::VERSION
    }

    fn start(&self, place: &mut P, side: Side) -> Result<Box<dyn Process + '_>, String> {
        let mut state = attempt(|| Ok(Recorded::new((self.open)(place), &Tape::default())))?;
        if side == Side::Old {
            state.stops_at = &self.stops_at;
        }
        Ok(Box::new(Running {
            replica: attempt(|| Replica::open(state))?,
            session: Session::new(None, 0),
            last_sent: None,
            delayed: Vec::new(),
            origin: Vec::new(),
            history: Vec::new(),
            reviewed: 0,
            growth: None,
            check: self,
        }))
    }

    fn open(&self, place: &mut P) -> Result<Box<dyn Scratch + '_>, String> {
        Ok(Box::new(Loaded(attempt(|| Ok((self.open)(place)))?, self)))
    }

    fn decodes(&self, command: &[u8]) -> bool {
        attempt(|| Ok(rmp_serde::from_slice::<S::Command>(command).is_ok())) == Ok(true)
    }

    fn lost_initial_value(&self, old_export: &[u8], old: &Shape) -> Option<Difference> {
        let differences = |states: &[S; 2]| {
            let [initial, loaded] = states.each_ref().map(self.shape);
            Some(Difference::in_new_fields([&initial?, &loaded?], old))
        };
        (0..FIRST_COMMANDS).find_map(|seed| {
            let mut places = [P::default(), P::default()];
            let mut states = places.each_mut().map(&self.open);
            load(&mut states[1], old_export).ok()?;
            let before = differences(&states).filter(|found| !found.is_empty())?;
            let command = (self.command)(&mut Random::new(seed, Stream::Script), &states[0]);
            let at = At {
                version: S::VERSION,
                ..At::new(1, Duration::from_secs(1))
            };
            // If the lost value causes a panic, it is still the better explanation.
            states
                .iter_mut()
                .for_each(|state| _ = apply(state, &command, &at));
            let after = differences(&states)?;
            before.into_iter().find(|difference| {
                after
                    .iter()
                    .any(|other| other.place() == difference.place())
            })
        })
    }

    fn needs(&self, command: &[u8]) -> Option<u32> {
        Some(S::needs(&rmp_serde::from_slice(command).ok()?))
    }

    fn decode_result(&self, bytes: &[u8]) -> Option<Shape> {
        Shape::of(&rmp_serde::from_slice::<S::Answer>(bytes).ok()?).ok()
    }
}

struct Loaded<'a, P, S: Storage>(S, &'a Check<'a, S, P>);

struct Running<'a, P, S: Storage> {
    replica: Replica<Recorded<'a, S>>,
    session: Session<Recorded<'a, S>>,
    last_sent: Option<Duration>,
    delayed: Vec<S::Command>,
    /// An export, the commands that were reviewed since, and the fingerprint after them.
    origin: Vec<u8>,
    history: Vec<Step<S::Command>>,
    reviewed: u64,
    growth: Option<Growth<S::Command>>,
    check: &'a Check<'a, S, P>,
}

trait HoldsState {
    type State: Storage;
    type Place: Default;

    fn state(&self) -> (&Self::State, &Check<'_, Self::State, Self::Place>);
}

impl<P: Default, S: Storage> HoldsState for Loaded<'_, P, S> {
    type State = S;
    type Place = P;

    fn state(&self) -> (&S, &Check<'_, S, P>) {
        (&self.0, self.1)
    }
}

impl<P: Default, S: Storage> HoldsState for Running<'_, P, S> {
    type State = S;
    type Place = P;

    fn state(&self) -> (&S, &Check<'_, S, P>) {
        (&self.replica.state().state, self.check)
    }
}

impl<T: HoldsState> State for T {
    fn is_database(&self) -> bool {
        self.state().0.storage_kind().database().is_some()
    }

    fn export(&self) -> Result<Vec<u8>, String> {
        attempt(|| written(self.state().0.image()))
    }

    fn fingerprint(&self) -> Result<u64, String> {
        let (state, check) = self.state();
        let hash = check.fingerprint(state);
        hash?.ok_or("it has no fingerprint: implement Database::pin_fingerprint".to_owned())
    }

    fn shape(&self) -> Option<Shape> {
        let (state, check) = self.state();
        (check.shape)(state)
    }
}

impl<P: Default, S: Storage> Scratch for Loaded<'_, P, S> {
    fn import(&mut self, export: &[u8]) -> Result<(), String> {
        load(&mut self.0, export)
    }
}

impl<P: Default, S: Storage> Process for Running<'_, P, S> {
    fn bootstrap(&mut self) -> Result<(), String> {
        attempt(|| self.replica.found())
    }

    fn save(&mut self) -> Result<(), String> {
        if self.replica.has_unsaved_commands() {
            attempt(|| self.replica.save().map(drop))
        } else {
            Ok(())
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

    fn review(&mut self, coverage: &mut Coverage) -> Result<(), String> {
        let Some(Step::Apply(command, at)) = self.replica.state().tape.take().pop() else {
            return Ok(());
        };
        let fingerprint = self.fingerprint()?;
        coverage.count(&command, fingerprint != self.reviewed);
        self.reviewed = fingerprint;
        if let Some(mut growth) = self.growth.take() {
            growth.record(&command, self.export()?.len());
            self.growth = Some(growth);
        }
        self.history.push(Step::Apply(command, at));
        if at.version < S::VERSION {
            return Ok(());
        }
        let (state, check) = self.state();
        check
            .invariants_hold(state)
            .map_err(|finding| check.explain(Some(&self.origin), (self.history.clone(), finding)))
    }

    fn begin_history(&mut self) -> Result<(), String> {
        let origin = self.export()?;
        self.reviewed = self.fingerprint()?;
        self.origin = origin;
        Ok(())
    }

    fn favour_growth(&mut self) {
        self.growth = Some(Growth::new(self.origin.len()));
    }

    fn submit(
        &mut self,
        clock: &mut Clock,
        random: &mut Random,
        active: u32,
    ) -> Result<Command, String> {
        let state = &self.replica.state().state;
        let generate = &self.check.command;
        let command = match &self.growth {
            Some(growth) => {
                clock.now += Duration::from_micros(1);
                growth.choose(|| generate(random, state))
            }
            None => next_command(state, generate, &mut self.delayed, clock, random),
        };
        Prepared::<S>::new(&command).map_err(refused)?;
        let shape = Shape::of(&command).map_err(|error| error.to_string())?;
        let needs = S::needs(&command);
        let bytes = rmp_serde::to_vec_named(&command).unwrap_or_default();
        if needs <= active {
            let last_sent = self.last_sent.replace(clock.now);
            if last_sent.is_none_or(|sent| clock.now - sent > SESSION_RENEWAL) {
                self.session = Session::new(None, random.below(u64::MAX / 2));
            }
            self.session.know(active);
            self.session.submit(command);
        }
        Ok(Command {
            shape,
            bytes,
            needs,
        })
    }

    fn request(&mut self) -> Option<Vec<u8>> {
        self.session.request()
    }

    fn alarm(&self, active: u32) -> Option<Duration> {
        let (due, command) = self.state().0.alarm()?;
        (S::needs(&command) <= active).then_some(due)
    }
}

//! Records the commands that replicas apply.
//!
//! A member applies whole batches, and a database shows nothing before its commit. So a check
//! cannot look at a member's state after every command. It records the commands instead, and
//! [applies them again](super::sequence) one at a time.

use core::cell::RefCell;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::rc::Rc;

use raft_core::{LogIndex, Term};
use raft_replica::{
    At, Fingerprinter, StateMachine, Storage, StorageKind, Transactions, WriteImage,
};

use super::sequence::Step;

pub(super) type StopsAt<'a, S> = Box<dyn Fn(&S, &<S as StateMachine>::Command, &At) -> bool + 'a>;

/// The message of the panic that takes the place of a command for which [`StopsAt`] holds.
pub(super) const DECLARED_STOP: &str = "`stops_at` matches this command";

/// The commands of all replicas that share it, in the order in which each was first applied.
#[derive(Clone)]
pub(super) struct Tape<C>(Rc<RefCell<(Vec<Step<C>>, Seen)>>);

/// The commands of one entry differ in their seeds.
type Seen = BTreeSet<(LogIndex, u64)>;

impl<C> Default for Tape<C> {
    fn default() -> Self {
        Tape(Rc::default())
    }
}

impl<C> Tape<C> {
    pub(super) fn take(&self) -> Vec<Step<C>> {
        self.0.take().0
    }
}

/// Behaves like `S`.
pub(super) struct Recorded<'a, S: Storage> {
    pub(super) state: S,
    pub(super) tape: Tape<S::Command>,
    pub(super) stops_at: &'a [StopsAt<'a, S>],
}

impl<S: Storage> Recorded<'_, S> {
    pub(super) fn new(state: S, tape: &Tape<S::Command>) -> Self {
        Recorded {
            state,
            tape: tape.clone(),
            stops_at: &[],
        }
    }

    fn record(&self, command: &S::Command, at: &At) {
        if self
            .stops_at
            .iter()
            .any(|stops| stops(&self.state, command, at))
        {
            std::panic::resume_unwind(Box::new(DECLARED_STOP));
        }
        let (steps, seen) = &mut *self.tape.0.borrow_mut();
        if seen.insert((at.index, at.seed)) {
            steps.push(Step::Apply(command.clone(), *at));
        }
    }

    fn transactions(&mut self) -> &mut dyn Transactions<S::Command, S::Answer> {
        self.state.database_mut().expect("it is a database")
    }
}

impl<S: Storage> StateMachine for Recorded<'_, S> {
    type Command = S::Command;
    type Answer = S::Answer;

    const VERSION: u32 = S::VERSION;
    const MIN_VERSION: u32 = S::MIN_VERSION;

    fn apply(&mut self, command: S::Command, at: &At) -> S::Answer {
        self.record(&command, at);
        self.state.apply(command, at)
    }

    fn needs(command: &S::Command) -> u32 {
        S::needs(command)
    }

    fn shrinks(command: &S::Command) -> bool {
        S::shrinks(command)
    }

    fn size_hint(&self) -> Option<u64> {
        self.state.size_hint()
    }

    fn alarm(&self) -> Option<(Duration, S::Command)> {
        self.state.alarm()
    }

    fn least_term(&self) -> Term {
        self.state.least_term()
    }
}

impl<S: Storage> Storage for Recorded<'_, S> {
    fn image(&self) -> io::Result<WriteImage> {
        self.state.image()
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        self.state.restore(image)
    }

    fn check(image: &mut dyn Read) -> io::Result<()> {
        S::check(image)
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        self.state.fingerprint()
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        self.state.pin_fingerprint()
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        self.state.save(progress)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        self.state.saved()
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        self.state.holds_data()
    }

    fn storage_kind(&self) -> StorageKind<'_, S::Command, S::Answer> {
        match self.state.storage_kind() {
            // Members do not check a recorded state for lost data.
            StorageKind::Serde(state, _) => StorageKind::Custom(state),
            kind => kind,
        }
    }

    fn database_mut(&mut self) -> Option<&mut dyn Transactions<S::Command, S::Answer>> {
        self.state.database_mut()?;
        Some(self)
    }
}

impl<S: Storage> Transactions<S::Command, S::Answer> for Recorded<'_, S> {
    fn try_apply(&mut self, command: S::Command, at: &At) -> io::Result<S::Answer> {
        self.record(&command, at);
        self.transactions().try_apply(command, at)
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        self.transactions().commit(progress)
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.transactions().rollback()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.transactions().sync()
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        let database = self.storage_kind().database();
        database.expect("it is a database").progress()
    }

    fn import(&mut self, from: &mut dyn Read, progress: &BTreeMap<u64, Vec<u8>>) -> io::Result<()> {
        self.transactions().import(from, progress)
    }

    fn free_space(&self) -> Option<u64> {
        self.storage_kind().database()?.free_space()
    }
}

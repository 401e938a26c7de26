//! The trait that a user implements.

use std::io::{self, Read};
use std::time::Duration;

use raft_core::{LogIndex, Term};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::image::WriteImage;

/// A state that every member keeps, and the commands that change it. See the [crate's documentation](crate).
pub trait StateMachine {
    /// A change of the state.
    type Command: Clone + Serialize + DeserializeOwned;
    /// What the caller of a command learns. An error of the application is an answer, too.
    type Answer: Clone + Serialize + DeserializeOwned;

    /// The newest version of commands that this program knows.
    const VERSION: u32 = 1;

    /// Carries out a committed command.
    fn apply(&mut self, command: Self::Command, at: &At) -> Self::Answer;

    /// The version that all members must know before this command is proposed.
    fn needs(_command: &Self::Command) -> u32 {
        1
    }

    /// Whether a command never makes the state larger. A cluster whose disks are full still takes such commands, so that its users
    /// can make room.
    fn shrinks(_command: &Self::Command) -> bool {
        false
    }

    /// The size of the state in any unit, if it is known at once. When it falls by a quarter, the member gives the disk space back
    /// within seconds. Without it, that happens with the next snapshot.
    fn size_hint(&self) -> Option<u64> {
        None
    }

    /// A command that the leading [member](crate::member) proposes by itself from this [time of the cluster](At::time) on: for a state
    /// that changes with time alone. It is proposed again, up to 100 times a second, until the alarm has moved. It may also run after
    /// that, so `apply` must look at the time.
    fn alarm(&self) -> Option<(Duration, Self::Command)> {
        None
    }

    /// The members raise their term to this one. The store needs it for `raft restore`.
    #[doc(hidden)]
    fn least_term(&self) -> Term {
        Term(0)
    }

    /// The store has serde's traits, so it cannot implement `Storage` by itself.
    #[doc(hidden)]
    fn images() -> Option<Images<Self>>
    where
        Self: Sized,
    {
        None
    }
}

/// Handles the images of a state without holding it twice. Only this crate can name it.
#[derive(Debug)]
pub struct Images<S> {
    pub(crate) take: fn(&S) -> WriteImage,
    /// These two may read beyond the state's end.
    pub(crate) read: fn(&mut dyn Read) -> io::Result<S>,
    pub(crate) check: fn(&mut dyn Read) -> io::Result<()>,
    /// The state while a snapshot is loaded.
    pub(crate) empty: fn() -> S,
}

/// The place of a command in the log. It is the same on every member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct At {
    /// The entry. Several commands may share it.
    pub index: LogIndex,
    /// The term in which the entry was proposed.
    pub term: Term,
    /// The cluster's time. It never runs back, and stands still while nobody leads.
    pub time: Duration,
    /// A number for random choices, another one for each command.
    pub seed: u64,
    /// The version that all members know.
    pub version: u32,
}

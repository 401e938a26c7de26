//! Finds the data that a release of the application has dropped or changed.
//!
//! Serde skips a field that it does not know, so a renamed field with a default loads as empty, without an error. And an edited `apply`
//! rewrites the past when the log is replayed. [`load`] compares a state with the image from which it was loaded, and [`summary`] with the
//! state that an earlier process had at the same entry. Both rest on a [`census`] of the encoded state.
//!
//! Many changes of a type are harmless, and a type may drop a cache on purpose. So a difference counts only if no such change explains it:
//! these checks miss a loss rather than raise a false alarm.

mod census;
mod load;
mod summary;
mod tokens;

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::MAX_STATE_DEPTH;
use super::fingerprint::Fingerprint;
use super::names::Names;
use super::state::{self, Form};
use super::walk::Walk;

pub(crate) use summary::Summary;

/// Opens the same bytes again.
pub(crate) type Reopen<'a> = &'a dyn Fn() -> io::Result<Box<dyn Read + 'a>>;

/// An application's state in memory. It hides the type, so that the checks are compiled only once. Not a stable interface.
#[derive(Clone, Copy)]
pub struct InMemory<'a>(&'a dyn State);

trait State {
    fn write(&self, form: Form, to: &mut dyn Write) -> io::Result<()>;
    /// Fails if the state has more than `max_parts`, or is too deep to be encoded.
    fn names(&self, max_parts: u64) -> io::Result<Names>;
    /// Decodes another state of this type.
    fn read(&self, from: &mut dyn Read) -> io::Result<Box<dyn State>>;
}

impl<T: Serialize + DeserializeOwned + 'static> State for T {
    fn write(&self, form: Form, to: &mut dyn Write) -> io::Result<()> {
        form.write(to, self)
    }

    fn names(&self, max_parts: u64) -> io::Result<Names> {
        let mut walk = Walk::new(MAX_STATE_DEPTH);
        walk.budget = max_parts;
        walk.names = Some(Box::default());
        walk.fold::<Fingerprint>(self)?;
        Ok(*walk.names.unwrap_or_default())
    }

    fn read(&self, from: &mut dyn Read) -> io::Result<Box<dyn State>> {
        Ok(Box::new(state::read::<T>(from)?))
    }
}

impl<'a> InMemory<'a> {
    pub(crate) fn new(state: &'a (impl Serialize + DeserializeOwned + 'static)) -> Self {
        InMemory(state)
    }

    fn tally(self, form: Form) -> io::Result<Tally> {
        let mut tally = Tally::default();
        self.0.write(form, &mut tally).map(|()| tally)
    }
}

/// A checksum of an encoded state that ignores the order of its bytes, and so that of a hash map. Every load pays for it, so it has
/// only sums that the compiler turns into vector instructions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Tally {
    is_tree: bool,
    length: u64,
    sum: u16,
    squares: u16,
}

impl Write for Tally {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.is_tree |= self.length == 0 && state::is_tree(bytes);
        self.length += bytes.len() as u64;
        for byte in bytes.iter().copied().map(u16::from) {
            self.sum = self.sum.wrapping_add(byte);
            self.squares = self.squares.wrapping_add(byte.wrapping_mul(byte));
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether this path leads through a field that is [dropped on purpose](crate::StateMachine::DROPPED).
fn is_declared(path: &str, dropped: &[&str]) -> bool {
    dropped
        .iter()
        .any(|it| format!(".{path}.").contains(&format!(".{it}.")))
}

/// Sorts the paths of fields, and removes the declared ones.
fn undeclared(mut paths: Vec<String>, dropped: &[&str]) -> Vec<String> {
    paths.retain(|path| !is_declared(path, dropped));
    paths.sort();
    paths.dedup();
    paths
}

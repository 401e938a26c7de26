//! Finds the data that a release of the application has dropped or changed.
//!
//! Serde skips a field that it does not know, so a renamed field with a default loads as empty,
//! without an error. [`load`] compares a state with the image from which it was loaded, by a
//! [`census`] of both.
//!
//! Many changes of a type are harmless, and a type may drop a cache on purpose. So a difference
//! counts only if no such change explains it: the check misses a loss rather than raise a false
//! alarm. A false alarm on a binary's own image would keep all members down after a power cut. So
//! the writer runs the check too, and appends the fields that it reports to the state, where they
//! are exempt for every reader. It stores no image that has [`changes`] outside caches and dropped
//! fields, so only those can become exempt.

mod census;
mod changes;
mod load;
mod tokens;

use std::io::{self, Read, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::fingerprint::Fingerprint;
use super::names::Names;
use super::state::{self, Form};
use super::walk::Walk;
use super::{MAX_STATE_DEPTH, invalid};
use crate::encoding::encode;
use crate::medium::Medium;

/// Opens the same bytes again.
pub(crate) type Reopen<'a> = &'a dyn Fn() -> io::Result<Box<dyn Read + 'a>>;

/// An application's state in memory. It hides the type, so that the checks are compiled only once.
/// Not a stable interface.
#[derive(Clone, Copy)]
pub struct InMemory<'a>(&'a dyn State);

trait State {
    fn write(&self, form: Form, to: &mut dyn Write) -> io::Result<()>;
    /// Fails if the state has more than `max_parts`, or is too deep to be encoded.
    fn names(&self, max_parts: u64) -> io::Result<Names>;
    fn decoder(&self) -> Decoder;
}

/// Decodes another state of the same type.
type Decoder = fn(&mut dyn Read) -> io::Result<Box<dyn State>>;

/// A state that differs from the one that was written, and is owned so that it can be freed early.
pub(super) struct ReadBack(Box<dyn State>);

impl ReadBack {
    pub(super) fn new(state: impl Serialize + DeserializeOwned + 'static) -> Self {
        ReadBack(Box::new(state))
    }

    /// Fails unless only caches and `dropped` fields differ from the image in the medium.
    pub(super) fn check(
        self,
        medium: &mut dyn Medium,
        form: Form,
        dropped: &[&str],
    ) -> io::Result<()> {
        InMemory(&*self.0).exempt_own_alarms(medium)?;
        let compare = || changes::changed_fields(self.0, &|| medium.content(), form, dropped);
        // A trial feeds a wrong value to the user's code, which may panic.
        let fields = catch_unwind(AssertUnwindSafe(compare)).unwrap_or(Ok(None))?;
        match fields {
            Some(fields) if fields.is_empty() => Ok(()),
            fields => Err(invalid(Changed(fields.unwrap_or_default()))),
        }
    }
}

/// How many fields a message names.
const MAX_NAMED_FIELDS: usize = 20;

/// The fields of a state that a restart would change. It is empty if they are not known.
#[derive(Debug, thiserror::Error)]
#[error(
    "a restart would change {}, because the state's `Deserialize` does not restore what its \
     `Serialize` writes: fix the type, for example by putting the more specific variant of an \
     untagged enum first; if the change is intended, list the field in StateMachine::DROPPED, \
     Settings::dropped or RAFT_DROPPED",
    if .0.is_empty() { "the state".to_owned() } else { name_fields(.0) }
)]
struct Changed(Vec<String>);

/// Lists the paths of fields in a message.
pub(crate) fn name_fields(fields: &[String]) -> String {
    let named = &fields[..fields.len().min(MAX_NAMED_FIELDS)];
    let others = if named.len() < fields.len() {
        " and others"
    } else {
        ""
    };
    format!("`{}`{others}", named.join("`, `"))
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

    fn decoder(&self) -> Decoder {
        |from| Ok(Box::new(state::read::<T>(from)?))
    }
}

impl<'a> InMemory<'a> {
    pub(crate) fn new(state: &'a (impl Serialize + DeserializeOwned + 'static)) -> Self {
        InMemory(state)
    }

    /// The fields whose stored values this state lacks. An image that `is_newer` than this binary
    /// may have other fields: its writer may have added one and dropped another, which looks like a
    /// rename.
    pub(crate) fn lost_fields(
        self,
        (image, tally): (Reopen<'_>, Tally),
        is_newer: bool,
        dropped: &[&str],
    ) -> Vec<String> {
        // The check feeds wrong values to the user's code, whose error or panic is therefore no
        // sign of a loss.
        let compare = AssertUnwindSafe(|| self.compare((image, tally), is_newer, dropped));
        let Ok(Ok(mut lost)) = catch_unwind(compare) else {
            return Vec::new();
        };
        if !lost.is_empty() {
            let exempt = exempt_fields(image).unwrap_or_default();
            lost.retain(|path| !exempt.contains(path));
        }
        lost
    }

    /// Call this on a state that this binary has both written to the medium and read from it.
    fn exempt_own_alarms(self, medium: &mut dyn Medium) -> io::Result<()> {
        let mut tally = Tally::default();
        io::copy(&mut medium.content()?, &mut tally)?;
        let fields = self.lost_fields((&|| medium.content(), tally), false, &[]);
        if fields.is_empty() {
            return Ok(());
        }
        let mut image = Vec::new();
        medium.content()?.read_to_end(&mut image)?;
        image.extend(encode(&fields));
        medium.replace(Box::new(|to| to.write_all(&image)))
    }

    /// Fails early if the plain form is longer than `limit`.
    pub(crate) fn check_length(self, limit: u64) -> io::Result<()> {
        // Only this pass has a limit on its recursion.
        self.0.names(limit)?;
        self.0
            .write(Form::Plain, &mut &mut vec![0; limit as usize][..])
    }

    fn tally(self, form: Form) -> io::Result<Tally> {
        let mut tally = Tally::default();
        self.0.write(form, &mut tally).map(|()| tally)
    }
}

/// The list after the state. Most images have none.
fn exempt_fields(image: Reopen<'_>) -> io::Result<Vec<String>> {
    let mut image = image()?;
    state::read_untyped::<IgnoredAny>(&mut image)?;
    state::read(&mut image)
}

/// A checksum of an encoded state that ignores the order of its bytes, and so that of a hash map.
/// Every load pays for it, so it has only sums that the compiler turns into vector instructions.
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

/// Whether this path leads through a field that is [dropped on
/// purpose](crate::StateMachine::DROPPED).
fn is_declared(path: &str, dropped: &[&str]) -> bool {
    dropped
        .iter()
        .any(|name| format!(".{path}.").contains(&format!(".{name}.")))
}

/// Sorts the paths of fields, and removes the declared ones.
fn undeclared(mut paths: Vec<String>, dropped: &[&str]) -> Vec<String> {
    paths.retain(|path| !is_declared(path, dropped));
    paths.sort_unstable();
    paths.dedup();
    paths
}

#[cfg(test)]
mod tests {
    use std::mem::ManuallyDrop;

    use super::*;

    #[test]
    #[expect(
        clippy::disallowed_types,
        reason = "only a thread has a stack of a known size"
    )]
    fn measuring_a_deep_state_does_not_overflow_the_stack() {
        #[derive(Serialize, serde::Deserialize)]
        struct Chain(Option<Box<Chain>>);

        let measure = || {
            let chain = (0..1_000_000).fold(Chain(None), |next, _| Chain(Some(next.into())));
            // Dropping it would overflow the stack too.
            InMemory::new(&*ManuallyDrop::new(chain)).check_length(4 << 20)
        };
        let thread = std::thread::Builder::new().stack_size(64 << 20);
        assert!(thread.spawn(measure).unwrap().join().unwrap().is_err());
    }
}

//! Writes and reads states and cached results: in the plain form if that is lossless, and in the
//! [tree form](tree) otherwise.
//!
//! The data decides the form, so neither may need much more memory than the other. One command
//! could otherwise exhaust the memory of every member at its next snapshot.

use std::io::{self, BufRead, BufReader, BufWriter, Read, Write};

use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::fingerprint::Fingerprint;
use super::loss::ReadBack;
use super::walk::Walk;
use super::{MAX_STATE_DEPTH, blame, invalid, not_read_back, tree};
use crate::encoding::{decode, encode_to};
use crate::medium::Medium;

/// The first byte of the tree form. No MessagePack value begins with it.
const TREE_MARKER: u8 = 0xc1;

/// Serde compiles a decoder for each pair of a type and a reader, which dominates an application's
/// build. So all callers share one reader.
pub(super) struct Input<'a>(BufReader<&'a mut dyn Read>);

impl Input<'_> {
    #[cold]
    #[inline(never)]
    fn read_beyond_buffer(&mut self, to: &mut [u8]) -> io::Result<()> {
        self.0.read_exact(to)
    }
}

impl Read for Input<'_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        self.0.read(to)
    }

    // The decoders read single bytes, for each of which `BufReader` would call `memcpy`.
    #[inline(always)]
    fn read_exact(&mut self, to: &mut [u8]) -> io::Result<()> {
        let Some(buffered) = self.0.buffer().get(..to.len()) else {
            return self.read_beyond_buffer(to);
        };
        to.copy_from_slice(buffered);
        self.0.consume(to.len());
        Ok(())
    }
}

/// The encoders write single bytes, which must not cost a virtual call each.
pub(super) type Output<'a> = BufWriter<&'a mut dyn Write>;

#[derive(Clone, Copy)]
pub(super) enum Form {
    Plain,
    Tree,
}

impl Form {
    pub(super) fn write(self, to: &mut dyn Write, value: &impl Serialize) -> io::Result<()> {
        let mut to = Output::new(to);
        match self {
            Form::Plain => encode_to(&mut to, value)?,
            Form::Tree => {
                to.write_all(&[TREE_MARKER])?;
                tree::write(&mut to, value)?;
            }
        }
        to.into_inner()
            .map(drop)
            .map_err(|error| error.into_error())
    }
}

/// Writes a value to a stream. If the form is in doubt, it is tried in memory first, so use
/// [`store`] where there is a file.
pub(crate) fn write<T: Serialize + DeserializeOwned>(
    to: &mut dyn Write,
    value: &T,
) -> io::Result<()> {
    let (digest, is_in_doubt) = inspect(value)?;
    if !is_in_doubt {
        return Form::Plain.write(to, value);
    }
    let mut bytes = Vec::new();
    if let Some(read) = store_in_best_form(&mut bytes, value, digest)? {
        let changed = blame::explain(value, io::Result::Ok(read));
        return Err(not_read_back(invalid(changed)));
    }
    to.write_all(&bytes)
}

/// Writes a state, and verifies that it reads back unchanged, except for its caches and the fields
/// that are `dropped`. This holds one more copy of the state at most.
pub(crate) fn store<T: Serialize + DeserializeOwned + 'static>(
    medium: &mut dyn Medium,
    state: T,
    dropped: &[&str],
) -> io::Result<()> {
    let (digest, is_in_doubt) = inspect(&state)?;
    let (changed, form) = if is_in_doubt {
        let changed = store_in_best_form(medium, &state, digest)?;
        drop(state);
        (changed, Form::Tree)
    } else {
        // This frees the state before its copy is decoded.
        medium.replace(Box::new(move |to| Form::Plain.write(to, &state)))?;
        let read: T = read(&mut medium.content()?).map_err(not_read_back)?;
        let changed = Some(read).filter(|read| !has_digest(read, digest));
        (changed, Form::Plain)
    };
    match changed {
        Some(read) => ReadBack::new(read).check(medium, form, dropped),
        None => Ok(()),
    }
}

/// Unlike a [`Fingerprint`] alone, this tells `left: 0` from no such field, and 0 from `false`.
#[derive(Clone, Copy, PartialEq)]
struct Digest {
    fingerprint: Fingerprint,
    outline: u64,
}

fn has_digest(value: &impl Serialize, digest: Digest) -> bool {
    let mut walk = Walk::new(MAX_STATE_DEPTH);
    walk.fold(value).ok() == Some(digest.fingerprint) && walk.outline == digest.outline
}

/// The value's digest, and whether the plain form might lose a part of it.
fn inspect(value: &impl Serialize) -> io::Result<(Digest, bool)> {
    let mut walk = Walk::new(MAX_STATE_DEPTH);
    let fingerprint = walk
        .fold(value)
        .map_err(|error| invalid(blame::explain_unwritable(value, &error)))?;
    let digest = Digest {
        fingerprint,
        outline: walk.outline,
    };
    Ok((digest, walk.needs_round_trip()))
}

/// Leaves the first form that decodes to the value's digest in the medium. If neither does, it
/// leaves the tree form, and returns what that decodes to.
fn store_in_best_form<T: Serialize + DeserializeOwned>(
    medium: &mut dyn Medium,
    value: &T,
    digest: Digest,
) -> io::Result<Option<T>> {
    let mut round_trip = |form: Form| {
        medium.replace(Box::new(|to| form.write(to, value)))?;
        io::Result::Ok(read::<T>(&mut medium.content()?))
    };
    let is_equal = |read: &T| has_digest(read, digest);
    if round_trip(Form::Plain)?.is_ok_and(|read| is_equal(&read)) {
        return Ok(None);
    }
    match round_trip(Form::Tree)? {
        Ok(read) => Ok(Some(read).filter(|read| !is_equal(read))),
        failed => Err(not_read_back(invalid(blame::explain(value, failed)))),
    }
}

/// Decodes a value in either form. It may consume bytes after the value.
pub(crate) fn read<T: DeserializeOwned>(from: &mut dyn Read) -> io::Result<T> {
    read_by(Input(BufReader::new(from)), decode)
}

/// Decodes a value in either form, and leaves the bytes after it unread, which is slower.
pub(crate) fn read_exactly<T: DeserializeOwned>(from: &mut dyn Read) -> io::Result<T> {
    read_by(without_read_ahead(from), decode)
}

/// The same for a type that stands in for another. The decoder's limit does not count enum
/// variants, which such a type sees as maps.
pub(crate) fn read_untyped<T: DeserializeOwned>(from: &mut dyn Read) -> io::Result<T> {
    read_by(without_read_ahead(from), |from| {
        let mut reader = rmp_serde::Deserializer::new(from);
        reader.set_max_depth(2 * MAX_STATE_DEPTH + 2);
        T::deserialize(&mut reader).map_err(invalid)
    })
}

/// A buffer is filled only when a byte is needed, so one of this size never holds another.
fn without_read_ahead(from: &mut dyn Read) -> Input<'_> {
    Input(BufReader::with_capacity(1, from))
}

fn read_by<'a, T: DeserializeOwned>(
    mut from: Input<'a>,
    decode_plain: impl FnOnce(Input<'a>) -> io::Result<T>,
) -> io::Result<T> {
    while let Err(error) = from.0.fill_buf() {
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(invalid(error));
        }
    }
    if !is_tree(from.0.buffer()) {
        return decode_plain(from);
    }
    from.0.consume(1);
    tree::read(from)
}

/// A reader that also passes its bytes to a writer.
pub(crate) struct Tee<'a, W>(pub(crate) &'a mut dyn Read, pub(crate) W);

impl<W: Write> Read for Tee<'_, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.write_all(&buffer[..length]).map(|()| length)
    }
}

/// Reads the bytes of one value in either form, and leaves the bytes after it unread.
pub(crate) fn read_bytes(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut copying = Tee(from, Vec::new());
    read_untyped::<IgnoredAny>(&mut copying)?;
    Ok(copying.1)
}

pub(crate) fn is_tree(bytes: &[u8]) -> bool {
    bytes.first() == Some(&TREE_MARKER)
}

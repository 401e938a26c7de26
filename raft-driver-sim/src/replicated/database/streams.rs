//! The streams that exports and imports get. Like a member's, they may move fewer bytes than were
//! asked for, and they may fail.

use std::io::{self, Read, Write};

/// The most bytes that one call moves.
const MAX_TRANSFER: usize = 61;

pub(super) struct Unreliable<S> {
    stream: S,
    /// After how many more bytes it fails.
    left: usize,
    pub(super) has_failed: bool,
}

impl<S> Unreliable<S> {
    pub(super) fn new(stream: S) -> Self {
        Unreliable::failing_after(usize::MAX, stream)
    }

    pub(super) fn failing_after(bytes: usize, stream: S) -> Self {
        Unreliable {
            stream,
            left: bytes,
            has_failed: false,
        }
    }

    fn transfer(
        &mut self,
        wanted: usize,
        call: impl FnOnce(&mut S, usize) -> io::Result<usize>,
    ) -> io::Result<usize> {
        if wanted > 0 && self.left == 0 {
            self.has_failed = true;
            return Err(io::Error::other("an injected error"));
        }
        let allowed = wanted.min(MAX_TRANSFER).min(self.left);
        call(&mut self.stream, allowed).inspect(|moved| self.left -= moved)
    }
}

impl<S: Read> Read for Unreliable<S> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        self.transfer(to.len(), |stream, allowed| stream.read(&mut to[..allowed]))
    }
}

impl<S: Write> Write for Unreliable<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.transfer(bytes.len(), |stream, allowed| {
            stream.write(&bytes[..allowed])
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

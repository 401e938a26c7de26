//! The input and output buffers of a connection.

use std::collections::VecDeque;
use std::time::Duration;

use crate::bytes::Bytes;
use crate::reply::{Reply, write_bytes};

/// When this many bytes are unsent, further commands wait until the client has read some.
const MAX_UNSENT_BYTES: usize = 64 * 1024;

/// The same limit for pub/sub messages. It is lower, because one message may go to all clients at
/// once.
const MAX_UNSENT_MESSAGE_BYTES: usize = 8 * 1024;

/// The capacity to which the output buffer of an idle client shrinks.
const IDLE_CAPACITY: usize = 1024;

/// Input is stored in chunks of this size, so that a long pipeline is never moved in memory and is
/// parsed incrementally.
const CHUNK_BYTES: usize = 64 * 1024;

/// A client that reads no output for this long may be trying to send its whole pipeline first.
const READ_AHEAD_DELAY: Duration = Duration::from_millis(50);

/// After this long, a client that reads no output and whose input cannot be buffered is considered
/// deadlocked.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// What a driver should do about a client that sends input but reads no output. See
/// [`Connection::stall`](super::Connection::stall).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stall {
    /// Call `stall` again in a few milliseconds.
    Wait,
    /// [Receive](super::Connection::receive) more input, although that exceeds the `pipeline`
    /// limit.
    Receive,
    /// Close the socket, because client and server would wait for each other forever.
    Close,
}

#[derive(Debug, Default)]
pub(super) struct Input {
    chunks: VecDeque<Vec<u8>>,
    pub(super) len: usize,
}

impl Input {
    pub(super) fn push(&mut self, mut bytes: &[u8]) {
        self.len += bytes.len();
        if let Some(last) = self.chunks.back_mut() {
            let (fitting, rest) = bytes.split_at(bytes.len().min(CHUNK_BYTES - last.len()));
            last.reserve_exact(CHUNK_BYTES - last.len());
            last.extend(fitting);
            bytes = rest;
        }
        self.chunks
            .extend(bytes.chunks(CHUNK_BYTES).map(<[u8]>::to_vec));
    }

    pub(super) fn take_chunk(&mut self) -> Vec<u8> {
        self.chunks.pop_front().unwrap_or_default()
    }

    /// Returns a chunk to the queue, without its first `used` bytes.
    pub(super) fn give_back(&mut self, mut chunk: Vec<u8>, used: usize) {
        self.len -= used;
        if used < chunk.len() {
            chunk.drain(..used);
            self.chunks.push_front(chunk);
        } else if self.chunks.is_empty() {
            self.chunks.shrink_to(4);
        }
    }

    pub(super) fn memory(&self) -> usize {
        let last = self.chunks.back().map_or(0, Vec::capacity);
        self.chunks.len().saturating_sub(1) * CHUNK_BYTES + last
    }
}

#[derive(Debug, Default)]
pub(super) struct Output {
    bytes: Vec<u8>,
    /// How many of `bytes` have been sent.
    sent: usize,
    /// The remainder of a large message, shared with its other subscribers. `copied` bytes of the
    /// first piece are already in `bytes`.
    pieces: VecDeque<Bytes>,
    copied: usize,
    stalled_since: Option<Duration>,
}

impl Output {
    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() - self.sent >= MAX_UNSENT_BYTES || !self.pieces.is_empty()
    }

    pub(super) fn accepts_messages(&self) -> bool {
        self.bytes.len() - self.sent < MAX_UNSENT_MESSAGE_BYTES && self.pieces.is_empty()
    }

    pub(super) fn memory(&self) -> usize {
        self.bytes.capacity() + self.pieces.iter().map(Bytes::share).sum::<usize>()
    }

    pub(super) fn write(&mut self, reply: &Reply, version: u8) {
        if self.pieces.is_empty() {
            self.reserve(reply.size());
            return reply.write(version, &mut self.bytes);
        }
        let mut piece = Vec::new();
        reply.write(version, &mut piece);
        self.pieces.push_back(piece.into());
    }

    /// Writes a value and returns true, unless the output is full or the value is long enough that
    /// a limit may apply.
    pub(super) fn write_short(&mut self, value: &[u8]) -> bool {
        let fits = !self.is_full() && value.len() < MAX_UNSENT_BYTES;
        if fits {
            self.reserve(value.len() + 16);
            write_bytes(&mut self.bytes, b'$', "", value);
        }
        fits
    }

    fn reserve(&mut self, mut additional: usize) {
        if self.bytes.len() + additional > self.bytes.capacity().max(IDLE_CAPACITY) {
            // Grow in one step. Repeated doubling would copy the replies to a pipeline several
            // times.
            additional = additional.max(MAX_UNSENT_MESSAGE_BYTES.saturating_sub(self.bytes.len()));
        }
        self.bytes.reserve(additional);
    }

    /// Writes a pub/sub message.
    pub(super) fn push(&mut self, parts: &[&Bytes], version: u8) {
        if parts.iter().map(|part| part.len()).sum::<usize>() < MAX_UNSENT_MESSAGE_BYTES {
            let parts = parts.iter().map(|&part| Reply::Bytes(part.clone()));
            return self.write(&Reply::Push(parts.collect()), version);
        }
        let kind = if version >= 3 { '>' } else { '*' };
        self.pieces
            .push_back(format!("{kind}{}", parts.len()).as_str().into());
        for &part in parts {
            let length = format!("\r\n${}\r\n", part.len());
            self.pieces.extend([length.as_str().into(), part.clone()]);
        }
        self.pieces.push_back("\r\n".into());
        self.refill();
    }

    fn refill(&mut self) {
        while let free @ 1.. = MAX_UNSENT_MESSAGE_BYTES.saturating_sub(self.bytes.len() - self.sent)
            && let Some(piece) = self.pieces.front()
        {
            let end = piece.len().min(self.copied + free);
            self.bytes.extend(&piece[self.copied..end]);
            self.copied = end;
            if end == piece.len() {
                self.pieces.pop_front();
                self.copied = 0;
            }
        }
    }

    pub(super) fn unsent(&self) -> &[u8] {
        &self.bytes[self.sent..]
    }

    pub(super) fn sent(&mut self, count: usize) {
        self.stalled_since.take_if(|_| count > 0);
        self.sent = self.bytes.len().min(self.sent + count);
        if self.sent >= self.bytes.len() / 2 {
            self.bytes.drain(..self.sent);
            self.sent = 0;
            self.refill();
            self.bytes.shrink_to(IDLE_CAPACITY);
        }
    }

    /// Decides what to do while the socket accepts no output. `free_memory` is how much further
    /// input may be buffered.
    pub(super) fn stall(&mut self, time: Duration, free_memory: usize) -> Stall {
        let waited = time.saturating_sub(*self.stalled_since.get_or_insert(time));
        let has_memory = free_memory >= CHUNK_BYTES;
        if has_memory && waited >= READ_AHEAD_DELAY {
            Stall::Receive
        } else if !has_memory && waited >= DEADLOCK_TIMEOUT {
            Stall::Close
        } else {
            Stall::Wait
        }
    }
}

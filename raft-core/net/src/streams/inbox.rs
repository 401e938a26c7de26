//! Parses the streams of an incoming connection into frames and bulk transfers.

use std::mem::{replace, take};

use bytes::{Bytes, BytesMut};
use quinn_proto::{Connection, ReadError, StreamId};

use super::outbox::{BULK, FRAMES};

/// The maximum frame length: 8 MiB of entries plus their metadata.
pub(crate) const MAX_FRAME: usize = (8 << 20) + (64 << 10);
/// A bulk transfer is delivered in chunks of at most this length.
const MAX_BULK_CHUNK: usize = 64 << 10;

/// What arrived from a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Arrived {
    Frame(Bytes),
    /// More bytes of an unfinished frame.
    Progress,
    BulkBegan {
        header: Bytes,
    },
    Bulk(Bytes),
    BulkEnded {
        complete: bool,
    },
}

/// The peer violated the stream format.
#[derive(Debug)]
pub(crate) struct Malformed;

#[derive(Debug, Default)]
pub(super) struct Inbox {
    readers: Vec<Reader>,
}

impl Inbox {
    pub(super) fn open(&mut self, stream: StreamId) {
        self.readers.push(Reader {
            stream,
            part: Part::Kind,
            bytes: BytesMut::new(),
            spare: BytesMut::new(),
            end: None,
        });
    }

    /// Returns the next arrival on any of the streams.
    pub(super) fn next(
        &mut self,
        connection: &mut Connection,
    ) -> Result<Option<Arrived>, Malformed> {
        for index in 0..self.readers.len() {
            let Some(reader) = self.readers.get_mut(index) else {
                break;
            };
            match reader.next(connection)? {
                Step::Arrived(arrived) => return Ok(Some(arrived)),
                Step::Waits => {}
                Step::Ended { complete } => {
                    let reader = self.readers.remove(index);
                    if reader.part == Part::Bulk {
                        return Ok(Some(Arrived::BulkEnded { complete }));
                    }
                    return self.next(connection);
                }
            }
        }
        Ok(None)
    }

    /// Whether a bulk transfer is in progress.
    pub(super) fn has_bulk(&self) -> bool {
        self.readers.iter().any(|reader| reader.part == Part::Bulk)
    }
}

#[derive(Debug)]
struct Reader {
    stream: StreamId,
    part: Part,
    /// The bytes of the current part that have arrived so far.
    bytes: BytesMut,
    /// Holds the buffer for length prefixes while a frame is being read, so that it can be reused.
    spare: BytesMut,
    /// Set once the stream has ended: true if the peer finished it, false if it was reset.
    end: Option<bool>,
}

/// What comes next in a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Kind,
    Length { bulk: bool },
    Frame { bulk: bool, length: usize },
    Bulk,
}

enum Step {
    Arrived(Arrived),
    Waits,
    Ended { complete: bool },
}

impl Reader {
    fn next(&mut self, connection: &mut Connection) -> Result<Step, Malformed> {
        loop {
            let wanted = match self.part {
                Part::Kind => 1,
                Part::Length { .. } => 4,
                Part::Frame { length, .. } => length,
                Part::Bulk => MAX_BULK_CHUNK,
            };
            let before = self.bytes.len();
            if self.end.is_none() {
                self.end = self.read(connection, wanted);
            }
            let is_whole =
                self.bytes.len() == wanted || self.part == Part::Bulk && !self.bytes.is_empty();
            if !is_whole {
                let is_frame = matches!(self.part, Part::Frame { bulk: false, .. });
                return Ok(match self.end {
                    Some(complete) => Step::Ended { complete },
                    None if is_frame && self.bytes.len() > before => {
                        Step::Arrived(Arrived::Progress)
                    }
                    None => Step::Waits,
                });
            }
            let mut bytes = replace(&mut self.bytes, take(&mut self.spare));
            match self.part {
                Part::Kind => {
                    self.part = Part::Length {
                        bulk: match bytes.first() {
                            Some(&FRAMES) => false,
                            Some(&BULK) => true,
                            _ => return Err(Malformed),
                        },
                    }
                }
                Part::Length { bulk } => {
                    let length = bytes.as_ref().try_into().map_err(|_| Malformed)?;
                    let length = u32::from_le_bytes(length) as usize;
                    if length > MAX_FRAME {
                        return Err(Malformed);
                    }
                    bytes.clear();
                    self.part = Part::Frame { bulk, length };
                    self.spare = bytes;
                }
                Part::Frame { bulk: false, .. } => {
                    self.part = Part::Length { bulk: false };
                    return Ok(Step::Arrived(Arrived::Frame(bytes.freeze())));
                }
                Part::Frame { bulk: true, .. } => {
                    self.part = Part::Bulk;
                    return Ok(Step::Arrived(Arrived::BulkBegan {
                        header: bytes.freeze(),
                    }));
                }
                // The member bounds its backlog by the lengths of the chunks. Copy a short chunk,
                // so that it does not keep a full-size buffer alive.
                Part::Bulk if bytes.len() < MAX_BULK_CHUNK / 2 => {
                    let piece = Bytes::copy_from_slice(&bytes);
                    bytes.clear();
                    self.bytes = bytes;
                    return Ok(Step::Arrived(Arrived::Bulk(piece)));
                }
                Part::Bulk => return Ok(Step::Arrived(Arrived::Bulk(bytes.freeze()))),
            }
        }
    }

    /// Reads until the buffer has `wanted` bytes or no more are available. Returns the new value of
    /// `end`.
    fn read(&mut self, connection: &mut Connection, wanted: usize) -> Option<bool> {
        let mut stream = connection.recv_stream(self.stream);
        // The stream no longer exists once it has ended and has been read.
        let Ok(mut chunks) = stream.read(true) else {
            return Some(false);
        };
        self.bytes.reserve(wanted.saturating_sub(self.bytes.len()));
        while self.bytes.len() < wanted {
            match chunks.next(wanted - self.bytes.len()) {
                // Copy the chunk, because a reference would keep its whole packet in memory.
                Ok(Some(chunk)) => self.bytes.extend_from_slice(&chunk.bytes),
                Ok(None) => return Some(true),
                Err(ReadError::Blocked) => return None,
                Err(ReadError::Reset(_)) => return Some(false),
            }
        }
        None
    }
}

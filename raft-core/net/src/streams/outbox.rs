//! What one node sends to another: frames in order, and beside them at most one bulk transfer.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use quinn_proto::{Connection, Dir, StreamId, VarInt};

/// The first byte of a stream.
pub(super) const FRAMES: u8 = 1;
pub(super) const BULK: u8 = 2;

/// How many bytes wait outside of the connection, which holds a window of its own. With fewer, the connection would
/// run dry between two turns of the loop.
const QUEUE: usize = 1 << 20;
/// Shorter parts of a frame are copied together: each part of its own costs more than a copy.
const SHORT: usize = 1 << 10;

#[derive(Debug)]
pub(crate) struct Outbox {
    frames: Pipe,
    bulk: Option<Pipe>,
}

impl Outbox {
    pub(super) fn new() -> Outbox {
        Outbox {
            frames: Pipe::new(FRAMES, 1),
            bulk: None,
        }
    }

    pub(crate) fn room(&self) -> usize {
        self.frames.room()
    }

    pub(crate) fn write(&mut self, frame: &[Bytes]) {
        self.frames.write_frame(frame);
    }

    /// An unfinished transfer ends here. The receiver learns that it is not complete.
    pub(crate) fn begin_bulk(&mut self, connection: &mut Connection, header: Bytes) {
        if let Some(before) = self.bulk.take()
            && let Some(stream) = before.stream
        {
            // It may have been sent to its end.
            let _ = connection.send_stream(stream).reset(VarInt::from_u32(0));
        }
        let mut bulk = Pipe::new(BULK, 0);
        bulk.write_frame(&[header]);
        self.bulk = Some(bulk);
    }

    /// The room of the current transfer, or else of a new one.
    pub(crate) fn bulk_room(&self) -> usize {
        let bulk = self.bulk.as_ref().filter(|bulk| !bulk.has_ended);
        bulk.map_or(QUEUE, Pipe::room)
    }

    pub(crate) fn write_bulk(&mut self, bytes: Bytes) {
        if let Some(bulk) = &mut self.bulk {
            bulk.push(bytes);
        }
    }

    pub(crate) fn end_bulk(&mut self) {
        if let Some(bulk) = &mut self.bulk {
            bulk.has_ended = true;
        }
    }

    /// Hands the connection what it takes now.
    pub(super) fn fill(&mut self, connection: &mut Connection) {
        self.frames.fill(connection);
        if let Some(bulk) = &mut self.bulk {
            bulk.fill(connection);
            if bulk.has_ended && bulk.queue.is_empty() {
                self.bulk = None;
            }
        }
    }
}

/// A stream, and what waits for it.
#[derive(Debug)]
struct Pipe {
    priority: i32,
    stream: Option<StreamId>,
    queue: VecDeque<Bytes>,
    queued: usize,
    has_ended: bool,
}

impl Pipe {
    fn new(kind: u8, priority: i32) -> Pipe {
        let mut pipe = Pipe {
            priority,
            stream: None,
            queue: VecDeque::new(),
            queued: 0,
            has_ended: false,
        };
        pipe.push(Bytes::copy_from_slice(&[kind]));
        pipe
    }

    fn room(&self) -> usize {
        QUEUE.saturating_sub(self.queued)
    }

    fn push(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.queued += bytes.len();
            self.queue.push_back(bytes);
        }
    }

    /// A frame is its length (4 bytes) and its parts.
    fn write_frame(&mut self, parts: &[Bytes]) {
        let length: usize = parts.iter().map(Bytes::len).sum();
        let mut short = BytesMut::with_capacity(4 + length.min(SHORT));
        short.put_u32_le(u32::try_from(length).unwrap_or(u32::MAX));
        for part in parts {
            if part.len() <= SHORT {
                short.extend_from_slice(part);
            } else {
                self.push(short.split().freeze());
                self.push(part.clone());
            }
        }
        self.push(short.freeze());
    }

    fn fill(&mut self, connection: &mut Connection) {
        if self.queue.is_empty() && !self.has_ended {
            return;
        }
        if self.stream.is_none() {
            // The peer allows few streams. The one before may not have ended there.
            self.stream = connection.streams().open(Dir::Uni);
            let Some(stream) = self.stream else { return };
            let _ = connection.send_stream(stream).set_priority(self.priority);
        }
        let Some(stream) = self.stream else { return };
        let mut stream = connection.send_stream(stream);
        while !self.queue.is_empty() {
            match stream.write_chunks(self.queue.make_contiguous()) {
                Ok(written) => {
                    self.queued -= written.bytes;
                    self.queue.drain(..written.chunks);
                }
                // The window is full, or the connection ends.
                Err(_) => return,
            }
        }
        if self.has_ended {
            let _ = stream.finish();
        }
    }
}

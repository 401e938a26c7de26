//! Buffers the data for an outgoing connection: an ordered stream of frames, and at most one bulk
//! transfer alongside it.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use quinn_proto::{Connection, Dir, StreamId, VarInt};

/// The first byte of a stream, which identifies its kind.
pub(super) const FRAMES: u8 = 1;
pub(super) const BULK: u8 = 2;

/// How many bytes are queued per stream, in addition to the connection's own send window. With
/// less, the connection would run out of data between two iterations of the event loop.
const QUEUE_CAPACITY: usize = 1 << 20;
/// The connection holds twice its congestion window, but at least this many bytes. More would only
/// wait in front of later frames.
const MIN_SEND_WINDOW: u64 = 1 << 20;
/// Parts of a frame up to this length are copied into one buffer, because a separate chunk costs
/// more than the copy.
const MAX_COPIED_PART: usize = 1 << 10;

#[derive(Debug)]
pub(crate) struct Outbox {
    frames: StreamQueue,
    bulk: Option<StreamQueue>,
}

impl Outbox {
    pub(super) fn new() -> Outbox {
        Outbox {
            frames: StreamQueue::new(FRAMES, 1),
            bulk: None,
        }
    }

    pub(crate) fn credit(&self) -> usize {
        self.frames.credit()
    }

    pub(crate) fn write(&mut self, frame: &[Bytes]) {
        self.frames.write_frame(frame);
    }

    /// Starts a bulk transfer. An unfinished one is aborted, and the receiver sees it as
    /// incomplete.
    pub(crate) fn begin_bulk(&mut self, connection: &mut Connection, header: Bytes) {
        if let Some(before) = self.bulk.take()
            && let Some(stream) = before.stream
        {
            // This fails harmlessly if the stream is already closed.
            let _ = connection.send_stream(stream).reset(VarInt::from_u32(0));
        }
        let mut bulk = StreamQueue::new(BULK, 0);
        bulk.write_frame(&[header]);
        self.bulk = Some(bulk);
    }

    /// The send credit of the current transfer, or that of a new one if none is in progress.
    pub(crate) fn bulk_credit(&self) -> usize {
        let bulk = self.bulk.as_ref().filter(|bulk| !bulk.has_ended);
        bulk.map_or(QUEUE_CAPACITY, StreamQueue::credit)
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

    /// Moves as much queued data into the connection as it accepts.
    pub(super) fn fill(&mut self, connection: &mut Connection) {
        connection.set_send_window(MIN_SEND_WINDOW.max(2 * connection.congestion_state().window()));
        self.frames.fill(connection);
        if let Some(bulk) = &mut self.bulk {
            bulk.fill(connection);
            if bulk.has_ended && bulk.queue.is_empty() {
                self.bulk = None;
            }
        }
    }
}

/// A stream and its send queue.
#[derive(Debug)]
struct StreamQueue {
    priority: i32,
    stream: Option<StreamId>,
    queue: VecDeque<Bytes>,
    queued: usize,
    has_ended: bool,
}

impl StreamQueue {
    fn new(kind: u8, priority: i32) -> StreamQueue {
        let mut stream_queue = StreamQueue {
            priority,
            stream: None,
            queue: VecDeque::new(),
            queued: 0,
            has_ended: false,
        };
        stream_queue.push(Bytes::copy_from_slice(&[kind]));
        stream_queue
    }

    fn credit(&self) -> usize {
        QUEUE_CAPACITY.saturating_sub(self.queued)
    }

    fn push(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.queued += bytes.len();
            self.queue.push_back(bytes);
        }
    }

    /// Queues a frame: its length in 4 bytes, followed by its parts.
    fn write_frame(&mut self, parts: &[Bytes]) {
        let length: usize = parts.iter().map(Bytes::len).sum();
        let mut short = BytesMut::with_capacity(4 + length.min(MAX_COPIED_PART));
        short.put_u32_le(u32::try_from(length).unwrap_or(u32::MAX));
        for part in parts {
            if part.len() <= MAX_COPIED_PART {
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
            // This fails while the previous stream is still open at the peer, which allows only
            // two. The next call tries again.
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
                // The flow control window is full, or the connection is closing.
                Err(_) => return,
            }
        }
        if self.has_ended {
            let _ = stream.finish();
        }
    }
}

//! Puts datagrams into a byte stream, and takes them out again. A *record* is a 2-byte
//! little-endian length and that many bytes.

use std::mem::swap;
use std::time::Duration;

/// The length of the longest record, which holds the largest QUIC packet.
pub(super) const MAX_RECORD: usize = 9_000;
const HEADER: usize = 2;

/// A record is longer than its reader allows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooLong;

#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The start of a record whose end has not arrived.
    partial: Vec<u8>,
}

/// The length of the record that these bytes begin, including its header.
fn length(bytes: &[u8], max: usize) -> Result<usize, TooLong> {
    let length = bytes
        .first_chunk()
        .map_or(0, |prefix| u16::from_le_bytes(*prefix));
    match usize::from(length) {
        length if length <= max => Ok(HEADER + length),
        _ => Err(TooLong),
    }
}

impl Reader {
    /// Takes the next record off `bytes`. If it is incomplete, this keeps its start and returns
    /// `None`. A record that arrived in parts is returned in `spare`; others are not copied.
    pub(super) fn next<'a, 'b: 'a>(
        &mut self,
        bytes: &mut &'b [u8],
        max: usize,
        spare: &'a mut Vec<u8>,
    ) -> Result<Option<&'a [u8]>, TooLong> {
        if self.partial.is_empty()
            && let Some(record) = bytes.split_off(..length(bytes, max)?)
        {
            return Ok(record.get(HEADER..));
        }
        while let missing @ 1.. = length(&self.partial, max)? - self.partial.len() {
            let Some(part @ [_, ..]) = bytes.split_off(..missing.min(bytes.len())) else {
                return Ok(None);
            };
            self.partial.extend_from_slice(part);
        }
        spare.clear();
        swap(&mut self.partial, spare);
        Ok(spare.get(HEADER..))
    }
}

/// The records that a socket has not accepted yet. Like a router, the queue drops what does not
/// fit, and Raft or QUIC sends it again.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Records that can no longer be dropped, because the socket may have a part of one.
    begun: Vec<u8>,
    written: usize,
    waiting: Vec<u8>,
    /// When the first record in `waiting` was queued.
    since: Duration,
}

impl Queue {
    /// Appends a record. Returns false if the waiting ones would exceed `limit` bytes.
    pub(super) fn push(&mut self, now: Duration, record: &[u8], limit: usize) -> bool {
        if record.len() > MAX_RECORD || self.waiting.len() + HEADER + record.len() > limit {
            return false;
        }
        if self.waiting.is_empty() {
            self.since = now;
        }
        self.waiting.extend((record.len() as u16).to_le_bytes());
        self.waiting.extend_from_slice(record);
        true
    }

    /// Drops all waiting records if the first has waited this long, and returns whether it did.
    pub(super) fn drop_stale(&mut self, now: Duration, age: Duration) -> bool {
        let is_stale = !self.waiting.is_empty() && now >= self.since + age;
        if is_stale {
            self.waiting.clear();
        }
        is_stale
    }

    /// Offers bytes to `write`, which returns how many it took, until it takes no more.
    pub(super) fn write(&mut self, mut write: impl FnMut(&[u8]) -> usize) {
        loop {
            if self.written >= self.begun.len() {
                self.begun.clear();
                self.written = 0;
                swap(&mut self.begun, &mut self.waiting);
            }
            let Some(rest @ [_, ..]) = self.begun.get(self.written..) else {
                return;
            };
            self.written += write(rest);
            if self.written < self.begun.len() {
                return;
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.begun.len().saturating_sub(self.written) + self.waiting.len()
    }

    /// Releases the memory that a burst has left.
    pub(super) fn shrink(&mut self) {
        self.begun.shrink_to(MAX_RECORD);
        self.waiting.shrink_to(MAX_RECORD);
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    const NOW: Duration = Duration::ZERO;
    const AGE: Duration = Duration::from_secs(1);

    fn read_all(reader: &mut Reader, mut bytes: &[u8], to: &mut Vec<Vec<u8>>) {
        let mut spare = Vec::new();
        while let Some(record) = reader.next(&mut bytes, MAX_RECORD, &mut spare).unwrap() {
            to.push(record.to_vec());
        }
        assert_eq!(bytes, []);
    }

    testkit::seeded::properties! {
        fn records_survive_any_division_of_the_stream(records: Vec<(Vec<u8>, u8)>) -> bool {
            let mut queue = Queue::default();
            let mut reader = Reader::default();
            let mut received = Vec::new();
            let mut write = |queue: &mut Queue, most: usize| {
                queue.write(|bytes| {
                    let part = &bytes[..most.min(bytes.len())];
                    read_all(&mut reader, part, &mut received);
                    part.len()
                })
            };
            for (record, most) in &records {
                assert!(queue.push(NOW, record, usize::MAX));
                write(&mut queue, usize::from(most % 32));
            }
            write(&mut queue, usize::MAX);
            received.iter().eq(records.iter().map(|record| &record.0))
        }
    }

    #[test]
    fn a_stalled_queue_keeps_its_limit_and_drops_only_whole_records() {
        let mut queue = Queue::default();
        let mut stream = Vec::new();
        let mut received = Vec::new();
        assert!(queue.push(NOW, b"begun", 20));
        queue.write(|bytes| {
            stream.extend(&bytes[..3]);
            3
        });
        let accepted = (0..9).filter(|_| queue.push(NOW, b"old", 20)).count();
        assert_eq!(accepted, 4);
        assert!(!queue.drop_stale(AGE / 2, AGE) && queue.drop_stale(AGE, AGE));
        assert!(queue.push(AGE, b"new", 20));
        queue.write(|bytes| {
            stream.extend(bytes);
            bytes.len()
        });
        read_all(&mut Reader::default(), &stream, &mut received);
        assert_eq!(received, [&b"begun"[..], b"new"]);
    }

    #[test]
    fn an_overlong_record_is_refused_by_its_header() {
        let mut reader = Reader::default();
        let mut spare = Vec::new();
        assert_eq!(reader.next(&mut &[11][..], 10, &mut spare), Ok(None));
        assert_eq!(reader.next(&mut &[0][..], 10, &mut spare), Err(TooLong));
    }
}

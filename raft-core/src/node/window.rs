//! Assembles a state from its chunks, and decides which ones to request next.
//!
//! Each request brings one chunk, and several are outstanding, so that a long round trip does not
//! limit the rate. Their number starts at one and grows with each chunk, so a slow link is not
//! flooded. Chunks should arrive in order, so one that is overtaken counts as lost.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::PacketRefusal;
use super::data::Data;

/// The most chunks that are outstanding, however small they are.
const MAX_CHUNKS: usize = 2_048;

/// A lost chunk undoes the growth of this many. So the window stays near what a queue can hold, and
/// rare losses cost little speed.
const LOSS_PENALTY: usize = 16;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Window {
    /// The start of the state, up to the first chunk that is missing.
    bytes: Vec<u8>,
    /// The chunks after that one, by offset.
    early: BTreeMap<u64, Data>,
    /// The length of every chunk but the last.
    chunk_bytes: usize,
    /// The state is at most this long.
    end: u64,
    /// The offsets of the outstanding chunks, in the order of their requests.
    requested: VecDeque<u64>,
    lost: BTreeSet<u64>,
    /// The first offset that has never been requested.
    next: u64,
    /// How many chunks may be outstanding now, and at most.
    size: usize,
    max_size: usize,
}

impl Window {
    pub(super) fn new(first: &[u8], is_last: bool, in_flight_bytes: usize) -> Self {
        Window {
            bytes: first.to_vec(),
            early: BTreeMap::new(),
            chunk_bytes: first.len(),
            end: if is_last {
                first.len() as u64
            } else {
                u64::MAX
            },
            requested: VecDeque::new(),
            lost: BTreeSet::new(),
            next: first.len() as u64,
            size: 1,
            max_size: (in_flight_bytes / first.len().max(1)).clamp(1, MAX_CHUNKS),
        }
    }

    /// Takes a chunk after the first. An empty one shows that its offset is beyond the end.
    pub(super) fn add(
        &mut self,
        offset: u64,
        bytes: Data,
        is_last: bool,
    ) -> Result<(), PacketRefusal> {
        let ends = is_last || bytes.is_empty();
        if bytes.len() > self.chunk_bytes || (bytes.len() < self.chunk_bytes && !ends) {
            return Err(PacketRefusal::Impossible);
        }
        if let Some(overtaken) = self
            .requested
            .iter()
            .position(|requested| *requested == offset)
        {
            self.lost.extend(self.requested.drain(..overtaken));
            self.requested.pop_front();
            let size = (self.size + 1).saturating_sub(overtaken * LOSS_PENALTY);
            self.size = size.clamp(1, self.max_size);
        } else if !self.lost.remove(&offset) {
            return Err(PacketRefusal::Stale);
        }
        if ends {
            self.end = self.end.min(offset + bytes.len() as u64);
        }
        self.early.insert(offset, bytes);
        while let Some(chunk) = self.early.remove(&(self.bytes.len() as u64)) {
            self.bytes.extend_from_slice(&chunk);
        }
        Ok(())
    }

    /// The offset of a chunk to request now.
    pub(super) fn next_request(&mut self) -> Option<u64> {
        if self.requested.len() >= self.size {
            return None;
        }
        let offset = match self.lost.pop_first().filter(|lost| *lost < self.end) {
            Some(lost) => lost,
            None => {
                // This also limits the early chunks.
                let horizon = self.bytes.len() as u64 + (self.max_size * self.chunk_bytes) as u64;
                let offset = Some(self.next).filter(|next| *next < horizon.min(self.end))?;
                self.next += self.chunk_bytes as u64;
                offset
            }
        };
        self.requested.push_back(offset);
        Some(offset)
    }

    /// The request to repeat after a silence. Its chunk shows which of the earlier ones are lost.
    pub(super) fn latest_request(&self) -> Option<u64> {
        self.requested.back().copied()
    }

    /// Takes the state once it is complete.
    pub(super) fn take_state(&mut self) -> Option<Data> {
        let is_complete = self.bytes.len() as u64 >= self.end;
        is_complete.then(|| Data::new(core::mem::take(&mut self.bytes)))
    }
}

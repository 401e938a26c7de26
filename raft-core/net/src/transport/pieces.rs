//! Hellos in pieces. A socket with streams forbids the network to split its datagrams, so a long hello would never arrive.

use bytes::Bytes;
use raft_replica::member::Packet;

/// With its frame and the headers of UDP and IPv4, a piece fits into the 576 bytes that every host takes.
const LENGTH: usize = 420;
const MAX_COUNT: usize = Packet::MAX_HELLO.div_ceil(LENGTH);

/// A part of a [`Packet::Hello`], or all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The CRC-32 of the whole hello.
    sum: [u8; 4],
    index: u8,
    count: u8,
    bytes: Bytes,
}

impl Piece {
    /// The pieces of a hello of at most [`Packet::MAX_HELLO`] bytes.
    pub fn split(hello: &Bytes) -> impl Iterator<Item = Piece> {
        let sum = crc32fast::hash(hello).to_le_bytes();
        let count = hello.len().div_ceil(LENGTH).clamp(1, MAX_COUNT);
        (0..count).map(move |index| Piece {
            sum,
            index: index as u8,
            count: count as u8,
            bytes: hello.slice(index * LENGTH..hello.len().min((index + 1) * LENGTH)),
        })
    }

    pub(super) fn write(&self, to: &mut Vec<u8>) {
        to.extend(self.sum);
        to.extend([self.index, self.count]);
        to.extend_from_slice(&self.bytes);
    }

    pub(super) fn read(bytes: &[u8]) -> Option<Piece> {
        let (&[sum @ .., index, count], bytes) = bytes.split_first_chunk::<6>()?;
        let end = usize::from(index) * LENGTH + bytes.len();
        let fits = bytes.len() <= LENGTH && end <= Packet::MAX_HELLO;
        (fits && index < count && usize::from(count) <= MAX_COUNT).then(|| Piece {
            sum,
            index,
            count,
            bytes: Bytes::copy_from_slice(bytes),
        })
    }
}

/// The pieces of a peer's latest hello. A repetition of that hello fills the gaps.
#[derive(Debug, Default)]
pub(crate) struct Pieces(Vec<Piece>);

impl Pieces {
    /// Returns the hello that this piece completes.
    pub(crate) fn add(&mut self, piece: Piece) -> Option<Bytes> {
        let Piece {
            sum, index, count, ..
        } = piece;
        self.0
            .retain(|it| (it.sum, it.count) == (sum, count) && it.index != index);
        self.0.push(piece);
        if self.0.len() < usize::from(count) {
            return None;
        }
        self.0.sort_unstable_by_key(|it| it.index);
        let hello: Bytes = self.0.drain(..).flat_map(|it| it.bytes).collect();
        (crc32fast::hash(&hello).to_le_bytes() == sum).then_some(hello)
    }
}

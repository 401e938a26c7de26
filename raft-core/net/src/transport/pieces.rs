//! Fragments and reassembles handshakes. A socket that carries QUIC disables IP fragmentation, so a
//! long handshake would never arrive in one datagram.

use bytes::Bytes;
use raft_replica::member::Packet;

/// With its frame and the UDP and IPv4 headers, a fragment fits into the 576 bytes that every IPv4
/// host must accept.
const FRAGMENT_LEN: usize = 420;
const MAX_FRAGMENTS: usize = Packet::MAX_HELLO.div_ceil(FRAGMENT_LEN);

/// A fragment of a handshake ([`Packet::Hello`]). A short handshake has only one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "fragment")]
pub struct Piece {
    /// The CRC-32 of the whole handshake.
    sum: [u8; 4],
    index: u8,
    count: u8,
    bytes: Bytes,
}

impl Piece {
    /// Splits a handshake of at most [`Packet::MAX_HELLO`] bytes into fragments.
    pub fn split(handshake: &Bytes) -> impl Iterator<Item = Piece> {
        let sum = crc32fast::hash(handshake).to_le_bytes();
        let count = handshake
            .len()
            .div_ceil(FRAGMENT_LEN)
            .clamp(1, MAX_FRAGMENTS);
        (0..count).map(move |index| Piece {
            sum,
            index: index as u8,
            count: count as u8,
            bytes: handshake
                .slice(index * FRAGMENT_LEN..handshake.len().min((index + 1) * FRAGMENT_LEN)),
        })
    }

    pub(super) fn write(&self, to: &mut Vec<u8>) {
        to.extend(self.sum);
        to.extend([self.index, self.count]);
        to.extend_from_slice(&self.bytes);
    }

    pub(super) fn read(bytes: &[u8]) -> Option<Piece> {
        let (&[sum @ .., index, count], bytes) = bytes.split_first_chunk::<6>()?;
        let end = usize::from(index) * FRAGMENT_LEN + bytes.len();
        let fits = bytes.len() <= FRAGMENT_LEN && end <= Packet::MAX_HELLO;
        (fits && index < count && usize::from(count) <= MAX_FRAGMENTS).then(|| Piece {
            sum,
            index,
            count,
            bytes: Bytes::copy_from_slice(bytes),
        })
    }
}

/// The fragments received so far of a peer's latest handshake. A retransmission of the same
/// handshake fills in lost fragments.
///
/// The checksum does not tell handshakes apart: they end with their own CRC-32, and the CRC-32 of
/// such data is a constant. So fragments that do not fit together are kept until newer ones replace
/// them. Otherwise, after one loss, each handshake would be spoiled by the end of the previous one.
#[derive(Debug, Default)]
pub(crate) struct Reassembly(Vec<Piece>);

impl Reassembly {
    /// Adds a fragment, and returns the handshake if it is complete.
    pub(crate) fn add(&mut self, piece: Piece) -> Option<Bytes> {
        let Piece {
            sum, index, count, ..
        } = piece;
        self.0
            .retain(|piece| (piece.sum, piece.count) == (sum, count) && piece.index != index);
        self.0.push(piece);
        if self.0.len() < usize::from(count) {
            return None;
        }
        self.0.sort_unstable_by_key(|piece| piece.index);
        let handshake: Bytes = self
            .0
            .iter()
            .flat_map(|piece| piece.bytes.clone())
            .collect();
        if crc32fast::hash(&handshake).to_le_bytes() != sum {
            return None;
        }
        self.0.clear();
        Some(handshake)
    }
}

//! A frame is the unit of writing. Its checksums distinguish a torn write, which is safe to
//! truncate, from corruption, which is not.
//!
//! Each header includes the checksum of the previous header, so that a missing frame or segment is
//! detected.

use std::fmt;

use crc32fast::Hasher;
use raft_core::{LogPosition, Membership, NodeId};

/// The kinds of records, and of entries.
pub(super) mod kind {
    pub(in super::super) const SEGMENT: u8 = 0;
    pub(in super::super) const ENTRIES: u8 = 1;
    pub(in super::super) const DELETED: u8 = 2;
    pub(in super::super) const INSTALLED: u8 = 3;
    pub(in super::super) const MARK: u8 = 4;
    pub(in super::super) const END: u8 = 5;

    pub(in super::super) const BLANK: u8 = 0;
    pub(in super::super) const COMMAND: u8 = 1;
    pub(in super::super) const ADD_LEARNER: u8 = 2;
    pub(in super::super) const PROMOTE: u8 = 3;
    pub(in super::super) const REMOVE: u8 = 4;
    /// Only the simulator of the core stores this kind. A member neither makes nor accepts a
    /// demotion.
    pub(in super::super) const DEMOTE: u8 = 5;
}

use crate::encoding::encode;

const MAGIC: &[u8; 8] = b"raftlog1";
/// The length of a frame's header.
const HEADER_LEN: usize = 24;

/// A record, preceded by space for its frame header. The header depends on the frame's position, so
/// it is filled in last.
#[derive(Clone, Debug, Default)]
pub(super) struct Frame(Vec<u8>);

impl Frame {
    pub(super) fn new(kind: u8) -> Self {
        let mut frame = Frame::default();
        frame.begin(kind);
        frame
    }

    /// Begins a new record.
    pub(super) fn begin(&mut self, kind: u8) {
        self.0.clear();
        self.0.extend([0; HEADER_LEN]);
        self.0.push(kind);
    }

    /// Records that the entries up to `through` are deleted because a snapshot covers them.
    /// `members` is the configuration as of that entry.
    pub(super) fn deleted(through: LogPosition, members: &Membership) -> Self {
        Frame::base(kind::DELETED, through, Some(members))
    }

    /// Records that the log restarts after a snapshot. `members` is `None` for a node that has yet
    /// to join a cluster.
    pub(super) fn installed(position: LogPosition, members: Option<&Membership>) -> Self {
        Frame::base(kind::INSTALLED, position, members)
    }

    fn base(kind: u8, position: LogPosition, members: Option<&Membership>) -> Self {
        let mut frame = Frame::new(kind);
        frame.number(position.term.0);
        frame.number(position.index.0);
        frame.0.extend(encode(&members));
        frame
    }

    /// An empty frame. It proves that the previous frame was synced, so that corruption there is
    /// not mistaken for a torn write.
    pub(super) fn mark() -> Self {
        Frame::new(kind::MARK)
    }

    /// The last frame of a segment, written once the next segment is durable.
    pub(super) fn end() -> Self {
        Frame::new(kind::END)
    }

    pub(super) fn number(&mut self, number: u64) {
        self.0.extend(number.to_le_bytes());
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.0.extend(bytes);
    }

    pub(super) fn reserve(&mut self, bytes: usize) {
        self.0.reserve(bytes);
    }

    pub(super) fn truncate(&mut self, length: usize) {
        self.0.truncate(length);
    }

    /// The length in bytes, with the header.
    pub(super) fn length(&self) -> usize {
        self.0.len()
    }
}

/// A position between two frames, with everything that is needed to write or verify the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub(super) salt: u32,
    /// The header checksum of the previous frame.
    pub(super) last: u32,
    /// The offset in the segment.
    pub(super) length: u64,
}

impl Cursor {
    /// Returns the initial bytes of a new segment, and the position after them. `before` is the end
    /// of the previous segment. `salt` must be random; otherwise a command that contains log frames
    /// could be mistaken for real frames during recovery.
    pub(super) fn begin(
        before: Option<Cursor>,
        number: u64,
        salt: u32,
        cluster: &str,
        node: NodeId,
    ) -> (Vec<u8>, Cursor) {
        let salt = salt.max(1);
        let mut segment = MAGIC.to_vec();
        segment.extend(salt.to_le_bytes());
        let end = Cursor {
            salt,
            last: before.map_or(0, |end| end.last),
            length: segment.len() as u64,
        };
        let mut first = Frame::new(kind::SEGMENT);
        first.number(number);
        first.number(node.0);
        first.bytes(cluster.as_bytes());
        let (bytes, end) = end.finish_frame(&mut first);
        segment.extend(bytes);
        (segment, end)
    }

    /// The position of the first frame, or `None` if the bytes do not start like a segment.
    pub(super) fn first(segment: &[u8]) -> Option<Cursor> {
        let (salt, frames) = segment.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (_, last) = frames.first_chunk::<8>()?.split_last_chunk()?;
        Some(Cursor {
            salt: u32::from_le_bytes(*salt),
            last: u32::from_le_bytes(*last),
            length: (MAGIC.len() + salt.len()) as u64,
        })
    }

    /// Finds the first intact frame in a segment whose start is damaged. The salt is stored both in
    /// the segment header and in the first frame, so either copy may have survived.
    pub(super) fn after_damaged_beginning(segment: &[u8]) -> Option<Cursor> {
        let first = MAGIC.len() + 4;
        [MAGIC.len(), first].into_iter().find_map(|at| {
            let salt = u32::from_le_bytes(*segment.get(at..)?.first_chunk()?);
            // Reject a salt of zero: damage often leaves zeros, and a client could forge frames
            // with that salt.
            let begin = Cursor {
                salt,
                last: 0,
                length: 0,
            };
            begin.search(segment, first + 1).filter(|_| salt != 0)
        })
    }

    /// Finds the first valid header in `rest`, the bytes from this position on, skipping the first
    /// `from` bytes.
    fn search(&self, rest: &[u8], from: usize) -> Option<Cursor> {
        if is_zeros(rest.get(from..)?) {
            return None;
        }
        (from..rest.len()).find_map(|skipped| {
            let length = self.length + skipped as u64;
            let last = Header::read(self.salt, length, &rest[skipped..])?.before;
            Some(Cursor {
                last,
                length,
                ..*self
            })
        })
    }

    /// Fills in the frame's header for this position. Returns the frame's bytes, and the position
    /// after it, which the caller adopts once the write has succeeded.
    pub(super) fn finish_frame<'a>(&self, frame: &'a mut Frame) -> (&'a [u8], Cursor) {
        let (header, record) = frame.0.split_at_mut(HEADER_LEN);
        let length = record.len() as u64;
        header[..4].copy_from_slice(&self.salt.to_le_bytes());
        header[4..8].copy_from_slice(&self.last.to_le_bytes());
        header[8..16].copy_from_slice(&length.to_le_bytes());
        header[16..20].copy_from_slice(&crc32fast::hash(record).to_le_bytes());
        let last = header_checksum(self.length, &header[..20]);
        header[20..].copy_from_slice(&last.to_le_bytes());
        let end = Cursor {
            last,
            length: self.length + frame.0.len() as u64,
            ..*self
        };
        (&frame.0, end)
    }

    /// Reads the frame at this position. Returns its record and the position after it.
    pub(super) fn read<'a>(&self, segment: &'a [u8]) -> Result<(&'a [u8], Cursor), Broken> {
        self.read_first(segment.get(self.length as usize..).unwrap_or_default())
    }

    /// Like `read`, but `rest` starts at this position instead of at the start of the segment.
    pub(super) fn read_first<'a>(&self, rest: &'a [u8]) -> Result<(&'a [u8], Cursor), Broken> {
        let Some(header) = Header::read(self.salt, self.length, rest) else {
            // A later frame would prove that this one was synced, and is therefore corrupt rather
            // than torn.
            let next = self.search(rest, 1);
            return Err(Broken {
                is_last: next.is_none(),
                next,
                reason: "a frame is damaged",
            });
        };
        if header.before != self.last {
            return Err(Broken {
                is_last: false,
                next: None,
                reason: "a frame is missing",
            });
        }
        let record = usize::try_from(header.length)
            .ok()
            .and_then(|length| rest[HEADER_LEN..].get(..length));
        match record {
            Some(record) if crc32fast::hash(record) == header.record => {
                let end = Cursor {
                    last: header.checksum,
                    length: self.length + (HEADER_LEN + record.len()) as u64,
                    ..*self
                };
                Ok((record, end))
            }
            _ => Err(Broken {
                is_last: record.is_none_or(|record| is_zeros(&rest[HEADER_LEN + record.len()..])),
                next: record.and_then(|record| self.search(rest, HEADER_LEN + record.len())),
                reason: "entries are damaged",
            }),
        }
    }
}

pub(crate) fn is_zeros(bytes: &[u8]) -> bool {
    bytes
        .chunks(512)
        .all(|chunk| chunk == &[0; 512][..chunk.len()])
}

/// A frame that is torn or corrupt.
pub(super) struct Broken {
    /// Whether nothing was written after it, so that it may be a torn write.
    pub(super) is_last: bool,
    /// The position of the next frame that has a valid header.
    pub(super) next: Option<Cursor>,
    pub(super) reason: &'static str,
}

struct Header {
    before: u32,
    length: u64,
    record: u32,
    checksum: u32,
}

impl Header {
    /// Parses and verifies a header that is expected at the offset `offset` of its segment.
    fn read(salt: u32, offset: u64, bytes: &[u8]) -> Option<Header> {
        let (header, _) = bytes.split_first_chunk::<HEADER_LEN>()?;
        let number = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| header[at + byte]));
        let checksum = number(20);
        let is_header = number(0) == salt && header_checksum(offset, &header[..20]) == checksum;
        is_header.then(|| Header {
            before: number(4),
            length: u64::from(number(8)) | u64::from(number(12)) << 32,
            record: number(16),
            checksum,
        })
    }
}

fn header_checksum(offset: u64, header: &[u8]) -> u32 {
    let mut hasher = Hasher::new();
    hasher.update(&offset.to_le_bytes());
    hasher.update(header);
    hasher.finalize()
}

/// Corruption that makes a log unusable. The files are left unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The number of the segment.
    pub segment: u64,
    /// The byte offset in the segment.
    pub offset: u64,
    /// What is wrong there.
    pub reason: &'static str,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Damage {
            segment,
            offset,
            reason,
        } = self;
        write!(f, "segment {segment} of the log, byte {offset}: {reason}")
    }
}

impl std::error::Error for Damage {}

//! The on-disk format of the Raft log, and its crash recovery. This module performs no I/O itself;
//! it uses the [`Files`] trait.
//!
//! The log is a sequence of *segments*. Each segment is a file that holds a sequence of *frames*.
//! Each frame is synced before the next is written, so a crash can tear only the last frame, and
//! opening the log truncates it.
//!
//! Anything else that is missing or modified is reported as [`Damage`], and the log does not open,
//! because a node that forgets an entry it has acknowledged can make the cluster lose a committed
//! entry. The one exception is that a [member](crate::member) tolerates damage to frames whose
//! entries are all covered by its snapshot.
//!
//! Numbers are little-endian.
//!
//! | part | bytes | content |
//! |---|---|---|
//! | segment | 8 | `raftlog1` |
//! | | 4 | salt: a random number, not zero |
//! | | … | frames |
//! | | … | zeros, if the driver has preallocated the file |
//! | frame | 4 | the segment's salt |
//! | | 4 | header checksum of the previous frame, which may be in the previous segment |
//! | | 8 | length of the record |
//! | | 4 | CRC-32 of the record |
//! | | 4 | CRC-32 of the frame's offset in the segment (8) and the preceding 20 bytes |
//! | | … | a record |
//!
//! The first byte of a record is its kind. Lengths in bytes are in parentheses.
//!
//! | kind | content |
//! |---|---|
//! | 0: segment, the first record in each | number of the segment (8), id of the node (8), the cluster's name |
//! | 1: entries | the preceding index (8), then entries. Without entries, it is a mark that records the last index. |
//! | 2: deleted | term (8) and index (8) of the last deleted entry, and the configuration as of that entry |
//! | 3: installed | term (8) and index (8) of the snapshot's last entry, and its configuration. Discards all earlier entries. |
//! | 4: mark | nothing. Proves that the previous frame was synced, so damage to it is not mistaken for a torn write. |
//! | 5: end | nothing. Another segment follows. |
//!
//! An entry consists of its term (8), its kind (1), and content that depends on the kind:
//!
//! | kind | content |
//! |---|---|
//! | 0 | nothing |
//! | 1 | a length (8) and a command of this length |
//! | 2, 3, 4 | the id (8) of a node that is added as a learner, promoted or removed, respectively |
//!
//! A configuration is encoded in MessagePack. It is nil for a node that has not joined its cluster
//! yet.

mod batch;
mod disk_log;
mod error;
mod extents;
mod fields;
mod frame;
mod memory;
mod outline;
mod recovery;
mod segments;
#[cfg(test)]
mod tests;

pub use batch::Batch;
pub use disk_log::{DiskLog, Files};
pub use error::OpenError;
pub use frame::Damage;
pub(crate) use frame::is_zeros;
pub use memory::MemoryFiles;
pub(crate) use outline::Outline;
pub use recovery::Cut;
pub(crate) use recovery::Repairs;

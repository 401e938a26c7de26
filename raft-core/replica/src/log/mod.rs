//! The bytes of a log on disk, without files: a driver writes what this makes, and gives back what it finds.
//!
//! The log is a row of *segments*. Each segment is a file, a row of *frames*. A driver writes one frame at a time and syncs it before the
//! next one, so a crash can tear only the last frame. Opening the log cuts it off. Anything else that is missing or has changed is
//! [`Damage`], and refused: a node that forgets an entry it acknowledged may take a committed entry away from its cluster. Only a
//! [member](crate::member) gets over damage, in frames whose entries are all in its snapshot.
//!
//! Numbers are little-endian.
//!
//! | part | bytes | content |
//! |---|---|---|
//! | segment | 8 | `raftlog1` |
//! | | 4 | salt: a random number, not zero |
//! | | … | frames |
//! | | … | zeros, if a driver has written them ahead of the frames |
//! | frame | 4 | the segment's salt |
//! | | 4 | header's checksum of the frame before this one, in whichever segment |
//! | | 8 | length of the record |
//! | | 4 | CRC-32 of the record |
//! | | 4 | CRC-32 of the frame's place in the segment (8) and the 20 bytes before |
//! | | … | a record |
//!
//! A record begins with a byte for its kind:
//!
//! | kind | content |
//! |---|---|
//! | 0: segment, the first record in each | number of the segment (8), id of the node (8), the cluster's name |
//! | 1: entries | index after which they follow (8), entries. Without entries it is a mark that names the last index. |
//! | 2: deleted | term (8) and index (8) of the last deleted entry, members as of it |
//! | 3: installed | term (8) and index (8) of the snapshot's last entry, members as of it. All entries are gone. |
//! | 4: mark | nothing. Damage to the frame before it does not look like a torn write any more. |
//! | 5: end | nothing. Another segment follows. |
//!
//! An entry has its term (8), its kind (1), and
//!
//! | kind | content |
//! |---|---|
//! | 0 | nothing |
//! | 1 | a length (8) and a command of this length |
//! | 2, 3, 4 | a member (8), which is added, promoted or removed |
//!
//! Members are in MessagePack. They are nil for a node that has not joined its cluster yet.

mod batch;
mod disk_log;
mod error;
mod fields;
mod frame;
mod memory;
mod outline;
mod places;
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

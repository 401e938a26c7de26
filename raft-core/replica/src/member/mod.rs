//! A whole member of a cluster, without I/O: forwarding, retries, reads, snapshots, changes of members, full disks and hand-overs.
//!
//! | part | duty |
//! |---|---|
//! | [`Member`] | makes every decision. It sees commands as bytes |
//! | [`Disk`] | runs jobs on the files of a [`Dir`](crate::files::Dir) |
//! | [`Machine`] | runs jobs on the state machine |
//! | [`Caller`](crate::Caller) | numbers the commands of this host, and repeats them until they are answered |
//! | [`Inline`] | these four on one thread. Begin here |
//!
//! A host gives each [`Input`] to `handle`, and then calls `next` until it returns [`Output::Wait`]. There is one rule:
//!
//! > Carry out the outputs in order. Run the jobs of a lane in order, and give each [`Done`] back.
//!
//! The member does all the waiting: it sends no vote before the state file has it, and deletes no entry before its snapshot is
//! durable. So it is safe whichever threads run the lanes, and however long they take. It logs through `tracing`.

mod admin;
mod admission;
mod beginning;
mod cause;
mod contacts;
mod context;
mod counters;
mod disk;
mod durable;
mod error;
mod found;
mod gate;
mod handover;
mod hello;
mod inbox;
mod inline;
mod invariants;
mod io;
mod job;
mod log_files;
mod machine;
mod markers;
mod names;
mod open;
mod opening;
mod packet;
mod pending_reads;
mod plausibility;
mod publisher;
mod random;
mod read_log;
mod recover;
mod replication;
mod seats;
mod settings;
mod stamp;
mod stats;
mod take_back;
mod takeover;
#[cfg(test)]
mod tests;
mod timings;
mod turn;
mod view;

pub use admin::{Admin, MemberChange, Reply, Step, Token, TransferError, Work};
pub use cause::Cause;
pub use contacts::Contact;
pub use disk::Disk;
pub use error::{Failure, OpenError};
pub use inline::Inline;
pub use invariants::Violation;
pub use io::{Checked, Input, News, Notice, Output};
pub use job::{Done, Job, Lane};
pub use machine::{Machine, Outcomes};
#[doc(hidden)]
pub use names::snake_case;
pub use open::{Parts, open, open_with_backup, open_without_log};
pub use opening::Opening;
pub use packet::{Channel, LinkEvent, LinkOrder, Packet, Peer};
pub use pending_reads::PendingReads;
pub use recover::{Survivor, recover};
pub use settings::{Limits, Settings, Start};
pub use stats::{Elections, LogStatus, MemberStatus, Stats};
pub use takeover::{kill_budget, takeover_wait};
pub use timings::{TIMING_BOUNDS, Timings};
pub use turn::Member;
pub use view::{Tenure, View};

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
mod context;
mod error;
mod identity;
mod inbox;
mod inline;
mod invariants;
mod io;
mod jobs;
mod leadership;
mod markers;
mod membership;
mod packet;
mod plausibility;
mod random;
mod replication;
mod settings;
mod snapshot;
mod space;
mod startup;
mod status;
#[cfg(test)]
mod tests;
mod turn;

pub use admin::{Admin, MemberChange, Reply, Step, Token, TransferError, Work};
pub use error::{Failure, OpenError};
pub use inline::Inline;
pub use invariants::Violation;
pub use io::{Checked, Input, News, Notice, Output};
pub use jobs::disk::Disk;
pub use jobs::machine::{Machine, Outcomes};
pub use jobs::{Done, Job, Lane};
pub use leadership::contacts::Contact;
pub use leadership::takeover::{kill_budget, takeover_wait};
pub use packet::{Channel, LinkEvent, LinkOrder, Packet, Peer};
pub use replication::pending_reads::PendingReads;
pub use settings::{Limits, Settings, Start};
pub use startup::files::Opening;
pub use startup::recover::{Survivor, recover};
pub use startup::{Parts, open, open_with_backup, open_without_log};
pub use status::cause::Cause;
#[doc(hidden)]
pub use status::names::snake_case;
pub use status::stats::{Elections, LogStatus, MemberStatus, Stats};
pub use status::timings::{TIMING_BOUNDS, Timings};
pub use status::view::{Tenure, View};
pub use turn::Member;

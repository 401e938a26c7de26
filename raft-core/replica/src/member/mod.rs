//! A complete Raft node without I/O: request forwarding, reads, snapshots, membership changes,
//! self-healing and full disks.
//!
//! Use this module to run a node in your own runtime. Start with [`Inline`], which runs the other
//! four parts on the calling thread, and lists the rules for a transport. The manual explains a
//! complete driver, in `raft-driver-mio/docs/manual/runtime.md`.
//!
//! | part | purpose |
//! |---|---|
//! | [`Member`] | Makes every decision. It treats commands as opaque bytes. |
//! | [`Disk`] | Runs jobs on the files of a [`Dir`](crate::files::Dir). |
//! | [`Machine`] | Runs jobs on the state machine. |
//! | [`Caller`](crate::Caller) | Numbers the commands of local clients, and retries them until they have a result. |
//!
//! The code that performs the I/O is called the driver, or *host*. It passes each [`Input`] to
//! [`Member::handle`], and then calls [`Member::next`] until that returns [`Output::Wait`]. It must
//! follow one rule:
//!
//! > Carry out the outputs in order. Run the jobs of each [`Lane`] in order, and return each
//! > [`Done`] to the member.
//!
//! The member does all the waiting. For example, it sends no vote before the vote is durable, and
//! deletes no entry before a snapshot covers it. So it is safe whichever threads run the lanes, and
//! however long they take. It logs through `tracing`.

mod address_book;
mod admin;
mod change_error;
mod change_plan;
mod comparison;
mod conflict;
mod context;
mod error;
mod gate;
mod history;
mod identity;
mod inbox;
mod inline;
mod io;
mod jobs;
mod leadership;
mod links;
mod markers;
mod membership;
mod node_map;
mod peers;
mod plausibility;
mod random;
mod replication;
mod reserve;
mod settings;
mod snapshot;
mod space;
mod startup;
mod state_writer;
mod status;
#[cfg(test)]
mod tests;
pub(crate) mod times;
mod turn;
mod watchdog;
mod wire;

pub use crate::invariants::Violation;
pub use admin::{Admin, CompactError, Reply, Supervision, Token, TransferError, Work};
#[doc(hidden)]
pub use admin::{DriverHealth, ProgramState};
pub use change_error::ChangeError;
pub use change_plan::ChangePlan;
pub use conflict::Conflict;
pub use error::{DataLoss, Failure, OpenError};
pub use history::HistoryEntry;
pub use history::error::ReplayError;
pub use history::warnings::ReplayWarning;
#[doc(hidden)]
pub use history::{History, replay::Replay};
pub use inline::Inline;
pub use io::{Checked, Input, News, Notice, Output};
pub use jobs::disk::Disk;
pub use jobs::machine::{Machine, Outcomes};
pub use jobs::{Done, Job, Lane};
pub use leadership::prepared::PreparedTransfer;
pub use leadership::takeover::{kill_budget, takeover_wait};
pub use peers::rtt::Contact;
pub use replication::pending_reads::PendingReads;
pub use settings::{CompareSchedule, Limits, Settings, Start};
pub use startup::files::Opening;
pub use startup::raise_term::raise_term;
pub use startup::recover::{Survivor, recover, rehearse_recovery};
pub use startup::verify::{Finding, Verified, verify};
pub use startup::{Parts, open, open_with_backup, open_without_log};
#[doc(hidden)]
pub use status::report::names::snake_case;
pub use status::report::stats::{Elections, LogStatus, MemberStatus, RehearsalHold, Stats};
pub use status::report::timings::{TIMING_BOUNDS, Timings};
pub use status::report::view::{Permit, Tenure, View};
pub use status::verdict;
pub use times::HANDSHAKE_TIMEOUTS;
pub use turn::Member;
#[doc(hidden)]
pub use watchdog::Watchdog;
pub use wire::assessment::Impairment;
pub use wire::cause::Cause;
pub use wire::compared::{CompareError, Compared, ComparedMember, Comparison};
pub use wire::condition::Condition;
pub use wire::goal::{MemberChange, Step};
pub use wire::packet::{Channel, LinkEvent, LinkOrder, Packet, Peer};
pub use wire::recovery::Recovery;

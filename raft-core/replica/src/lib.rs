//! A state machine that every member of a Raft cluster keeps, on top of [`raft_core`]'s log. Without clocks, files and sockets.
//!
//! Write the state and what a command does to it. Each member applies the same commands in the same order:
//!
//! ```
//! use std::collections::BTreeMap;
//! use raft_replica::{At, StateMachine};
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Clone, Default, Serialize, Deserialize)]
//! struct Visits(BTreeMap<String, u64>);
//!
//! impl StateMachine for Visits {
//!     type Command = String;
//!     type Answer = u64;
//!
//!     fn apply(&mut self, page: String, _at: &At) -> u64 {
//!         let visits = self.0.entry(page).or_default();
//!         *visits += 1;
//!         *visits
//!     }
//! }
//! ```
//!
//! `apply` must have the same effect on every member. So it reads no clock, file or random generator: [`At`] has the time and a
//! random number from the log. It does not iterate over a `HashMap`, whose order differs. Test this with
//! `raft_driver_sim::check`, which runs your state machine in a simulated cluster under faults.
//!
//! # From a command to its answer
//!
//! A [`Session`] numbers the commands of a client, and repeats them until their answers arrive. The leader puts a [`Stamp`] on them
//! and proposes them. The [`Replica`] of each member applies them. It runs each command once, however often it was proposed:
//!
//! ```
//! # use raft_core::{LogIndex, LogPosition, Term};
//! # use raft_replica::{At, Replica, Session, StateMachine, Stamp};
//! # #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
//! # struct Count(u64);
//! # impl StateMachine for Count {
//! #     type Command = u64;
//! #     type Answer = u64;
//! #     fn apply(&mut self, by: u64, _: &At) -> u64 { self.0 += by; self.0 }
//! # }
//! let mut replica = Replica::open(Count::default())?;
//! let mut session = Session::<Count>::new(None, 0x5eed);
//! let ticket = session.submit(5);
//! let mut index = 0;
//! // The first request opens the session, the second one has the command.
//! while let Some(request) = session.request() {
//!     let entry = Stamp::default().entry(&request);
//!     // A driver proposes the entry. Here every entry is committed twice.
//!     for _ in 0..2 {
//!         index += 1;
//!         let position = LogPosition { term: Term(1), index: LogIndex(index) };
//!         session.receive(&replica.apply(position, &entry)?);
//!     }
//! }
//! assert_eq!(session.answer(ticket), Some(Ok(5)));
//! assert_eq!(replica.state().0, 5);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A caller that has waited for too long [gives up](Session::give_up), and learns what to conclude: the command will never run, or it
//! may have run. For the second case there is a ticket to ask again. A caller that will not ask [abandons](Session::abandon) it.
//!
//! A [`Caller`] wraps the session of a member. It decides when to send and repeat requests, keeps commands in order, and limits them.
//! The members keep its last answers, also in snapshots, until it is idle or its member has restarted. Other sessions go after an idle hour.
//!
//! # Images
//!
//! An image is a replica as bytes, for a member that lags too far behind. [`Replica::image`] is quick. The image can then be
//! written on another thread while the replica goes on. Each part has a checksum, so a transfer that was interrupted goes on from
//! [`checked_length`].
//!
//! A state machine with serde's traits is in memory. One that keeps itself on disk implements [`Storage`].
//!
//! # Types
//!
//! A value reads back equal, as far as its `Serialize` shows, or it is not stored. `raft_driver_sim::check` finds the types that fail.
//!
//! | value | in a command | in a state or an answer |
//! |---|---|---|
//! | `Some(None)`, `Some(())` | [`Refusal::NotReadable`] | kept |
//! | an `IpAddr` or the like, inside `tag`, `untagged` or `flatten` | [`Refusal::NotReadable`] | kept |
//! | a 128-bit number inside those | [`Refusal::NotReadable`] | images fail |
//! | nested lists, maps, structs and variants | up to 256 levels, then [`Refusal::TooDeep`] | up to 2,048 levels, then images fail |
//!
//! A refusal concerns only its own command. While images fail, the log keeps all commands and grows.
//!
//! # When types change
//!
//! Entries and images name their fields, so a new program reads old ones: give a new field `#[serde(default)]`. Never remove a field
//! of a command, or change its meaning. To rename it, use `#[serde(alias)]`.
//!
//! An old program cannot run a *new command*: a new variant, or a command that uses a new field. It never applies a part of it. As the
//! leader it does not propose the request, and the sender's callers get no answers. As a follower it stops with
//! [`ApplyError::UnknownPart`] or [`ApplyError::Unreadable`] until it is upgraded. A new field is unused while it has its default, if that is zero,
//! false, `None` or empty. With another default, leave it out by `#[serde(skip_serializing_if)]`.
//!
//! So a new command must wait until all members know it. Raise [`StateMachine::VERSION`], and let [`StateMachine::needs`] name the
//! version of each command. To change the effect of an old command, look at [`At::version`]. Then upgrade one member after another:
//!
//! 1. The session of each member tells its version in the log.
//! 2. The leader puts the version that all members know on its entries ([`Replica::known_to`]).
//! 3. From the first such entry on, [`At::version`] has it everywhere, and sessions propose the new commands.
//!
//! Until then an upgrade can be undone. After it, an older program stops with [`ApplyError::TooOld`].
//!
//! A new cluster also begins at version 1. A member that has never started, or is not upgraded, holds the version back until it is
//! removed.
//!
//! # When `apply` panics
//!
//! Every member would panic at the same entry, also after a restart. So [`Replica::apply`] catches the panic, and the replica stops.
//! [`ApplyError::Panicked`] has the command: keep it in a file, mend `apply`, and start the members again. A program that is built
//! with `panic = "abort"` ends without that file.

mod agreed;
mod caller;
mod encoding;
mod error;
mod fencing;
pub mod files;
mod image;
#[cfg(feature = "kv")]
pub mod kv;
pub mod log;
pub mod member;
mod numbered;
mod outcome;
mod replica;
mod request;
mod session;
mod stamp;
mod state_machine;
mod storage;
mod value;

pub use caller::{Caller, MAX_COMMAND};
pub use error::{ApplyError, CommandError, Refusal};
pub use fencing::term_after_loss;
pub use image::{IMAGE_CHUNK, check_image, checked_length};
pub use outcome::{Outcome, SessionId, Ticket};
pub use replica::Replica;
pub use request::Prepared;
pub use session::Session;
pub use stamp::{Clock, Stamp};
pub use state_machine::{At, StateMachine};
pub use storage::{Storage, WriteImage};

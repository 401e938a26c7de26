//! Log replication: the path of a command from a client to the log, to the followers and to the
//! state machine.
//!
//! The core decides which entries exist and which are committed, but sees only their indexes and
//! terms. These modules move the bytes:
//!
//! | step | module |
//! |---|---|
//! | a follower forwards a request; the leader proposes it | [`requests`], [`openings`] |
//! | the leader adds the time and the version | [`cluster_clock`], [`activation`] |
//! | the entry is kept in memory and written to disk | [`recent`], [`log`] |
//! | the leader sends it to each follower, as fast as the link allows | [`batching`], [`send_queues`], [`links`](super::links), [`frames`](super::wire::frames) |
//! | a link that keeps breaking is retried slowly, and reported | [`breaks`] |
//! | once committed, it goes to the state machine | [`restart`], [`applier`] |
//! | a linearizable read waits for the entries before it | [`reads`], [`pending_reads`] |
//!
//! The invariants are that the core hears of a sync only after the entries are durable, that the
//! state machine gets only committed entries and gets them in order, and that every queue has a
//! limit. Anything that is dropped at a limit is retried by its sender.

pub(super) mod activation;
pub(super) mod alarm;
pub(super) mod applier;
pub(super) mod batch_delay;
pub(super) mod batching;
mod breaks;
pub(super) mod cluster_clock;
pub(super) mod committed_terms;
pub(super) mod log;
mod openings;
pub(super) mod pending_reads;
pub(super) mod reads;
pub(super) mod recent;
pub(super) mod requests;
pub(super) mod restart;
pub(super) mod send_queues;
pub(super) mod unanswered;

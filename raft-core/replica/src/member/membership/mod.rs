//! Changes the membership, together with what the core does not know about members: their addresses
//! and incarnations.
//!
//! The core only adds, promotes and removes node ids. To reach a node, a member also needs its
//! address, and to [tell its disks apart](super::identity) it needs its incarnation. Both must be
//! the same on all members, so the leader writes them to the log as ordinary entries. The state
//! machine never sees these entries.
//!
//! - [`address_book`](super::address_book) follows them through appends, truncations and snapshots,
//!   and keeps the transport's list of peers. [`record`](super::wire::record) and
//!   [`incarnations`](super::wire::incarnations) define their content.
//! - [`changes`] handles an operator's request, which names a [`goal`](super::wire::goal), and
//!   [`goals`] derives the next step.
//! - [`healer`] replaces a lost disk without an operator, and carries out the decisions of
//!   [`scaling`].
//! - Each step of all three is a [`transition`], for which [`majorities`] decides whether it would
//!   allow a second cluster.
//!
//! These invariants hold:
//!
//! - The leader derives each step from its log and from a request that is repeated, so any later
//!   leader can continue a change.
//! - A step begins only when the previous one is committed.
//! - The entry with a node's address and incarnation precedes the change of membership that needs
//!   it.
//! - An incarnation rises only while its node id is not a member, and no incarnation is used twice.

pub(super) mod changes;
mod goals;
pub(super) mod healer;
mod majorities;
pub(super) mod scaling;
pub(super) mod transition;

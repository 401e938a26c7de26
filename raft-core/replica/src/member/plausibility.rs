//! Limits for the numbers in packets.
//!
//! A transport proves who sent a packet, not that the sender's memory is sound. A member stores any
//! higher term that it receives and passes it on, so without these limits one flipped bit would
//! give every member a state file that it refuses at the next start.

use raft_core::{LogIndex, LogPosition, NodeId, Term};

use super::context::Context;
use crate::files::MAX_TERM;

/// The highest term that a member accepts whatever its own is. It lies above every term that a
/// recovery or a restore can ask for, and so far below [`MAX_TERM`] that elections cannot close the
/// gap.
const HIGHEST_PLAUSIBLE_TERM: Term = Term(MAX_TERM.0 / 3 * 2);
/// Beyond that term, which only a cluster that an earlier release has corrupted can have, a peer
/// may be this many elections ahead.
const MAX_ELECTIONS: u64 = 1 << 20;
/// The highest index of a snapshot. The log must be able to grow after it.
const HIGHEST_INDEX: LogIndex = LogIndex(u64::MAX / 2);

/// Whether a message with this term may reach the core. If not, its drop is counted.
pub(crate) fn accepts_term(cx: &mut Context, from: NodeId, term: Term) -> bool {
    let near = cx.state().current_term().0.saturating_add(MAX_ELECTIONS);
    let is_plausible = term < MAX_TERM && term <= HIGHEST_PLAUSIBLE_TERM.max(Term(near));
    if !is_plausible {
        cx.warn_of_drop("implausible_term", Some(from));
    }
    is_plausible
}

/// Whether the current leader can have a snapshot that ends with this entry. The core would adopt a
/// later term from it.
pub(crate) fn is_possible_snapshot(cx: &Context, position: LogPosition) -> bool {
    position.term <= cx.state().current_term() && position.index <= HIGHEST_INDEX
}

//! Detects that the cluster has replaced an entry that this member has committed.
//!
//! Raft rules this out, so it happens only after another disk has lost data unnoticed. This member
//! may then hold the only copy of acknowledged writes, and must stop before it overwrites them.
//! There are three sources of evidence:
//!
//! - Each handshake names one committed entry, which the receiver compares with its log.
//! - Each handshake lists the latest [`TermStart`]s. They outlive compaction, and their checksums
//!   distinguish the entries of two leaders of the same term, which look alike to Raft.
//! - The core reports a leader's message that contradicts a committed entry.
//!
//! Only committed entries are compared, and those never change. So a handshake that is late or
//! repeated cannot cause a false alarm.
//!
//! If this member wins an election first, its followers exit instead, because they too hold
//! acknowledged writes that their leader lacks. If it hears only the old copy, or peers that it has
//! seen removed, it keeps its files, runs without a leader, and reports a second cluster.
//! `docs/internals/healing.md` in raft-core says when the evidence is gone.

use raft_core::{LogIndex, LogPosition};

use crate::files::disk_record::TermStart;
use crate::member::context::Context;
use crate::member::wire::handshake::History;

/// How often the core must report a conflict. A corrupt message can cause one report, but a leader
/// with another history repeats it.
const CONFIRMATIONS: u32 = 3;

/// Counts the conflicts with committed entries that the core has found in a leader's messages.
#[derive(Default)]
pub(super) struct Conflicts {
    /// The last committed entry at the latest conflict.
    committed: LogPosition,
    count: u32,
}

impl Conflicts {
    /// Returns whether the conflict is certain.
    pub(super) fn add(&mut self, committed: LogPosition) -> bool {
        if committed != self.committed {
            *self = Conflicts {
                committed,
                count: 0,
            };
        }
        self.count += 1;
        self.count >= CONFIRMATIONS
    }
}

/// The entry that this member has committed at an index, or its last committed one if that comes
/// earlier.
pub(super) fn committed_at(cx: &Context, own: LogPosition, index: LogIndex) -> Option<LogPosition> {
    if index >= own.index {
        return Some(own);
    }
    let term = cx.state().log()?.term_at(index)?;
    Some(LogPosition { term, index })
}

/// Whether a peer's history shows that this member must stop. `own` is the last entry that this
/// member has committed.
///
/// Of two members that disagree only one should stop, so that the cluster continues. That is the
/// one with the earlier term, or the one that disagrees with its leader.
pub(super) fn are_shown_by(
    cx: &Context,
    own: LogPosition,
    own_starts: &[TermStart],
    theirs: &History,
) -> bool {
    let starts = &theirs.term_starts;
    let mut entries = starts.iter().map(TermStart::first).chain(theirs.committed);
    let contradicts = |start: &TermStart| {
        // Terms never fall along a log, so the leader has no entry of this member's term up to
        // `previous`.
        let is_skipped = own.index <= start.previous.index && own.term > start.previous.term;
        is_skipped || own_starts.iter().any(|own| has_two_leaders(own, start))
    };
    entries.any(|entry| is_replaced(cx, own, entry))
        || theirs.leads >= Some(cx.state().current_term()) && starts.iter().any(contradicts)
}

/// Whether two leaders have committed entries in one term.
fn has_two_leaders(own: &TermStart, theirs: &TermStart) -> bool {
    let checksums = own.first_request.zip(theirs.first_request);
    own.term == theirs.term && checksums.is_some_and(|(a, b)| a != b)
}

/// Whether a peer has committed an entry of a later term at an index that this member has committed
/// too.
fn is_replaced(cx: &Context, own: LogPosition, theirs: LogPosition) -> bool {
    // Terms never fall along a log, so a compacted entry has at most the term of the last committed
    // one.
    let term = committed_at(cx, own, theirs.index).unwrap_or(own).term;
    theirs.index <= own.index && theirs.term > term
}

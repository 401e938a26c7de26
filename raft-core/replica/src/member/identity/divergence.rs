//! Detects that the cluster has replaced an entry that this member has committed. That happens only after another disk has lost data
//! unnoticed, and this member may then hold the only copy of acknowledged writes.

use raft_core::{LogIndex, LogPosition};

use crate::member::context::Context;

/// How often the core must report a conflict. A corrupt message can cause one report, but a leader with another history repeats it.
const CONFIRMATIONS: u32 = 3;

/// The conflicts with committed entries that the core has found in a leader's messages. A leader of 0.1.1 shows them in no other way.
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

/// The entry that this member has committed at an index, or its last committed one if that comes earlier.
pub(super) fn committed_at(cx: &Context, own: LogPosition, index: LogIndex) -> Option<LogPosition> {
    if index >= own.index {
        return Some(own);
    }
    let term = cx.state().log()?.term_at(index)?;
    Some(LogPosition { term, index })
}

/// Whether a peer has committed an entry of a later term in the place of one that this member has committed. Only the member with the
/// earlier term concludes this, so the cluster that has replaced the entry goes on.
pub(super) fn is_replaced(cx: &Context, own: LogPosition, theirs: LogPosition) -> bool {
    // Terms never fall along a log, so a compacted entry has at most the term of the last committed one.
    let term = committed_at(cx, own, theirs.index).unwrap_or(own).term;
    theirs.index <= own.index && theirs.term > term
}

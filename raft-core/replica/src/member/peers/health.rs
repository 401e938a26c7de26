//! What a member can be relied on for.

use super::Peer;
use crate::member::times;
use crate::member::wire::cause::Cause;
use crate::member::wire::trailer::FollowerReport;

impl Peer<'_> {
    /// Whether its latest handshake has come from a disk that takes no part in this cluster, because it is empty, was refused or
    /// replaced, or belongs to another cluster.
    pub(crate) fn is_excluded(self) -> bool {
        let handshake = self.handshakes.get(&self.id);
        handshake.is_some_and(|(it, _)| self.gate.excludes(self.id, &it.disk_identity))
    }

    pub(crate) fn is_full(self) -> bool {
        self.record().log.full_at.is_some() || self.own().is_some_and(|it| it.is_full)
    }

    pub(crate) fn has_lost_entries(self) -> bool {
        self.gate.is_fenced(self.id) || self.progress().is_some_and(|it| it.lost_entries)
    }

    /// Why it accepts no entries.
    pub(crate) fn trouble(self) -> Option<Cause> {
        if self.has_lost_entries() {
            Some(Cause::EntriesLost)
        } else if self.is_full() {
            Some(Cause::DiskFull)
        } else {
            let log = &self.record().log;
            (log.blocked).or(log.is_breaking.then_some(Cause::StreamBreaks))
        }
    }

    /// A vote replaces a file, which can fail while appending to the log works. The file `disk` is replaced in the same way after every write
    /// of the log, so it shows that before an election does.
    pub(crate) fn cannot_vote(self) -> bool {
        let since = self.own().and_then(|it| it.unrecorded_since);
        since.is_some_and(|at| !self.is_within(at, times::REPLACE_FILE_TIMEOUTS))
            || self.record().log.handicaps.cannot_vote
    }

    /// What it has recently reported to this leader. Releases before 0.1.2 report nothing.
    pub(crate) fn report(self) -> Option<FollowerReport> {
        let (term, at, report) = self.progress().and(self.record().log.report)?;
        let is_recent = self.is_within(at, times::SILENCE_TIMEOUTS);
        (term == self.state.current_term() && is_recent).then_some(report)
    }

    /// Whether it has reported that its state machine does not keep up with the commits.
    pub(crate) fn is_behind(self) -> bool {
        self.report().is_some_and(|it| !it.is_caught_up)
    }
}

//! The starts of the terms that this member has committed. They outlive compaction, so that it can
//! still [compare its history](crate::member::identity::lost_writes) with that of a peer. No
//! snapshot may overwrite them before that comparison.

use bytes::Bytes;
use raft_core::engine::Entry;
use raft_core::{LogIndex, LogPosition};

use crate::files::disk_record::TermStart;
use crate::member::wire::record::is_addresses;

/// How many term starts a member remembers. Each one adds about ten bytes to every handshake.
const MAX_TERM_STARTS: usize = 16;

/// The starts of the latest terms in which this member has seen entries commit.
#[derive(Default)]
pub(crate) struct CommittedTerms {
    /// In ascending order. The terms that a snapshot has skipped are missing.
    starts: Vec<TermStart>,
    /// The last committed entry, if this process has seen its term from the start and has found no
    /// request in it yet. After a restart or a snapshot in the middle of a term, the next request
    /// is not the first one, and its checksum would differ from that of the peers.
    without_request: Option<LogPosition>,
}

impl CommittedTerms {
    pub(crate) fn new(starts: Vec<TermStart>) -> CommittedTerms {
        CommittedTerms {
            starts,
            without_request: None,
        }
    }

    pub(crate) fn starts(&self) -> &[TermStart] {
        &self.starts
    }

    /// Records the committed entries that follow `previous`, up to `through`.
    pub(crate) fn commit<'a>(
        &mut self,
        mut previous: LogPosition,
        through: LogPosition,
        entry_at: impl Fn(LogIndex) -> Option<&'a Entry<Bytes>>,
    ) {
        while previous.index < through.index
            && (previous.term < through.term || self.without_request == Some(previous))
        {
            let index = LogIndex(previous.index.0 + 1);
            let Some(Entry { term, command, .. }) = entry_at(index) else {
                return;
            };
            let position = LogPosition { term: *term, index };
            if previous.term < position.term {
                self.add_start(previous, position);
                self.without_request = Some(previous);
            }
            if self.without_request == Some(previous) {
                match command.as_ref().filter(|command| !is_addresses(command)) {
                    Some(request) => self.add_first_request(position, request),
                    None => self.without_request = Some(position),
                }
            }
            previous = position;
        }
    }

    fn add_start(&mut self, previous: LogPosition, first: LogPosition) {
        // After a restart, the member goes through terms that it knows already.
        if let Err(place) = self
            .starts
            .binary_search_by_key(&first.term, |start| start.term)
        {
            let start = TermStart {
                term: first.term,
                previous,
                first_request: None,
            };
            self.starts.insert(place, start);
        }
        if self.starts.len() > MAX_TERM_STARTS {
            self.starts.remove(0);
        }
    }

    fn add_first_request(&mut self, position: LogPosition, request: &[u8]) {
        self.without_request = None;
        if let Some(start) = self
            .starts
            .iter_mut()
            .find(|start| start.term == position.term)
        {
            let mut checksum = crc32fast::Hasher::new();
            checksum.update(&position.index.0.to_le_bytes());
            checksum.update(request);
            start.first_request = Some(checksum.finalize());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::tests::at;

    /// Commits a part of a log whose terms 1 and 2 each have a blank entry and two requests.
    fn commit(terms: &mut CommittedTerms, after: u64, through: u64) {
        let position = |index: u64| at(index.div_ceil(3), index);
        let entry = |index: u64| Entry {
            term: position(index).term,
            change: None,
            command: (index % 3 != 1).then(|| Bytes::from(index.to_string())),
        };
        let log: Vec<_> = (0..=through).map(entry).collect();
        terms.commit(position(after), position(through), |index| {
            log.get(index.0 as usize)
        });
    }

    #[test]
    fn members_record_the_same_starts_however_their_commits_are_split() {
        let mut whole = CommittedTerms::default();
        commit(&mut whole, 0, 6);
        let firsts: Vec<_> = whole.starts.iter().map(TermStart::first).collect();
        assert_eq!(firsts, [at(1, 1), at(2, 4)]);
        assert!(
            whole
                .starts
                .iter()
                .all(|start| start.first_request.is_some())
        );
        for split in 0..=6 {
            let mut terms = CommittedTerms::default();
            commit(&mut terms, 0, split);
            commit(&mut terms, split, 6);
            assert_eq!(terms.starts, whole.starts);
            // A restart goes through the log again.
            let mut terms = CommittedTerms::new(terms.starts);
            commit(&mut terms, split, 6);
            assert_eq!(terms.starts, whole.starts);
        }
    }

    #[test]
    fn a_request_after_a_snapshot_is_not_recorded_as_the_first_of_its_term() {
        let mut terms = CommittedTerms::default();
        commit(&mut terms, 0, 1);
        commit(&mut terms, 2, 3);
        assert_eq!(terms.starts[0].first_request, None);
    }

    #[test]
    fn only_the_latest_terms_are_kept() {
        let mut terms = CommittedTerms::default();
        commit(&mut terms, 0, 60);
        commit(&mut terms, 0, 3);
        let kept: Vec<_> = terms.starts.iter().map(|start| start.term.0).collect();
        assert_eq!(kept, Vec::from_iter(5..=20));
    }
}

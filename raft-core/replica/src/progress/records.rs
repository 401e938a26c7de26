//! The progress as a [`Database`](crate::Database) stores it. It is written with every batch, so
//! each session has a record of its own, and a commit writes only those that have changed.
//!
//! The record [`HEAD`] is an [`AppliedState`] without sessions. It has them only if a
//! [`Storage`](crate::Storage) implementation saved it.
//!
//! Databases limit the size of a value, and a commit that fails on all members would stop the
//! cluster for good. So a large session has no record under its id, but several *parts* under
//! ascending keys from [`FIRST_PART`] on. Each begins with the session's id.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use raft_core::{LogIndex, LogPosition};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::foreign::write_verified;
use super::{AppliedState, Owner, SessionState};
use crate::StateMachine;
use crate::collect::map_of;
use crate::outcome::SessionId;

/// The other keys are session ids. Those are log indexes, which begin at 1.
const HEAD: u64 = 0;
/// No log index is this large.
const FIRST_PART: u64 = 1 << 62;

/// The records that a commit changes.
type Changes = BTreeMap<u64, Option<Vec<u8>>>;

fn split_part(record: &[u8]) -> Option<(SessionId, &[u8])> {
    let (id, bytes) = record.split_first_chunk()?;
    Some((SessionId(LogIndex(u64::from_be_bytes(*id))), bytes))
}

impl<A: Clone + Serialize + DeserializeOwned> SessionState<A> {
    /// A result that cannot be serialized must not prevent the commit. Its command is recorded as
    /// having run.
    fn to_record(&self) -> io::Result<Vec<u8>> {
        self.encode().or_else(|_| {
            let mut session = self.clone();
            for (number, answer) in self.answers.iter() {
                if write_verified(answer).is_err() {
                    session.answers.remove(number);
                    session.lost.insert(number);
                }
            }
            session.encode().or_else(|_| {
                // Only the session around it has made a result too deep.
                session
                    .lost
                    .extend(self.answers.iter().map(|answer| answer.0));
                session.answers.remove_below(u64::MAX);
                session.encode()
            })
        })
    }
}

impl<A: Clone + Serialize + DeserializeOwned> AppliedState<A> {
    /// `None` if there are no records.
    pub(crate) fn from_records<S: StateMachine>(
        mut records: BTreeMap<u64, Vec<u8>>,
    ) -> io::Result<Option<Self>> {
        let Some(head) = records.remove(&HEAD) else {
            let error = "the database has lost a part of its progress: move it away, and the node rebuilds it from another member; \
                keep it if no other member has a database";
            return if records.is_empty() {
                Ok(None)
            } else {
                Err(io::Error::new(io::ErrorKind::InvalidData, error))
            };
        };
        let mut progress = Self::read::<S>(&*head)?;
        progress.track_all_sessions();
        for (key, record) in records.split_off(&FIRST_PART) {
            let (id, bytes) = split_part(&record).ok_or(io::ErrorKind::InvalidData)?;
            records.entry(id.0.0).or_default().extend_from_slice(bytes);
            progress.parts.insert(key, id);
        }
        for (key, session) in records {
            let id = SessionId(LogIndex(key));
            progress
                .sessions
                .insert(id, SessionState::decode(&session)?);
        }
        Ok(Some(progress))
    }

    /// Counts the present sessions as changed, and keeps track of further changes.
    pub(crate) fn track_all_sessions(&mut self) {
        self.changed = Some(self.sessions.keys().copied().collect());
    }

    /// The head, and the records of the changed sessions, with at most `part` bytes of a session in
    /// each.
    pub(crate) fn changed_records(
        &self,
        through: LogPosition,
        Owner { disk, cluster }: Owner,
        part: usize,
    ) -> io::Result<Changes> {
        let head = AppliedState::<A> {
            through: Some(through),
            disk,
            cluster,
            ..self.without_sessions()
        };
        let mut records = map_of([(HEAD, Some(head.encode()?))]);
        let mut keys = self
            .parts
            .keys()
            .next_back()
            .map_or(FIRST_PART, |last| last + 1)..;
        for id in self.changed.iter().flatten() {
            let outdated = self.parts.iter().filter(|(_, owner)| *owner == id);
            records.extend(outdated.map(|(key, _)| (*key, None)));
            let session = self.sessions.get(id).map(SessionState::to_record);
            let mut session = session.transpose()?;
            if let Some(large) = session.take_if(|record| record.len() > part) {
                let with_id = |bytes| Some([&id.0.0.to_be_bytes()[..], bytes].concat());
                let parts = large.chunks(part).map(with_id);
                records.extend(parts.zip(&mut keys).map(|(record, key)| (key, record)));
            }
            records.insert(id.0.0, session);
        }
        Ok(records)
    }

    /// Call this with the records that were stored, and with `None` for those that were deleted.
    pub(crate) fn records_stored<'a>(
        &mut self,
        records: impl Iterator<Item = (u64, Option<&'a Vec<u8>>)>,
    ) {
        for (key, record) in records.filter(|(key, _)| *key >= FIRST_PART) {
            match record.and_then(|record| split_part(record)) {
                Some((id, _)) => self.parts.insert(key, id),
                None => self.parts.remove(&key),
            };
        }
        self.changed = Some(BTreeSet::new());
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::files::tests::Text;

    /// It can be written, but not read.
    #[derive(Clone, Debug, PartialEq, Serialize, serde::Deserialize)]
    enum Answer {
        Fine,
        #[serde(skip_deserializing)]
        Unreadable,
    }

    fn open_session(progress: &mut AppliedState<Answer>, index: u64) -> SessionId {
        progress.applied.index = LogIndex(index);
        progress.open_session(index, None);
        SessionId(LogIndex(index))
    }

    const PART: usize = 200;

    fn commit(progress: &mut AppliedState<Answer>) -> Changes {
        let records = progress.changed_records(progress.applied, Owner::default(), PART);
        let records = records.unwrap();
        progress.records_stored(records.iter().map(|(key, record)| (*key, record.as_ref())));
        records
    }

    #[test]
    fn sessions_of_any_size_read_back_from_bounded_records_and_leave_none_behind() {
        fn holds(steps: Vec<(bool, u8, bool)>) {
            let mut progress = AppliedState::new();
            let mut stored = BTreeMap::new();
            progress.track_all_sessions();
            let ids = [1, 2].map(|index| open_session(&mut progress, index));
            let releases = [(false, 0, false), (true, 0, false)];
            for (step, (is_second, results, restarts)) in
                (0..).zip([&steps, &releases[..]].concat())
            {
                let first = step * 256;
                let session = progress.touch_session(ids[usize::from(is_second)], first);
                let answers = &mut session.unwrap().answers;
                (first..first + u64::from(results))
                    .for_each(|number| answers.insert(number, Answer::Fine));
                for (key, record) in commit(&mut progress) {
                    assert!(i64::try_from(key).is_ok());
                    match record {
                        Some(record) => stored.insert(key, record),
                        None => stored.remove(&key),
                    };
                }
                assert!(stored.values().all(|record| record.len() <= PART + 8));
                let read = AppliedState::<Answer>::from_records::<Text>(stored.clone());
                let mut read = read.unwrap().unwrap();
                read.through = None;
                assert_eq!(read.write().unwrap(), progress.write().unwrap());
                if restarts {
                    progress = read;
                }
            }
            assert!(stored.into_keys().eq(0..=2));
        }
        testkit::seeded::check(10, 100, holds as fn(_));
    }

    #[test]
    fn a_commit_writes_only_the_sessions_that_have_changed() {
        let mut progress = AppliedState::new();
        progress.track_all_sessions();
        let sessions = [1, 2, 3].map(|index| open_session(&mut progress, index));
        assert!(commit(&mut progress).into_keys().eq(0..=3));
        progress.advance(Duration::from_secs(3_000));
        progress.touch_session(sessions[1], 0);
        assert!(commit(&mut progress).into_keys().eq([0, 2]));
        progress.advance(Duration::from_secs(4_000));
        let deleted = commit(&mut progress)
            .into_iter()
            .filter(|change| change.1.is_none());
        assert!(deleted.map(|change| change.0).eq([1, 3]));
    }

    #[test]
    fn an_unreadable_result_is_stored_as_lost_and_prevents_an_image_until_it_is_released() {
        let mut progress = AppliedState::new();
        progress.track_all_sessions();
        let id = open_session(&mut progress, 1);
        let answers = &mut progress.touch_session(id, 0).unwrap().answers;
        answers.insert(1, Answer::Unreadable);
        answers.insert(2, Answer::Fine);
        let records = commit(&mut progress).into_iter();
        let records = records
            .map(|(key, record)| (key, record.unwrap()))
            .collect();
        let read = AppliedState::<Answer>::from_records::<Text>(records);
        let mut read = read.unwrap().unwrap();
        assert!(read.sessions[&id].lost.iter().eq(&[1]));
        assert!(read.sessions[&id].answers.iter().eq([(2, &Answer::Fine)]));
        assert!(read.write().is_err());
        read.touch_session(id, 2);
        assert!(read.write().is_ok());
    }
}

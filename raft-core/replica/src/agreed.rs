//! The record that all members keep beside the state: position, time, versions, and the answers of sessions.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

use raft_core::{LogPosition, NodeId, Term};
use serde::{Deserialize, Serialize};

use crate::error::ApplyError;
use crate::numbered::Numbered;
use crate::outcome::{Outcome, SessionId};
use crate::{StateMachine, value};

/// How long the members remember a session without requests, in the cluster's time.
const REMEMBERED: Duration = Duration::from_secs(3_600);

/// How many sessions the members remember. A new one replaces the one that was idle for longest.
const SESSIONS: usize = 10_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Agreed<A> {
    pub(crate) applied: LogPosition,
    pub(crate) time: Duration,
    pub(crate) version: u32,
    /// The version that each member knows.
    pub(crate) known: BTreeMap<NodeId, u32>,
    pub(crate) sessions: BTreeMap<SessionId, Answers<A>>,
    /// The fingerprint of the founding state from which this state descends. Images of older releases have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) founded: Option<u64>,
    /// After a restore: a term above those of the lost cluster. Each founder has its own, and no entry depends on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) least_term: Option<Term>,
    /// Only in the progress that a state machine saves, never in an image: the disk id of its data directory. 0.1.1 saved none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk: Option<u64>,
}

/// The answers that the owner of a session may still ask for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Answers<A> {
    /// The time of the latest request.
    used: Duration,
    /// The owner has all answers below this number.
    pub(crate) answered: u64,
    pub(crate) answers: Numbered<A>,
    /// The nonce of the request that opened the session, until its owner uses it. Older releases drop it, so no entry depends on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    nonce: Option<u64>,
    /// The member that has opened it. Older releases drop this too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    member: Option<NodeId>,
}

impl<A: Serialize + for<'a> Deserialize<'a>> Agreed<A> {
    pub(crate) fn new() -> Self {
        Agreed {
            applied: LogPosition::default(),
            time: Duration::ZERO,
            version: 1,
            known: BTreeMap::new(),
            sessions: BTreeMap::new(),
            founded: None,
            least_term: None,
            disk: None,
        }
    }

    pub(crate) fn read<S: StateMachine>(from: impl Read) -> io::Result<Self> {
        let progress: Self = value::read(from)?;
        if progress.version > S::VERSION {
            let version = progress.version;
            return Err(io::Error::other(ApplyError::TooOld { version }));
        }
        Ok(progress)
    }

    /// Bytes that [`Agreed::read`] takes.
    pub(crate) fn write(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        value::write(&mut bytes, self)?;
        value::read::<Self>(&*bytes).map_err(value::not_read_back)?;
        Ok(bytes)
    }

    /// The answers to a session that the members remember.
    pub(crate) fn answers_of(
        &mut self,
        session: SessionId,
        answered: u64,
    ) -> Option<&mut Answers<A>> {
        let now = self.time;
        let known = self.sessions.get_mut(&session)?;
        if now - known.used > REMEMBERED {
            return None;
        }
        (known.used, known.nonce) = (now, None);
        known.answered = known.answered.max(answered);
        known.answers.remove_below(known.answered);
        // An owner that is alive after all must learn that its session was ended.
        Some(known).filter(|known| known.answered < u64::MAX)
    }

    pub(crate) fn open_session(&mut self, nonce: u64, member: Option<NodeId>) -> Outcome<A> {
        self.forget_sessions();
        let session = SessionId(self.applied.index);
        let answers = Answers {
            used: self.time,
            answered: 0,
            answers: Numbered::new(),
            nonce: Some(nonce),
            member,
        };
        self.sessions.insert(session, answers);
        Outcome::Opened {
            nonce,
            session,
            version: self.version,
        }
    }

    /// The outcomes that the owner of a session may have missed, because a snapshot has replaced their entries.
    pub(crate) fn recall(&self, session: Option<SessionId>, nonce: u64) -> Vec<Outcome<A>>
    where
        A: Clone,
    {
        let Some(session) = session else {
            let mut sessions = self.sessions.iter();
            let opened = sessions.rfind(|(_, it)| it.nonce == Some(nonce));
            return Vec::from_iter(opened.map(|(session, _)| Outcome::Opened {
                nonce,
                session: *session,
                version: self.version,
            }));
        };
        let known = self.sessions.get(&session).into_iter();
        known
            .flat_map(|it| it.answers.iter())
            .map(|(number, answer)| Outcome::Answered {
                session,
                number,
                answer: answer.clone(),
            })
            .collect()
    }

    /// The earlier sessions of a member that still have answers.
    pub(crate) fn predecessors(&self, member: NodeId, of: SessionId) -> Vec<SessionId> {
        let earlier = self.sessions.range(..of);
        earlier
            .filter(|(_, it)| it.member == Some(member) && !it.answers.is_empty())
            .map(|(id, _)| *id)
            .collect()
    }

    /// Goes to the time of an entry. An idle session counts as forgotten anyway, so it is enough to drop them once a minute.
    pub(crate) fn advance(&mut self, time: Duration) {
        let before = self.time;
        self.time = time.max(before);
        if self.time.as_secs() / 60 > before.as_secs() / 60 {
            self.drop_idle_sessions();
        }
    }

    fn drop_idle_sessions(&mut self) {
        let now = self.time;
        self.sessions
            .retain(|_, session| now - session.used <= REMEMBERED);
    }

    /// Makes room for a new session. Only the log's order and time decide, so all members forget the same ones.
    fn forget_sessions(&mut self) {
        self.drop_idle_sessions();
        if self.sessions.len() >= SESSIONS {
            let sessions = self.sessions.iter();
            let idle = sessions.min_by_key(|(id, session)| (session.used, **id));
            if let Some(id) = idle.map(|(id, _)| *id) {
                self.sessions.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_goes_when_it_is_ended_or_idle_for_an_hour() {
        let mut agreed = Agreed::<()>::new();
        let session = SessionId(agreed.applied.index);
        agreed.open_session(7, None);
        assert!(agreed.answers_of(session, 1).is_some());
        assert!(agreed.answers_of(session, u64::MAX).is_none());
        assert!(agreed.answers_of(session, 1).is_none());
        agreed.advance(REMEMBERED);
        assert_eq!(agreed.sessions.len(), 1);
        agreed.advance(REMEMBERED + Duration::from_secs(60));
        assert!(agreed.sessions.is_empty());
    }
}

//! Cached results that another binary has written, with a type that this one cannot decode.
//!
//! Such a result must not keep a node from starting, and must not be dropped either, because its
//! command would then run a second time. So it is kept as an [`Opaque`] value and written back as
//! it was. The stored format stays the same, and a binary with the original type can still return
//! the result.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{AppliedState, SessionState};
use crate::numbered::Numbered;
use crate::value::{self, Opaque};

/// Serializes a value, and verifies that the next start can read it.
pub(super) fn write_verified<T: Serialize + DeserializeOwned>(value: &T) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    value::write(&mut bytes, value)?;
    value::read::<T>(&mut &*bytes).map_err(value::not_read_back)?;
    Ok(bytes)
}

impl SessionState<Opaque> {
    fn decode_results<A: DeserializeOwned>(self, is_tree: bool) -> SessionState<A> {
        let mut answers = Numbered::new();
        let mut foreign = self.foreign;
        for (number, result) in self.answers.iter() {
            match result.decode(is_tree) {
                Some(answer) => answers.insert(number, answer),
                None => _ = foreign.insert(number, result.clone()),
            }
        }
        SessionState {
            used: self.used,
            answered: self.answered,
            answers,
            nonce: self.nonce,
            member: self.member,
            lost: self.lost,
            foreign,
        }
    }

    fn add_foreign_results<A>(&mut self, of: &SessionState<A>) {
        for (number, result) in &of.foreign {
            self.answers.insert(*number, result.clone());
        }
    }
}

impl<A: Serialize + DeserializeOwned> SessionState<A> {
    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        value::read(&mut &*bytes).or_else(|_| {
            let opaque: SessionState<Opaque> = value::read_untyped(&mut &*bytes)?;
            Ok(opaque.decode_results(value::is_tree(bytes)))
        })
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let bytes = write_verified(self)?;
        if self.foreign.is_empty() {
            return Ok(bytes);
        }
        let mut opaque: SessionState<Opaque> = value::read_untyped(&mut &*bytes)?;
        opaque.add_foreign_results(self);
        write_verified(&opaque)
    }
}

impl<A: Serialize + DeserializeOwned> AppliedState<A> {
    pub(super) fn decode(bytes: &[u8]) -> io::Result<Self> {
        value::read(&mut &*bytes).or_else(|_| {
            let opaque: AppliedState<Opaque> = value::read_untyped(&mut &*bytes)?;
            let mut progress = opaque.without_sessions();
            for (id, session) in opaque.sessions {
                let session = session.decode_results(value::is_tree(bytes));
                progress.sessions.insert(id, session);
            }
            Ok(progress)
        })
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let bytes = write_verified(self)?;
        if self
            .sessions
            .values()
            .all(|session| session.foreign.is_empty())
        {
            return Ok(bytes);
        }
        let mut opaque: AppliedState<Opaque> = value::read_untyped(&mut &*bytes)?;
        for (session, own) in opaque.sessions.values_mut().zip(self.sessions.values()) {
            session.add_foreign_results(own);
        }
        write_verified(&opaque)
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;
    use crate::outcome::SessionId;

    /// No result of another type decodes as this one.
    #[derive(Clone, Debug, PartialEq, Serialize, serde::Deserialize)]
    enum Other {
        Only,
    }

    fn survives_another_binary<A>(result: A)
    where
        A: Clone + Debug + PartialEq + Serialize + DeserializeOwned,
    {
        let mut old = AppliedState::new();
        let id = SessionId(raft_core::LogIndex(0));
        old.open_session(7, None);
        let answers = &mut old.touch_session(id, 0).unwrap().answers;
        answers.insert(1, result.clone());

        let mut new = AppliedState::<Other>::decode(&old.write().unwrap()).unwrap();
        let session = new.touch_session(id, 0).unwrap();
        assert!(session.answers.is_empty() && session.has_lost_result(1));
        session.answers.insert(2, Other::Only);

        let record = SessionState::<A>::decode(&session.encode().unwrap()).unwrap();
        let back = AppliedState::<A>::decode(&new.write().unwrap()).unwrap();
        for session in [&record, &back.sessions[&id]] {
            assert_eq!(session.answers.get(1), Some(&result));
            assert!(session.has_lost_result(2));
        }
        assert!(!new.touch_session(id, 2).unwrap().has_lost_result(1));
    }

    #[test]
    fn a_result_of_another_type_is_passed_on_unchanged() {
        survives_another_binary(Some(Some(None::<u8>)));
        survives_another_binary((u128::MAX, 0.1_f32, std::net::Ipv4Addr::LOCALHOST));
        type Mixed = Vec<Result<(i64, Option<bool>), std::collections::BTreeMap<u64, String>>>;
        testkit::seeded::check(100, 8, survives_another_binary as fn(Mixed));
    }
}

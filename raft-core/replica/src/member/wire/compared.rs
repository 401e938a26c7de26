//! The result of a comparison, and the rule that decides which members differ.

use std::collections::BTreeSet;
use std::fmt;

use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::comparison::{Fingerprint, Response};
use crate::member::node_map::NodeMap;

/// The result of comparing the states of all members after one entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Comparison {
    /// The entry.
    pub index: LogIndex,
    /// All members, in the order of their ids.
    pub members: Vec<ComparedMember>,
}

/// One member in a [`Comparison`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ComparedMember {
    /// The member.
    pub id: NodeId,
    /// Whether it differs, or why it was not compared.
    pub result: Compared,
    /// The [`VERSION`](crate::StateMachine::VERSION) of its binary, if it has computed a
    /// fingerprint.
    pub version: Option<u32>,
    /// The hash of its state.
    pub fingerprint: Option<u64>,
}

/// What a [`Comparison`] has found for one member. All variants but the first two mean that it was
/// not compared.
// The order of the variants is part of the wire format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Compared {
    /// It shares its fingerprint with more than half of the compared members of its version.
    Equal,
    /// It does not. So if no fingerprint has such a majority, all members of that version differ.
    Differs,
    /// No other member of its version has computed a fingerprint.
    Alone,
    /// Its state machine does not implement [`pin_fingerprint`](crate::Database::pin_fingerprint).
    Unsupported,
    /// It has not responded, or has taken much longer than the others.
    Silent,
    /// It was writing a snapshot or still hashing, or had already passed the entry, in each of
    /// several attempts.
    Busy,
    /// It is waiting for the cluster's state, or for space to apply entries.
    NoState,
    /// Its state machine has returned an error, which that member has logged as
    /// `fingerprint_failed`.
    Failed,
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Compared::Equal => "equal",
            Compared::Differs => "differs",
            Compared::Alone => "not compared: no other member of its version has taken part",
            Compared::Unsupported => "not compared: it does not implement pin_fingerprint",
            Compared::Silent => "not compared: it has not responded in time",
            Compared::Busy => "not compared: it was busy with a snapshot or an earlier hash",
            Compared::NoState => "not compared: it is waiting for its state",
            Compared::Failed => "not compared: see fingerprint_failed in its log",
        })
    }
}

/// Why no comparison has taken place.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CompareError {
    /// This member has not reached a leader that can commit, within 60 election timeouts.
    #[error("this member reaches no leader that can commit: try again when it is ready")]
    NoLeader,
    /// The node only elects a leader.
    #[error("this node has no log, so it has no state to compare")]
    NoLog,
    /// 64 requests are already waiting.
    #[error("too many requests for a comparison are waiting: try again later")]
    Busy,
    /// The node has stopped.
    #[error("the node has stopped: see Handle::failure for any error")]
    Stopped,
}

// `main` prints the error that it returns with `Debug`, so that is the message, too.
impl fmt::Debug for CompareError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Comparison {
    pub(crate) fn of(index: LogIndex, responses: &NodeMap<Response>) -> Comparison {
        let count = |matches: &dyn Fn(Fingerprint) -> bool| {
            let all = responses.values().flatten();
            all.filter(|fingerprint| matches(**fingerprint)).count()
        };
        let judge = |own: Fingerprint| match count(&|fingerprint| {
            fingerprint.version == own.version
        }) {
            1 => Compared::Alone,
            compared if 2 * count(&|fingerprint| fingerprint == own) > compared => Compared::Equal,
            _ => Compared::Differs,
        };
        let member = |(id, response): (&NodeId, &Response)| ComparedMember {
            id: *id,
            result: response.map_or_else(|reason| reason, judge),
            version: response.ok().map(|fingerprint| fingerprint.version),
            fingerprint: response.ok().map(|fingerprint| fingerprint.hash),
        };
        let members = responses.iter().map(member).collect();
        Comparison { index, members }
    }

    /// The members whose states differ.
    pub fn differing(&self) -> Vec<NodeId> {
        self.with(Compared::Differs)
            .map(|member| member.id)
            .collect()
    }

    /// Whether all members were compared with each other, and are equal.
    pub fn is_equal(&self) -> bool {
        let version = self.members.first().and_then(|member| member.version);
        let is_equal =
            |member: &ComparedMember| member.result == Compared::Equal && member.version == version;
        self.members.iter().all(is_equal)
    }

    pub(crate) fn with(&self, result: Compared) -> impl Iterator<Item = &ComparedMember> {
        self.members
            .iter()
            .filter(move |member| member.result == result)
    }

    pub(crate) fn fingerprints(&self) -> usize {
        self.members
            .iter()
            .flat_map(|member| member.fingerprint)
            .count()
    }

    /// The members that are equal to a majority of the voters. A smaller group proves nothing,
    /// because its members may share a wrong state.
    pub(crate) fn confirmed(&self, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let is_confirmed = |own: &&ComparedMember| {
            let equal = self.with(Compared::Equal);
            let equal =
                equal.filter(|member| member.version == own.version && voters.contains(&member.id));
            2 * equal.count() > voters.len()
        };
        let equal = self.with(Compared::Equal);
        equal.filter(is_confirmed).map(|member| member.id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::Compared::{Alone, Differs, Equal, Silent};
    use super::*;

    /// Each member has a version and a hash. Version 0 is a silent member.
    fn compare(members: &[(u32, u64)]) -> Comparison {
        let response = |&(version, hash): &(u32, u64)| match version {
            0 => Err(Silent),
            _ => Ok(Fingerprint { version, hash }),
        };
        let responses = (0..).map(NodeId).zip(members.iter().map(response));
        Comparison::of(LogIndex(1), &responses.collect())
    }

    #[test]
    fn a_member_differs_unless_most_of_its_version_agree_with_it() {
        let cases: [(&[_], &[_]); 6] = [
            (&[(1, 7), (1, 7), (1, 7)], &[Equal, Equal, Equal]),
            (&[(1, 7), (1, 8), (1, 7)], &[Equal, Differs, Equal]),
            (&[(1, 7), (1, 8), (0, 0)], &[Differs, Differs, Silent]),
            (&[(1, 7), (2, 8), (1, 7)], &[Equal, Alone, Equal]),
            (&[(1, 7), (1, 7), (1, 8), (1, 8)], &[Differs; 4]),
            (&[(1, 7), (1, 7), (2, 8), (2, 8)], &[Equal; 4]),
        ];
        for (number, (members, expected)) in cases.into_iter().enumerate() {
            let comparison = compare(members);
            let results: Vec<_> = comparison
                .members
                .iter()
                .map(|member| member.result)
                .collect();
            assert_eq!(results, expected, "{members:?}");
            assert_eq!(comparison.is_equal(), number == 0, "{members:?}");
        }
    }

    #[test]
    fn two_of_five_that_are_equal_do_not_confirm_each_other() {
        let comparison = compare(&[(1, 7), (1, 7), (1, 7), (2, 8), (2, 8)]);
        let confirmed = comparison.confirmed(&(0..5).map(NodeId).collect());
        assert_eq!(confirmed, (0..3).map(NodeId).collect());
    }
}

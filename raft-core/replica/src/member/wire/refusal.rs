//! How a leader tells a follower why it refuses a membership change.
//!
//! From [`Level::CODES`](super::handshake::Level::CODES) on, it sends a code. Earlier releases exchange only text, and recognize an error
//! by a phrase in it, so their words are part of the wire format.

use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::member::change_error::ChangeError;

/// A [`ChangeError`] on the wire. The receiver reports the text if it does not know the code.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Refusal {
    code: u8,
    ids: Vec<NodeId>,
    text: String,
}

impl From<ChangeError> for Refusal {
    fn from(error: ChangeError) -> Refusal {
        let (code, ids) = match error {
            ChangeError::UnknownId(id) => (1, vec![id]),
            ChangeError::NotAMember(id) => (2, vec![id]),
            ChangeError::IdInUse(id, free) => (3, vec![id, free]),
            ChangeError::IsReadReplica(id) => (4, vec![id]),
            ChangeError::IsVoter(id) => (5, vec![id]),
            ChangeError::ShortPeerList(id) => (6, vec![id]),
            ChangeError::NoPermanentMajority(id) => (7, vec![id]),
            ChangeError::TooManyMembers => (8, vec![]),
            ChangeError::LastVoter => (9, vec![]),
            _ => (0, vec![]),
        };
        let text = error.to_string();
        Refusal { code, ids, text }
    }
}

impl From<Refusal> for ChangeError {
    fn from(refusal: Refusal) -> ChangeError {
        match (refusal.code, &refusal.ids[..]) {
            (1, &[id]) => ChangeError::UnknownId(id),
            (2, &[id]) => ChangeError::NotAMember(id),
            (3, &[id, free]) => ChangeError::IdInUse(id, free),
            (4, &[id]) => ChangeError::IsReadReplica(id),
            (5, &[id]) => ChangeError::IsVoter(id),
            (6, &[id]) => ChangeError::ShortPeerList(id),
            (7, &[id]) => ChangeError::NoPermanentMajority(id),
            (8, []) => ChangeError::TooManyMembers,
            (9, []) => ChangeError::LastVoter,
            _ => ChangeError::Refused(refusal.text),
        }
    }
}

/// The words of 0.1.3, for a follower without codes.
pub(super) fn released_text(error: &ChangeError) -> String {
    match error {
        ChangeError::IsVoter(id) => format!(
            "node {id} is a voter: remove it, and add it again with an empty data directory"
        ),
        _ => error.to_string(),
    }
}

/// The error that a leader without codes means by this text.
pub(super) fn from_released_text(text: String) -> ChangeError {
    let mut ids = text
        .split([' ', ','])
        .filter_map(|word| word.parse().ok().map(NodeId));
    let has = |phrase| text.contains(phrase);
    match (ids.next(), ids.next()) {
        (Some(id), _) if has(" was never a member") => ChangeError::UnknownId(id),
        (Some(id), _) if has(" is not a member") => ChangeError::NotAMember(id),
        (Some(id), Some(free)) if has(" is a member at another address") => {
            ChangeError::IdInUse(id, free)
        }
        (Some(id), _) if has(" is a read replica") => ChangeError::IsReadReplica(id),
        (Some(id), _) if has(" is a voter") => ChangeError::IsVoter(id),
        (Some(id), _) if has("its peers would") => ChangeError::ShortPeerList(id),
        // A leader of 0.1.2 has no promotion to a permanent voter, and names another remedy.
        _ if has("by restarting it") => ChangeError::Refused(text),
        (Some(id), _) if has("the permanent voters would no longer be") => {
            ChangeError::NoPermanentMajority(id)
        }
        _ if has("a cluster has at most") => ChangeError::TooManyMembers,
        _ if has("the last voter") => ChangeError::LastVoter,
        _ => ChangeError::Refused(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: NodeId = NodeId(7);
    const FREE: NodeId = NodeId(12);

    #[test]
    fn each_refusal_has_a_fixed_code_and_the_words_of_0_1_3() {
        let refusals = [
            (
                ChangeError::Refused("another reason".to_owned()),
                "another reason",
            ),
            (
                ChangeError::UnknownId(ID),
                "node 7 was never a member: LogStatus::members shows their ids",
            ),
            (
                ChangeError::NotAMember(ID),
                "node 7 is not a member: LogStatus::members shows their ids",
            ),
            (
                ChangeError::IdInUse(ID, FREE),
                "node 7 is a member at another address: choose another id, such as 12, or remove that node first if it does not vote yet",
            ),
            (
                ChangeError::IsReadReplica(ID),
                "node 7 is a read replica: use Handle::promote_member to make it a voter, or Handle::add_read_replica to keep it one",
            ),
            (
                ChangeError::IsVoter(ID),
                "node 7 is a voter: remove it, and add it again with an empty data directory",
            ),
            (
                ChangeError::ShortPeerList(ID),
                "node 7 runs with Start::Auto, and its peers would no longer be a majority of the voters, so they could bootstrap a \
                 second cluster: list all present and future voters there first",
            ),
            (
                ChangeError::NoPermanentMajority(ID),
                "without node 7, the permanent voters would no longer be a majority: first stop an extra node, or make one permanent \
                 with Handle::promote_member",
            ),
            (
                ChangeError::TooManyMembers,
                "a cluster has at most 64 members",
            ),
            (ChangeError::LastVoter, "the last voter cannot be removed"),
        ];
        for (code, (error, text)) in (0..).zip(refusals) {
            assert_eq!(released_text(&error), text);
            assert_eq!(from_released_text(text.to_owned()), error);
            let refusal = Refusal::from(error.clone());
            assert_eq!(refusal.code, code);
            assert_eq!(ChangeError::from(refusal), error);
        }
    }

    #[test]
    fn the_code_decides_and_an_unknown_one_leaves_the_text() {
        let text = "node 7 is a voter".to_owned();
        let refusal = |code| {
            ChangeError::from(Refusal {
                code,
                ids: vec![FREE],
                text: text.clone(),
            })
        };
        assert_eq!(refusal(1), ChangeError::UnknownId(FREE));
        assert_eq!(refusal(200), ChangeError::Refused(text.clone()));
    }

    /// A leader of 0.1.2 sends these texts.
    #[test]
    fn released_refusals_are_recognized() {
        let other_remedy = "without node 7, the permanent voters would no longer be a majority: first stop an extra node, or make \
                            one permanent by restarting it without --auto-scale";
        for (text, error) in [
            (
                "node 7 was never a member: raft members shows their ids",
                ChangeError::UnknownId(ID),
            ),
            (
                "node 7 is not a member: raft members shows their ids",
                ChangeError::NotAMember(ID),
            ),
            (
                "node 7 is a member at another address: choose another id, such as 12, or remove that node first if it does not vote yet",
                ChangeError::IdInUse(ID, FREE),
            ),
            (
                "node 7 is a read replica: use raft promote to make it a voter, or raft add --learner to keep it one",
                ChangeError::IsReadReplica(ID),
            ),
            (
                "node 7 is a voter: remove it, and add it again with an empty data directory",
                ChangeError::IsVoter(ID),
            ),
            (
                "node 7 runs with --auto, and its peers would no longer be a majority of the voters, so they could bootstrap a second \
                 cluster: list all present and future voters there first",
                ChangeError::ShortPeerList(ID),
            ),
            (other_remedy, ChangeError::Refused(other_remedy.to_owned())),
            (
                "a cluster has at most 64 members",
                ChangeError::TooManyMembers,
            ),
            ("the last voter cannot be removed", ChangeError::LastVoter),
        ] {
            assert_eq!(from_released_text(text.to_owned()), error);
        }
    }
}

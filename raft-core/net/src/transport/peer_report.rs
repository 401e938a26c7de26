//! The status reports that nodes request from each other for `raft status --all`. The core never
//! sees them.

use raft_core::state::RoleKind;
use raft_core::{LogIndex, NodeId, Term};
use serde::{Deserialize, Serialize};

use super::drop_reason::DropReason;

/// The first byte of a request and of a response. Core messages begin with lower values.
const REQUEST: u8 = 0x80;
const RESPONSE: u8 = 0x81;
/// The lowest first byte that no core message uses.
const FIRST_NON_CORE_KIND: u8 = 0x80;
/// The format version, which is the second byte of both.
const VERSION: u8 = 2;
/// The length of a request, and the maximum length of a response, so that responses cannot amplify
/// a flood.
const REQUEST_LEN: usize = 80;

/// The part of a node's status that fits into a datagram. The fields are encoded in this order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PeerReport {
    /// The node's role.
    #[serde(with = "crate::role")]
    pub role: RoleKind,
    /// The node's current term.
    pub term: Term,
    /// The leader of that term, if it is known.
    pub leader: Option<NodeId>,
    /// Whether the node is the active leader, and may do the leader's work.
    pub active: bool,
    /// The remaining time of the lease. 0 unless the node is active.
    pub lease_remaining_seconds: f64,
    /// Whether an operator has paused the node.
    pub paused: bool,
    /// Whether the node's driver reports that it is able to do the leader's work.
    pub fit: bool,
    /// Whether the node is a witness.
    pub witness: bool,
    /// How long it has been running.
    pub uptime_seconds: f64,
    /// How many voters the node can reach, including itself.
    pub voters_reachable: u8,
    /// The node's commit index, or 0 without a log.
    #[serde(default)]
    pub commit: LogIndex,
    /// The node's software version, in at most 20 bytes.
    pub version: String,
}

/// A request for a report, or the response to one.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ReportMessage {
    Request,
    Response(PeerReport),
}

pub(super) fn write(report_message: &ReportMessage, to: &mut Vec<u8>) {
    let mut buffer = [0; REQUEST_LEN];
    let [kind, version, rest @ ..] = &mut buffer;
    *version = VERSION;
    let length = match report_message {
        ReportMessage::Request => {
            *kind = REQUEST;
            REQUEST_LEN
        }
        ReportMessage::Response(report) => {
            *kind = RESPONSE;
            // The longest report fits, which a test below checks.
            2 + postcard::to_slice(report, rest).map_or(0, |written| written.len())
        }
    };
    to.extend(buffer.iter().take(length));
}

/// Decodes a request or a response. Returns `None` if the bytes may be a core message.
pub(super) fn read(bytes: &[u8]) -> Option<Result<ReportMessage, DropReason>> {
    let [kind, rest @ ..] = bytes else {
        return None;
    };
    if *kind < FIRST_NON_CORE_KIND {
        return None;
    }
    Some(match (*kind, rest) {
        (REQUEST, [VERSION, padding @ ..])
            if bytes.len() == REQUEST_LEN && padding.iter().all(|byte| *byte == 0) =>
        {
            Ok(ReportMessage::Request)
        }
        (RESPONSE, [VERSION, rest @ ..]) if bytes.len() <= REQUEST_LEN => {
            match postcard::take_from_bytes(rest) {
                Ok((report, [])) => Ok(ReportMessage::Response(report)),
                Ok(_) | Err(_) => Err(DropReason::Malformed),
            }
        }
        _ => Err(DropReason::Malformed),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn longest() -> PeerReport {
        PeerReport {
            role: RoleKind::Leader,
            term: Term(u64::MAX),
            leader: Some(NodeId(u64::MAX)),
            active: true,
            lease_remaining_seconds: f64::MAX,
            paused: true,
            fit: true,
            witness: true,
            uptime_seconds: f64::MAX,
            voters_reachable: u8::MAX,
            commit: LogIndex(u64::MAX),
            version: "10.100.10000-rc.1000".to_owned(),
        }
    }

    fn bytes(report_message: ReportMessage) -> Vec<u8> {
        let mut bytes = Vec::new();
        write(&report_message, &mut bytes);
        bytes
    }

    #[test]
    fn a_response_is_never_longer_than_its_request() {
        let response = bytes(ReportMessage::Response(longest()));
        assert!(
            response.len() <= bytes(ReportMessage::Request).len(),
            "{}",
            response.len()
        );
        assert_eq!(
            read(&response),
            Some(Ok(ReportMessage::Response(longest())))
        );
        assert_eq!(
            read(&bytes(ReportMessage::Request)),
            Some(Ok(ReportMessage::Request))
        );
    }

    /// This encoding is released. Changing it requires a new format version.
    #[test]
    fn golden_bytes() {
        let report = PeerReport {
            role: RoleKind::Follower,
            term: Term(300),
            leader: Some(NodeId(2)),
            active: false,
            lease_remaining_seconds: 0.0,
            paused: false,
            fit: true,
            witness: false,
            uptime_seconds: 1.5,
            voters_reachable: 3,
            commit: LogIndex(200),
            version: "0.1.0".to_owned(),
        };
        let mut expected = vec![
            129, 2, 0, 172, 2, 1, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 248, 63,
            3, 200, 1, 5,
        ];
        expected.extend(b"0.1.0");
        assert_eq!(bytes(ReportMessage::Response(report)), expected);
    }

    #[test]
    fn other_bytes_are_malformed_or_a_message_of_the_core() {
        for kind in 0..FIRST_NON_CORE_KIND {
            assert_eq!(read(&[kind, 1, 2]), None);
        }
        assert_eq!(read(&[]), None);
        let malformed = Some(Err(DropReason::Malformed));
        let request = bytes(ReportMessage::Request);
        let response = bytes(ReportMessage::Response(longest()));
        for whole in [&request, &response] {
            assert_eq!(read(&whole[..whole.len() - 1]), malformed);
            assert_eq!(read(&[&whole[..], &[0]].concat()), malformed);
            let mut newer = whole.clone();
            newer[1] = 3;
            assert_eq!(read(&newer), malformed);
        }
        let mut padded = request;
        padded[9] = 1;
        assert_eq!(read(&padded), malformed);
        assert_eq!(read(&[0xff; REQUEST_LEN]), malformed);
    }
}

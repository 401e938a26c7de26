//! The bytes that follow a heartbeat or its response in the same datagram, and tell the receiver the sender's progress.
//!
//! A follower that lags also lags in reading its stream, so the stream cannot tell it how far behind it is. Heartbeats are never queued.
//! Releases before 0.1.2 drop a datagram with a trailer, so only a peer whose handshake shows a later release gets one.

use std::time::Duration;

use raft_core::{LogIndex, Message};
use serde::{Deserialize, Serialize};

use super::header::Header;
use super::packet::Packet;

/// The format is postcard, so the order of variants and fields is fixed. Later releases may append fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Trailer {
    Leader {
        /// No later entry is committed.
        commit: LogIndex,
        /// How long the leader has recently taken to commit an entry.
        commit_time: Duration,
    },
    Follower(FollowerReport),
}

/// A follower's own account of its state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FollowerReport {
    pub(crate) applied: LogIndex,
    pub(crate) lag: Option<u64>,
    pub(crate) is_caught_up: bool,
}

/// The message in a [`Packet::Datagram`], and its trailer. `None` if either is malformed.
pub(crate) fn decode(datagram: &[u8]) -> Option<(Message, Option<(usize, Trailer)>)> {
    let (_, length) = Header::read(datagram)?;
    let (message, rest) = postcard::take_from_bytes(datagram.get(length..)?).ok()?;
    match (message, rest) {
        (_, []) => Some((message, None)),
        (Message::Heartbeat(_) | Message::HeartbeatResponse(_), _) => {
            let start = datagram.len() - rest.len();
            Some((message, Some((start, postcard::from_bytes(rest).ok()?))))
        }
        _ => None,
    }
}

impl Trailer {
    pub(crate) fn append_to(self, packet: &mut Packet) {
        if let Packet::Datagram(bytes) = packet
            && let Ok(longer) = postcard::to_extend(&self, Vec::from(bytes.clone()))
        {
            *bytes = longer.into();
        }
    }

    /// Removes the trailer of a packet. A malformed one stays, so that the packet is dropped.
    pub(crate) fn split_off(packet: &mut Packet) -> Option<Trailer> {
        let Packet::Datagram(bytes) = packet else {
            return None;
        };
        let (start, trailer) = decode(bytes)?.1?;
        bytes.truncate(start);
        Some(trailer)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{HeartbeatResponse, Round, Term, wire};

    use super::*;

    fn longest_response() -> (Message, Packet) {
        let message = Message::HeartbeatResponse(HeartbeatResponse {
            term: Term(u64::MAX),
            success: true,
            round: Round(u64::MAX),
            can_campaign: true,
            commit: LogIndex(u64::MAX),
        });
        let buffer = &mut [0; wire::MAX_LEN];
        let header = Header {
            cluster_id: 0,
            from: 0,
            to: 0,
            process: Some(0),
        };
        let bytes = header.before(wire::encode(&message, buffer));
        (message, Packet::Datagram(bytes.into()))
    }

    #[test]
    fn golden_bytes() {
        let leader = Trailer::Leader {
            commit: LogIndex(300),
            commit_time: Duration::new(2, 5),
        };
        let follower = Trailer::Follower(FollowerReport {
            applied: LogIndex(7),
            lag: Some(3),
            is_caught_up: true,
        });
        for (trailer, bytes) in [(leader, [0, 172, 2, 2, 5]), (follower, [1, 7, 1, 3, 1])] {
            let (message, plain) = longest_response();
            let mut packet = plain.clone();
            trailer.append_to(&mut packet);
            assert_eq!(packet.to_bytes(), [&plain.to_bytes()[..], &bytes].concat());
            assert_eq!(packet.message(), Some(message));
            // A later release may append a field.
            let longer = Packet::from_bytes([&packet.to_bytes()[..], &[9]].concat());
            for mut packet in [packet, longer.unwrap()] {
                assert_eq!(Trailer::split_off(&mut packet), Some(trailer));
                assert_eq!(packet, plain);
            }
        }
    }

    #[test]
    fn the_longest_trailer_fits_into_a_datagram() {
        let (_, mut packet) = longest_response();
        let (commit, commit_time) = (LogIndex(u64::MAX), Duration::MAX);
        Trailer::Leader {
            commit,
            commit_time,
        }
        .append_to(&mut packet);
        assert!(packet.size() <= Packet::MAX_DATAGRAM);
    }
}

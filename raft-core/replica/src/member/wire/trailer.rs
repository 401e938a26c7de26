//! The bytes that follow a heartbeat, its response or a vote in the same datagram. They tell the
//! receiver the sender's progress, and the cluster's time.
//!
//! A follower that lags also lags in reading its stream, so the stream cannot tell it how far
//! behind it is. Heartbeats are never queued.

use std::time::Duration;

use raft_core::{LogIndex, Message, Term};
use serde::{Deserialize, Serialize};

use super::assessment::Assessment;
use super::header::Header;
use super::packet::Packet;

/// The format is postcard, so the order of variants and fields is fixed. Later releases may append
/// fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Trailer {
    Leader {
        /// No later entry is committed.
        commit: LogIndex,
        /// How long the leader has recently taken to commit an entry.
        commit_time: Duration,
        /// It follows the other fields.
        #[serde(skip)]
        reading: Option<Reading>,
        /// It follows the reading. Without a reading it is left out, because it would pass for one.
        #[serde(skip)]
        assessment: Option<Assessment>,
    },
    Follower(FollowerReport),
    Voter(Reading),
}

/// The cluster's time by the clock of one leader. Any reading of a later term counts as later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Reading {
    pub(crate) term: Term,
    micros: u64,
}

impl Reading {
    pub(crate) fn new(term: Term, time: Duration) -> Reading {
        let micros = time.as_micros().try_into().unwrap_or(u64::MAX);
        Reading { term, micros }
    }

    pub(crate) fn time(self) -> Duration {
        Duration::from_micros(self.micros)
    }
}

/// A follower's own account of its state machine and its links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FollowerReport {
    pub(crate) applied: LogIndex,
    pub(crate) lag: Option<u64>,
    pub(crate) is_caught_up: bool,
    /// It follows the other fields, and is left out if it is the default.
    #[serde(skip)]
    pub(crate) election_health: ElectionHealth,
}

/// What would keep a follower from helping to elect a successor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ElectionHealth {
    /// The voters that it does not hear, with a bit for each slot.
    pub(crate) unheard: u64,
    pub(crate) cannot_vote: bool,
    /// The voters that it hears, but that do not hear it. It follows the other fields, and is left
    /// out if there are none.
    #[serde(skip)]
    pub(crate) deaf: u64,
}

/// The message in a [`Packet::Datagram`], and its trailer. `None` if either is malformed.
pub(crate) fn decode(datagram: &[u8]) -> Option<(Message, Option<(usize, Trailer)>)> {
    let (_, length) = Header::read(datagram)?;
    let (message, rest) = postcard::take_from_bytes(datagram.get(length..)?).ok()?;
    match (message, rest) {
        (_, []) => Some((message, None)),
        (
            Message::Heartbeat(_) | Message::HeartbeatResponse(_) | Message::RequestVoteResponse(_),
            _,
        ) => {
            let (mut trailer, appended) = postcard::take_from_bytes(rest).ok()?;
            match &mut trailer {
                Trailer::Leader {
                    reading,
                    assessment,
                    ..
                } => {
                    if let Ok((first, rest)) = postcard::take_from_bytes(appended) {
                        *reading = Some(first);
                        *assessment = postcard::from_bytes(rest).ok();
                    }
                }
                Trailer::Follower(report) => {
                    let (health, rest) = postcard::take_from_bytes(appended).unwrap_or_default();
                    let deaf = postcard::from_bytes(rest).unwrap_or_default();
                    report.election_health = ElectionHealth { deaf, ..health };
                }
                Trailer::Voter(_) => {}
            }
            Some((message, Some((datagram.len() - rest.len(), trailer))))
        }
        _ => None,
    }
}

impl Trailer {
    pub(crate) fn append_to(self, packet: &mut Packet) {
        let Packet::Datagram(bytes) = packet else {
            return;
        };
        let mut longer = Vec::from(bytes.clone());
        let written = match self {
            Trailer::Leader {
                reading: Some(reading),
                assessment: Some(assessment),
                ..
            } => postcard::to_extend(&(self, reading, assessment), &mut longer),
            Trailer::Leader {
                reading: Some(reading),
                ..
            } => postcard::to_extend(&(self, reading), &mut longer),
            Trailer::Follower(report) if report.election_health.deaf != 0 => {
                let health = report.election_health;
                postcard::to_extend(&(self, health, health.deaf), &mut longer)
            }
            Trailer::Follower(report) if report.election_health != ElectionHealth::default() => {
                postcard::to_extend(&(self, report.election_health), &mut longer)
            }
            _ => postcard::to_extend(&self, &mut longer),
        };
        if written.is_ok() {
            *bytes = longer.into();
        }
    }

    pub(crate) fn reading(self) -> Option<Reading> {
        match self {
            Trailer::Leader { reading, .. } => reading,
            Trailer::Follower(_) => None,
            Trailer::Voter(reading) => Some(reading),
        }
    }

    pub(crate) fn assessment(self) -> Option<Assessment> {
        match self {
            Trailer::Leader { assessment, .. } => assessment,
            Trailer::Follower(_) | Trailer::Voter(_) => None,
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
    use raft_core::message::{HeartbeatResponse, Round};
    use raft_core::{Term, wire};

    use super::*;
    use crate::member::wire::assessment::{Impairment, MAX_IMPAIRMENTS};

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
        let leader = |reading, assessment| Trailer::Leader {
            commit: LogIndex(300),
            commit_time: Duration::new(2, 5),
            reading,
            assessment,
        };
        let reading = Reading::new(Term(3), Duration::from_micros(8));
        let assessment = Assessment {
            spare: 1,
            impairments: [Some((2, Impairment::DiskFull)), None, None, None],
        };
        let follower = |unheard, deaf| {
            Trailer::Follower(FollowerReport {
                applied: LogIndex(7),
                lag: Some(3),
                is_caught_up: true,
                election_health: ElectionHealth {
                    unheard,
                    cannot_vote: unheard != 0,
                    deaf,
                },
            })
        };
        for (trailer, bytes) in [
            (leader(None, None), &[0, 172, 2, 2, 5][..]),
            (leader(Some(reading), None), &[0, 172, 2, 2, 5, 3, 8]),
            (
                leader(Some(reading), Some(assessment)),
                &[0, 172, 2, 2, 5, 3, 8, 1, 1, 2, 3, 0, 0, 0],
            ),
            (follower(0, 0), &[1, 7, 1, 3, 1]),
            (follower(4, 0), &[1, 7, 1, 3, 1, 4, 1]),
            (follower(0, 2), &[1, 7, 1, 3, 1, 0, 0, 2]),
            (Trailer::Voter(reading), &[2, 3, 8]),
        ] {
            let (message, plain) = longest_response();
            let mut packet = plain.clone();
            trailer.append_to(&mut packet);
            assert_eq!(packet.to_bytes(), [&plain.to_bytes()[..], bytes].concat());
            assert_eq!(packet.message(), Some(message));
            // A later release may append a field, after all that are optional.
            let appended: &[u8] = if trailer == follower(0, 0) {
                &[0, 0, 0, 9]
            } else if trailer == follower(4, 0) {
                &[0, 9]
            } else {
                &[9]
            };
            let longer = Packet::from_bytes([&packet.to_bytes()[..], appended].concat());
            for mut packet in [packet, longer.unwrap()] {
                assert_eq!(Trailer::split_off(&mut packet), Some(trailer));
                assert_eq!(packet, plain);
            }
        }
    }

    #[test]
    fn the_longest_trailer_fits_into_a_datagram() {
        let (_, mut packet) = longest_response();
        let commit = LogIndex(u64::MAX);
        let commit_time = Duration::MAX;
        Trailer::Leader {
            commit,
            commit_time,
            reading: Some(Reading::new(Term(u64::MAX), Duration::MAX)),
            assessment: Some(Assessment {
                spare: u8::MAX,
                impairments: [Some((u8::MAX, Impairment::Other)); MAX_IMPAIRMENTS],
            }),
        }
        .append_to(&mut packet);
        assert!(packet.size() <= Packet::MAX_DATAGRAM);
    }
}

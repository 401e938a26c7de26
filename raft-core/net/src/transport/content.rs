//! The payloads that a frame can carry, and their encoding.
//!
//! The payload is empty, a message encoded by `raft_core::wire`, or one of the following.
//!
//! | first byte | followed by | purpose |
//! |---|---|---|
//! | `0x80` | version 2, then zeros up to a total of 80 bytes | status request, for `raft status --all` |
//! | `0x81` | version 2, then a `PeerReport` in postcard | status response; no longer than the request, and at most 20 per second to each peer |
//! | `0x82` | version 1, then `HOST:PORT` | call |
//! | `0x83` | up to 128 bytes | `Packet::Datagram`: a message or a round-trip probe, with the member's header. A heartbeat or its response may have a trailer |
//! | `0x84` | CRC-32 of the whole handshake, fragment number from 0, fragment count, up to 420 bytes | `Packet::Hello`: a handshake of up to 4 KiB; retransmissions fill in lost fragments |
//! | `0x85` | 0 for a request or 1 for a response; a long probe pads the datagram to 1,200 bytes with zeros | MTU probe; the response has the same length and shares the rate limit of status responses |
//! | `0x86` | a node id in 8 bytes, then `ADDRESS:PORT` | referral |
//! | `0x87` | nothing | greeting, only over TCP |

use std::net::SocketAddr;

use bytes::Bytes;
use raft_core::{Message, NodeId, wire};
use raft_replica::files::MAX_TERM;
use raft_replica::member::Packet;

use super::drop_reason::DropReason;
use super::peer_report::{self as report, ReportMessage};
use super::pieces::Piece;
use crate::address::PeerAddress;

/// The maximum length of a datagram, in bytes. Every IPv6 path carries it without fragmentation.
pub const MAX_DATAGRAM: usize = 1200;

/// Precedes the frame of a call. This prefix and the next two look like an unknown version of QUIC,
/// which a receiver drops without a warning.
pub(super) const CALL_PREFIX: &[u8] = b"\xc0call";
/// The first two bytes of a call's payload: its kind and its version.
const CALL: [u8; 2] = [0x82, 1];
/// Precedes handshakes and probes.
pub(super) const DISGUISE_PREFIX: &[u8] = b"\xc0more";
/// Precedes a referral.
pub(super) const REFERRAL_PREFIX: &[u8] = b"\xc0near";
const DATAGRAM: u8 = 0x83;
const HANDSHAKE: u8 = 0x84;
const PROBE: u8 = 0x85;
const REFERRAL: u8 = 0x86;
const GREETING: u8 = 0x87;

/// The payload of a frame.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Content {
    Nothing,
    Message(Message),
    Report(ReportMessage),
    /// The address of the sender.
    Call(PeerAddress),
    Datagram(Bytes),
    Handshake(Piece),
    Probe(Probe),
    /// The address at which the sender reaches another node.
    Referral(NodeId, SocketAddr),
    /// Begins a TCP connection.
    Greeting,
}

/// An MTU probe, or the response to one, which has the same length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe {
    /// Whether the datagram is padded to [`MAX_DATAGRAM`] bytes, the size that streams need.
    pub is_long: bool,
    /// Whether this is a response.
    pub is_answer: bool,
}

impl Content {
    /// The bytes before the frame.
    pub(super) fn prefix(&self) -> &'static [u8] {
        match self {
            Content::Call(_) => CALL_PREFIX,
            Content::Referral(..) => REFERRAL_PREFIX,
            Content::Handshake(_) | Content::Probe(_) => DISGUISE_PREFIX,
            Content::Nothing
            | Content::Message(_)
            | Content::Report(_)
            | Content::Datagram(_)
            | Content::Greeting => &[],
        }
    }

    pub(super) fn write(&self, to: &mut Vec<u8>) {
        match self {
            Content::Nothing => {}
            Content::Greeting => to.push(GREETING),
            Content::Probe(probe) => to.extend([PROBE, probe.is_answer.into()]),
            Content::Message(message) => {
                to.extend_from_slice(wire::encode(message, &mut [0; wire::MAX_LEN]))
            }
            Content::Report(report_message) => report::write(report_message, to),
            Content::Call(address) => {
                to.extend(CALL);
                to.extend(address.to_string().bytes());
            }
            Content::Referral(id, address) => {
                to.push(REFERRAL);
                to.extend(id.0.to_le_bytes());
                to.extend(address.to_string().bytes());
            }
            Content::Datagram(bytes) => {
                to.push(DATAGRAM);
                to.extend_from_slice(bytes);
            }
            Content::Handshake(piece) => {
                to.push(HANDSHAKE);
                piece.write(to);
            }
        }
    }
}

pub(super) fn read_content(bytes: &[u8]) -> Result<Content, DropReason> {
    match bytes {
        [] => return Ok(Content::Nothing),
        // A later release may append fields.
        [GREETING, ..] => return Ok(Content::Greeting),
        [DATAGRAM, rest @ ..] if rest.len() <= Packet::MAX_DATAGRAM => {
            return Ok(Content::Datagram(Bytes::copy_from_slice(rest)));
        }
        [HANDSHAKE, rest @ ..] => {
            return Piece::read(rest)
                .map(Content::Handshake)
                .ok_or(DropReason::Malformed);
        }
        [PROBE, kind @ 0..=1, padding @ ..] => {
            let is_long = !padding.is_empty();
            let is_answer = *kind == 1;
            return Ok(Content::Probe(Probe { is_long, is_answer }));
        }
        [REFERRAL, rest @ ..] => return read_referral(rest).ok_or(DropReason::Malformed),
        _ => {}
    }
    if let Some(address) = bytes.strip_prefix(&CALL) {
        let address = str::from_utf8(address)
            .ok()
            .and_then(|text| text.parse().ok());
        return address
            .filter(PeerAddress::is_one_host)
            .map(Content::Call)
            .ok_or(DropReason::Malformed);
    }
    if let Some(report_message) = report::read(bytes) {
        return report_message.map(Content::Report);
    }
    let message = wire::decode(bytes).map_err(|_| DropReason::Malformed)?;
    // Accepting this term would leave no valid higher term for the next election.
    if message.term() >= MAX_TERM {
        return Err(DropReason::ImplausibleTerm);
    }
    Ok(Content::Message(message))
}

fn read_referral(bytes: &[u8]) -> Option<Content> {
    let (id, address) = bytes.split_first_chunk()?;
    let address = str::from_utf8(address).ok()?.parse().ok()?;
    let id = NodeId(u64::from_le_bytes(*id));
    PeerAddress::Address(address)
        .is_one_host()
        .then_some(Content::Referral(id, address))
}

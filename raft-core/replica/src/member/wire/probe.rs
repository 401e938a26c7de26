//! The datagram with which members measure their round trips, and tell each other the results.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The format is postcard, so the order of variants and fields is fixed. Later releases may append
/// fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Probe {
    pub(crate) kind: Kind,
    /// When the request was sent, by the clock of its sender. The response repeats it.
    pub(crate) sent_at: Duration,
    /// `None` until the sender has measured a majority.
    pub(crate) report: Option<Report>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Request,
    /// A request of the leader, which also asks the receiver to probe the other voters.
    Survey,
    Response,
}

/// A voter's own account of its links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) quorum_rtt: Duration,
    /// Whether its lease expires between two renewals, or would if it led.
    pub(crate) loses_lease: bool,
}

impl Probe {
    /// The first byte after the header. No message of the core begins with it.
    pub(crate) const MARK: u8 = 0x7f;

    pub(crate) fn encode(self) -> Vec<u8> {
        // Only a sequence without a length cannot be written, and there is none.
        postcard::to_vec(&(Probe::MARK, self)).unwrap_or_default()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Probe> {
        postcard::from_bytes(bytes.strip_prefix(&[Probe::MARK])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::wire::header::Header;
    use crate::member::wire::packet::Packet;

    fn probe(kind: Kind, time: Duration) -> Probe {
        let report = Report {
            quorum_rtt: time,
            loses_lease: true,
        };
        Probe {
            kind,
            sent_at: time,
            report: Some(report),
        }
    }

    #[test]
    fn golden_bytes() {
        for (kind, byte) in [(Kind::Request, 0), (Kind::Survey, 1), (Kind::Response, 2)] {
            let probe = probe(kind, Duration::new(2, 300));
            let bytes = [0x7f, byte, 2, 172, 2, 1, 2, 172, 2, 1];
            assert_eq!(probe.encode(), bytes);
            assert!(raft_core::wire::decode(&bytes).is_err());
            // A later release may append a field.
            assert_eq!(Probe::decode(&[&bytes[..], &[9]].concat()), Some(probe));
            assert_eq!(Probe::decode(&bytes[..9]), None);
        }
    }

    #[test]
    fn the_longest_probe_fits_into_a_datagram() {
        let content = probe(Kind::Survey, Duration::MAX).encode();
        assert!(Header::LENGTH + size_of::<u64>() + content.len() <= Packet::MAX_DATAGRAM);
    }
}

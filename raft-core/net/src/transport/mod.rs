//! Datagrams: frames, their seal, and their freshness.

mod content;
mod digest;
mod drop_reason;
mod frame;
mod freshness;
mod peer_report;
mod pieces;

use std::fmt;

use bytes::Bytes;
use raft_core::{Message, NodeId};

use crate::address::PeerAddress;
use crate::keys::Keyring;
use content::{CALL_PREFIX, Content, MORE_PREFIX};
use frame::{Body, Codec, Frame};
use freshness::{Freshness, Verdict};
use peer_report::Talk;
use raft_replica::files::Identity;

pub use content::{MAX_DATAGRAM, Probe};
pub use digest::TimingDigest;
pub use drop_reason::DropReason;
pub(crate) use frame::{BootId, Challenge};
pub use peer_report::PeerReport;
pub use pieces::Piece;
pub(crate) use pieces::Pieces;

/// The digest of a node that does not know the founding voters.
const UNKNOWN: [u8; 4] = [0; 4];

type Random = Box<dyn FnMut(&mut [u8]) + Send>;

/// The content of a datagram.
#[derive(Clone, Debug, PartialEq)]
pub enum Opened<'a> {
    /// A fresh message for the core.
    Message {
        /// Its sender, a peer.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A fresh [`Packet::Datagram`](raft_replica::member::Packet::Datagram).
    Datagram {
        /// Its sender, a peer.
        from: NodeId,
        /// Its content.
        bytes: Bytes,
    },
    /// A fresh piece of a hello.
    Hello {
        /// Its sender, a peer.
        from: NodeId,
        /// The piece.
        piece: Piece,
    },
    /// A fresh probe, or the answer to one.
    Probe {
        /// Its sender, a peer.
        from: NodeId,
        /// Its kind.
        probe: Probe,
    },
    /// A fresh frame without a message. It needs no answer.
    Empty {
        /// Its sender, a peer.
        from: NodeId,
    },
    /// A peer asks for this node's report. Answer it with [`Transport::seal_report`], within a rate limit.
    Question {
        /// Its sender, a peer.
        from: NodeId,
    },
    /// A fresh answer to [`Transport::seal_question`].
    Report {
        /// Its sender, a peer.
        from: NodeId,
        /// Its report.
        report: PeerReport,
    },
    /// An authentic frame that echoes none of our valid challenges: the peer has not learnt the current one, or the
    /// frame is a replay. Nothing was learnt from it.
    Stale {
        /// The sender that the frame names.
        from: NodeId,
        /// The answer. Send it to the *configured* address of `from` only. It is no longer than the frame.
        answer: &'a [u8],
    },
    /// Only count it.
    Dropped(DropReason),
}

/// Seals and opens the datagrams of one run of a node.
///
/// An [`Endpoint`](crate::Endpoint) has one, and also answers stale frames and renews the challenges.
pub struct Transport {
    timing: TimingDigest,
    founders: [u8; 4],
    boot: BootId,
    codec: Codec,
    freshness: Freshness,
    random: Random,
}

impl Transport {
    /// The transport of one run of a node of the cluster that these members founded. Without members, it joins a cluster
    /// whose founders it does not know.
    ///
    /// With `keys` it seals all frames and refuses unsealed ones; without keys it
    /// refuses sealed ones.
    ///
    /// `random` fills a buffer with unpredictable bytes for nonces, challenges and the boot id. Outside of tests they
    /// come from the operating system.
    pub fn new(
        identity: &Identity,
        timing: TimingDigest,
        keys: Option<Keyring>,
        random: impl FnMut(&mut [u8]) + Send + 'static,
    ) -> Transport {
        let mut random: Random = Box::new(random);
        let mut boot = [0; 4];
        random(&mut boot);
        let peers: Vec<NodeId> = identity.members().peers_of(identity.id()).collect();
        let mut freshness = Freshness::default();
        freshness.set_peers(&peers, &mut *random);
        Transport {
            timing,
            founders: digest::of_founders(identity.members().voters()),
            boot,
            codec: Codec::new(identity.cluster(), identity.id(), keys),
            freshness,
            random,
        }
    }

    /// A datagram with a message for `to`, or with `None` an empty frame that only carries our challenge. It has at
    /// most [`MAX_DATAGRAM`] bytes.
    #[must_use = "send it"]
    pub fn seal(&mut self, to: NodeId, message: Option<&Message>) -> &[u8] {
        let content = match message {
            Some(message) => Content::Message(*message),
            None => Content::Nothing,
        };
        self.seal_fresh(to, content)
    }

    /// A datagram with the content of a [`Packet::Datagram`](raft_replica::member::Packet::Datagram).
    #[must_use = "send it"]
    pub fn seal_datagram(&mut self, to: NodeId, bytes: Bytes) -> &[u8] {
        self.seal_fresh(to, Content::Datagram(bytes))
    }

    /// A datagram with a piece of a hello. A release without hellos counts it, and does not warn.
    #[must_use = "send it"]
    pub fn seal_hello(&mut self, to: NodeId, piece: Piece) -> &[u8] {
        self.seal_fresh(to, Content::Hello(piece))
    }

    /// A datagram with a probe. A release without probes counts it, and does not warn.
    #[must_use = "send it"]
    pub fn seal_probe(&mut self, to: NodeId, probe: Probe) -> &[u8] {
        self.seal_fresh(to, Content::Probe(probe))
    }

    /// Whether a datagram is for [`open`](Transport::open), although it begins like a packet of QUIC.
    pub(crate) fn is_disguised(datagram: &[u8]) -> bool {
        datagram.starts_with(MORE_PREFIX)
    }

    /// A datagram that asks `to` for its report. It is as long as the longest answer.
    #[must_use = "send it"]
    pub fn seal_question(&mut self, to: NodeId) -> &[u8] {
        self.seal_fresh(to, Content::Talk(Talk::Question))
    }

    /// A datagram with this node's report for `to`.
    #[must_use = "send it"]
    pub fn seal_report(&mut self, to: NodeId, report: PeerReport) -> &[u8] {
        self.seal_fresh(to, Content::Talk(Talk::Answer(report)))
    }

    fn seal_fresh(&mut self, to: NodeId, content: Content) -> &[u8] {
        let (_, echo) = self.freshness.challenges(to);
        self.seal_with(to, content, echo)
    }

    /// Opens a datagram. No datagram causes a panic or an unbounded allocation.
    pub fn open(&mut self, datagram: &[u8]) -> Opened<'_> {
        let bare = datagram.strip_prefix(MORE_PREFIX).unwrap_or(datagram);
        let frame = match self.authenticate(bare, false) {
            // The seal does not cover the prefix.
            Ok(frame) if datagram.strip_suffix(bare) == Some(frame.content.prefix()) => frame,
            Ok(_) => return Opened::Dropped(DropReason::Malformed),
            Err(reason) => return Opened::Dropped(reason),
        };
        let from = frame.from;
        match self.freshness.judge(from, &frame.body, &mut *self.random) {
            Verdict::Cloned => Opened::Dropped(DropReason::ClonedId),
            Verdict::Stale => Opened::Stale {
                from,
                answer: self.seal_with(from, Content::Nothing, frame.body.challenge),
            },
            Verdict::Fresh => match frame.content {
                Content::Message(message) => Opened::Message { from, message },
                Content::Datagram(bytes) => Opened::Datagram { from, bytes },
                Content::Hello(piece) => Opened::Hello { from, piece },
                Content::Probe(probe) => Opened::Probe { from, probe },
                Content::Nothing => Opened::Empty { from },
                Content::Talk(Talk::Question) => Opened::Question { from },
                Content::Talk(Talk::Answer(report)) => Opened::Report { from, report },
                Content::Call(_) => Opened::Dropped(DropReason::Malformed),
            },
        }
    }

    /// A call: a datagram that tells `to` the address of this node, even if `to` has never heard of it.
    #[must_use = "send it"]
    pub fn seal_call(&mut self, to: NodeId, address: &PeerAddress) -> &[u8] {
        self.seal_with(to, Content::Call(address.clone()), Challenge::default())
    }

    /// The sender of a call and its address. `None` if the datagram is no call. A call is authentic, but it may be a
    /// recording, so it changes nothing here.
    pub fn open_call(
        &mut self,
        datagram: &[u8],
    ) -> Option<Result<(NodeId, PeerAddress), DropReason>> {
        let frame = self.authenticate(datagram.strip_prefix(CALL_PREFIX)?, true);
        Some(frame.and_then(|frame| match frame.content {
            Content::Call(address) => Ok((frame.from, address)),
            _ => Err(DropReason::Malformed),
        }))
    }

    fn authenticate(
        &mut self,
        datagram: &[u8],
        admits_strangers: bool,
    ) -> Result<Frame, DropReason> {
        let admits = |id| admits_strangers || self.freshness.knows(id);
        let frame = self.codec.open(datagram, admits)?;
        let founders = frame.body.founders;
        if founders != self.founders && ![founders, self.founders].contains(&UNKNOWN) {
            return Err(DropReason::OtherVoters);
        }
        if frame.body.timing != self.timing {
            return Err(DropReason::OtherTiming);
        }
        Ok(frame)
    }

    /// The sender of the last datagram, if that was authentic.
    pub(crate) fn sender(&self) -> Option<NodeId> {
        self.codec.sender()
    }

    /// Takes the last sealed datagram without a copy. The next one is written into `spare`.
    pub(crate) fn take_sealed(&mut self, spare: Vec<u8>) -> Vec<u8> {
        self.codec.take_written(spare)
    }

    /// The id of this run.
    #[cfg(feature = "quic")]
    pub(crate) fn run(&self) -> BootId {
        self.boot
    }

    #[cfg(feature = "quic")]
    pub(crate) fn freshness(&self) -> &Freshness {
        &self.freshness
    }

    /// Draws the next nonces from a new seed, because the host's generator may cost a system call for each.
    pub(crate) fn seed_nonces(&mut self) {
        let seed = self.draw_seed();
        self.codec.seed_nonces(seed);
    }

    pub(crate) fn draw_seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        (self.random)(&mut seed);
        seed
    }

    /// Replaces the peers, at first the other founders. Those that stay need not get to know this node again.
    pub fn set_peers(&mut self, peers: &[NodeId]) {
        self.freshness.set_peers(peers, &mut *self.random);
    }

    /// Renews the challenges to all peers. The previous ones stay valid, older ones do not.
    pub fn renew_challenge(&mut self) {
        self.freshness.renew(&mut *self.random);
    }

    /// Replaces the keys. With `None` frames are unsealed from now on.
    pub fn replace_keys(&mut self, keys: Option<Keyring>) {
        self.codec.replace_keys(keys);
    }

    fn seal_with(&mut self, to: NodeId, content: Content, echo: Challenge) -> &[u8] {
        let (challenge, _) = self.freshness.challenges(to);
        let body = Body {
            boot: self.boot,
            timing: self.timing,
            founders: self.founders,
            challenge,
            echo,
        };
        self.codec.seal(to, &body, content, &mut *self.random)
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport")
            .field("codec", &self.codec)
            .finish_non_exhaustive()
    }
}

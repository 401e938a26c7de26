//! The datagram protocol: frame encoding, encryption and replay protection.
//!
//! In this API, to *seal* is to encrypt and authenticate a frame, and to *open* is the reverse. The
//! payload of a frame is delivered only if the frame is authentic, comes from a node with
//! compatible settings, and is fresh. Only calls and referrals need not be fresh.

mod content;
mod digest;
mod drop_reason;
mod frame;
mod freshness;
mod peer_report;
mod pieces;

use std::fmt;
use std::net::SocketAddr;

use bytes::Bytes;
use raft_core::{Message, NodeId};

use crate::address::PeerAddress;
use crate::keys::Keyring;
use content::{CALL_PREFIX, Content, DISGUISE_PREFIX, REFERRAL_PREFIX};
use frame::{Body, Codec, Frame};
use freshness::{Freshness, Verdict};
use peer_report::ReportMessage;
use raft_replica::files::Identity;

pub use content::{MAX_DATAGRAM, Probe};
pub use digest::TimingDigest;
pub use drop_reason::DropReason;
pub(crate) use frame::{BootId, Challenge};
pub use peer_report::PeerReport;
pub use pieces::Piece;
pub(crate) use pieces::Reassembly;

/// The digest sent by a node that does not know the initial voters.
const UNKNOWN_VOTERS: [u8; 4] = [0; 4];

type Random = Box<dyn FnMut(&mut [u8]) + Send>;

/// The result of authenticating and decoding a datagram. *Fresh* means that the frame echoes a
/// recent challenge of this node, so it is not an old replay.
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
    /// A fresh fragment of a handshake.
    Hello {
        /// Its sender, a peer.
        from: NodeId,
        /// The fragment.
        piece: Piece,
    },
    /// A fresh MTU probe, or the response to one.
    Probe {
        /// Its sender, a peer.
        from: NodeId,
        /// Its kind.
        probe: Probe,
    },
    /// A fresh frame without a payload. It needs no response.
    Empty {
        /// Its sender, a peer.
        from: NodeId,
    },
    /// A peer requests this node's status report. Respond with [`Transport::seal_report`], subject
    /// to a rate limit.
    Question {
        /// Its sender, a peer.
        from: NodeId,
    },
    /// A fresh response to [`Transport::seal_question`].
    Report {
        /// Its sender, a peer.
        from: NodeId,
        /// Its report.
        report: PeerReport,
    },
    /// An authenticated frame that echoes none of our valid challenges. Either the peer has not
    /// learned the current one, or the frame is a replay. It has changed no state.
    Stale {
        /// The sender that the frame names.
        from: NodeId,
        /// The response, which is no longer than the frame. Send it only to the *configured*
        /// address of `from`.
        answer: &'a [u8],
    },
    /// The datagram was rejected. The caller only needs to count it.
    Dropped(DropReason),
}

/// Encrypts and authenticates (*seals*) a node's outgoing datagrams, and verifies and decrypts
/// (*opens*) incoming ones.
///
/// Most users want an [`Endpoint`](crate::Endpoint), which contains a `Transport`, responds to
/// stale frames and renews the challenges.
pub struct Transport {
    timing: TimingDigest,
    initial_voters: [u8; 4],
    boot: BootId,
    codec: Codec,
    freshness: Freshness,
    /// The challenge in the latest stale frame, and its fragment of a handshake.
    stale_challenge: Challenge,
    stale_piece: Option<Piece>,
    random: Random,
}

impl Transport {
    /// Creates the transport for one process of a node. `identity` lists the cluster's initial
    /// members, or no members if the node is joining and does not know them.
    ///
    /// With `keys`, all frames are encrypted and unencrypted ones are rejected. Without keys,
    /// encrypted frames are rejected.
    ///
    /// `random` fills a buffer with unpredictable bytes for nonces, challenges and the boot id.
    /// Outside of tests, use the operating system's generator.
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
            initial_voters: digest::of_initial_voters(identity.members().voters()),
            boot,
            codec: Codec::new(identity.cluster(), identity.id(), keys),
            freshness,
            stale_challenge: Challenge::default(),
            stale_piece: None,
            random,
        }
    }

    /// Encodes a datagram of at most [`MAX_DATAGRAM`] bytes with a message for `to`. With `None`,
    /// the frame is empty and only carries our challenge.
    #[must_use = "send it"]
    #[doc(alias = "encrypt")]
    pub fn seal(&mut self, to: NodeId, message: Option<&Message>) -> &[u8] {
        let content = match message {
            Some(message) => Content::Message(*message),
            None => Content::Nothing,
        };
        self.seal_fresh(to, content)
    }

    /// Encodes a datagram with the content of a
    /// [`Packet::Datagram`](raft_replica::member::Packet::Datagram).
    #[must_use = "send it"]
    pub fn seal_datagram(&mut self, to: NodeId, bytes: Bytes) -> &[u8] {
        self.seal_fresh(to, Content::Datagram(bytes))
    }

    /// Encodes a datagram with a fragment of a handshake. A release that does not support
    /// handshakes drops it without a warning.
    #[must_use = "send it"]
    #[doc(alias = "handshake")]
    pub fn seal_hello(&mut self, to: NodeId, piece: Piece) -> &[u8] {
        self.seal_fresh(to, Content::Handshake(piece))
    }

    /// Encodes a datagram with an MTU probe. A release that does not support probes drops it
    /// without a warning.
    #[must_use = "send it"]
    pub fn seal_probe(&mut self, to: NodeId, probe: Probe) -> &[u8] {
        self.seal_fresh(to, Content::Probe(probe))
    }

    /// Whether a datagram has QUIC's fixed bit, and is no frame that only pretends to be QUIC.
    pub(crate) fn is_quic(datagram: &[u8]) -> bool {
        datagram.first().is_some_and(|first| first & 0x40 != 0)
            && !Transport::is_disguised(datagram)
            && !datagram.starts_with(CALL_PREFIX)
    }

    /// Whether a datagram belongs to [`open`](Transport::open) even though it starts like a QUIC
    /// packet.
    pub(crate) fn is_disguised(datagram: &[u8]) -> bool {
        datagram.starts_with(DISGUISE_PREFIX) || datagram.starts_with(REFERRAL_PREFIX)
    }

    /// Encodes a request for the status report of `to`. It is padded to the length of the longest
    /// response, to prevent amplification.
    #[must_use = "send it"]
    pub fn seal_question(&mut self, to: NodeId) -> &[u8] {
        self.seal_fresh(to, Content::Report(ReportMessage::Request))
    }

    /// Encodes a datagram with this node's status report for `to`.
    #[must_use = "send it"]
    pub fn seal_report(&mut self, to: NodeId, report: PeerReport) -> &[u8] {
        self.seal_fresh(to, Content::Report(ReportMessage::Response(report)))
    }

    fn seal_fresh(&mut self, to: NodeId, content: Content) -> &[u8] {
        let (_, echo) = self.freshness.challenges(to);
        self.seal_with(to, content, echo)
    }

    /// Authenticates and decodes a datagram. No input can cause a panic or an unbounded allocation.
    #[doc(alias = "decrypt")]
    pub fn open(&mut self, datagram: &[u8]) -> Opened<'_> {
        let bare = datagram.strip_prefix(DISGUISE_PREFIX).unwrap_or(datagram);
        let frame = match self.authenticate(bare, false) {
            // The prefix is not authenticated, so check that it matches the payload.
            Ok(frame) if datagram.strip_suffix(bare) == Some(frame.content.prefix()) => frame,
            Ok(_) => return Opened::Dropped(DropReason::Malformed),
            Err(reason) => return Opened::Dropped(reason),
        };
        let from = frame.from;
        match self.freshness.check(from, &frame.body, &mut *self.random) {
            Verdict::Cloned => Opened::Dropped(DropReason::ClonedId),
            Verdict::Stale => {
                self.stale_challenge = frame.body.challenge;
                self.stale_piece = match frame.content {
                    Content::Handshake(piece) => Some(piece),
                    _ => None,
                };
                let answer = self.seal_with(from, Content::Nothing, frame.body.challenge);
                Opened::Stale { from, answer }
            }
            Verdict::Fresh => match frame.content {
                Content::Message(message) => Opened::Message { from, message },
                Content::Datagram(bytes) => Opened::Datagram { from, bytes },
                Content::Handshake(piece) => Opened::Hello { from, piece },
                Content::Probe(probe) => Opened::Probe { from, probe },
                Content::Nothing => Opened::Empty { from },
                Content::Report(ReportMessage::Request) => Opened::Question { from },
                Content::Report(ReportMessage::Response(report)) => Opened::Report { from, report },
                Content::Call(_) | Content::Referral(..) | Content::Greeting => {
                    Opened::Dropped(DropReason::Malformed)
                }
            },
        }
    }

    /// Encodes a *call*: a datagram that announces this node's address to `to`, even if `to` does
    /// not know this node.
    #[must_use = "send it"]
    pub fn seal_call(&mut self, to: NodeId, address: &PeerAddress) -> &[u8] {
        self.seal_with(to, Content::Call(address.clone()), Challenge::default())
    }

    /// Authenticates a call, and returns its sender and the announced address. Returns `None` if
    /// the datagram is not a call. A call may be a replay, so it changes no state here.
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

    /// Encodes a datagram that tells `to` the address at which this node reaches the node `moved`.
    pub(crate) fn seal_referral(
        &mut self,
        to: NodeId,
        moved: NodeId,
        address: SocketAddr,
    ) -> &[u8] {
        self.seal_with(to, Content::Referral(moved, address), Challenge::default())
    }

    /// As [`open_call`](Transport::open_call), for a referral. Returns the node that it names, and
    /// that node's address.
    pub(crate) fn open_referral(
        &mut self,
        datagram: &[u8],
    ) -> Option<Result<(NodeId, SocketAddr), DropReason>> {
        let frame = self.authenticate(datagram.strip_prefix(REFERRAL_PREFIX)?, true);
        Some(frame.and_then(|frame| match frame.content {
            Content::Referral(id, address) => Ok((id, address)),
            _ => Err(DropReason::Malformed),
        }))
    }

    pub(crate) fn draw_nonce(&mut self) -> Challenge {
        freshness::first(&mut *self.random)
    }

    /// Encodes the greeting of a TCP connection. Its nonces take the place of the challenges.
    pub(crate) fn seal_greeting(&mut self, to: NodeId, nonce: Challenge, echo: Challenge) -> &[u8] {
        self.seal_body(to, Content::Greeting, nonce, echo)
    }

    /// Authenticates a greeting, whose sender need not be a peer. Returns the sender, its nonce and
    /// its echo.
    pub(crate) fn open_greeting(
        &mut self,
        record: &[u8],
    ) -> Result<(NodeId, Challenge, Challenge), DropReason> {
        let frame = self.authenticate(record, true)?;
        match frame.content {
            Content::Greeting => Ok((frame.from, frame.body.challenge, frame.body.echo)),
            _ => Err(DropReason::Malformed),
        }
    }

    /// Encodes an empty frame with the [trial challenge](crate::detour). A response echoes the
    /// stale frame that was opened last.
    pub(crate) fn seal_trial(&mut self, to: NodeId, is_response: bool) -> &[u8] {
        let challenge = self.freshness.trial(to, &mut *self.random);
        let echo = if is_response {
            self.stale_challenge
        } else {
            self.freshness.challenges(to).1
        };
        self.seal_body(to, Content::Nothing, challenge, echo)
    }

    pub(crate) fn take_stale_piece(&mut self) -> Option<Piece> {
        self.stale_piece.take()
    }

    /// Encodes a fragment of a handshake for the sender of the latest stale frame. That sender
    /// learns no valid challenge from it.
    pub(crate) fn seal_to_stranger(&mut self, to: NodeId, piece: Piece) -> &[u8] {
        let challenge = self.freshness.invalid_challenge(to);
        self.seal_body(
            to,
            Content::Handshake(piece),
            challenge,
            self.stale_challenge,
        )
    }

    pub(crate) fn forget_trial(&mut self, id: NodeId) {
        self.freshness.forget_trial(id);
    }

    /// Makes all frames of a peer stale until it has learned a new challenge.
    pub(crate) fn expire_challenges(&mut self, id: NodeId) {
        self.freshness.expire(id, &mut *self.random);
    }

    fn authenticate(
        &mut self,
        datagram: &[u8],
        admits_unknown_peers: bool,
    ) -> Result<Frame, DropReason> {
        let admits = |id| admits_unknown_peers || self.freshness.is_peer(id);
        let frame = self.codec.open(datagram, admits)?;
        let initial_voters = frame.body.initial_voters;
        if initial_voters != self.initial_voters
            && ![initial_voters, self.initial_voters].contains(&UNKNOWN_VOTERS)
        {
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

    /// Returns the last encoded datagram without copying it. `spare` becomes the buffer for the
    /// next one.
    pub(crate) fn take_encoded(&mut self, spare: Vec<u8>) -> Vec<u8> {
        self.codec.take_written(spare)
    }

    /// The boot id of this process.
    #[cfg(feature = "quic")]
    pub(crate) fn run(&self) -> BootId {
        self.boot
    }

    pub(crate) fn freshness(&self) -> &Freshness {
        &self.freshness
    }

    /// Reseeds the nonce generator. Nonces have their own generator because the driver's may cost a
    /// system call for each one.
    pub(crate) fn seed_nonces(&mut self) {
        let seed = self.draw_seed();
        self.codec.seed_nonces(seed);
    }

    pub(crate) fn draw_seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        (self.random)(&mut seed);
        seed
    }

    /// Replaces the set of peers, which starts as the other initial members. Peers that remain keep
    /// their challenges.
    pub fn set_peers(&mut self, peers: &[NodeId]) {
        self.freshness.set_peers(peers, &mut *self.random);
    }

    /// Renews the challenges to all peers. The previous challenges remain valid, and older ones
    /// expire.
    pub fn renew_challenge(&mut self) {
        self.freshness.renew(&mut *self.random);
    }

    /// Replaces the keys. With `None`, frames are sent unencrypted.
    pub fn replace_keys(&mut self, keys: Option<Keyring>) {
        self.codec.replace_keys(keys);
    }

    fn seal_with(&mut self, to: NodeId, content: Content, echo: Challenge) -> &[u8] {
        let (challenge, _) = self.freshness.challenges(to);
        self.seal_body(to, content, challenge, echo)
    }

    fn seal_body(
        &mut self,
        to: NodeId,
        content: Content,
        challenge: Challenge,
        echo: Challenge,
    ) -> &[u8] {
        let body = Body {
            boot: self.boot,
            timing: self.timing,
            initial_voters: self.initial_voters,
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

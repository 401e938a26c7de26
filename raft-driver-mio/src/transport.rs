//! Wraps `raft_net`'s datagram transport, using this crate's [`Status`] and [`Keyring`] types.

use raft_core::{Message, NodeId};
use raft_net::{DropReason, TimingDigest};
use raft_replica::files::Identity;

use crate::keys::Keyring;
use crate::status::Status;

/// The content of a decrypted datagram. A datagram is *fresh* if it echoes one of this node's current challenges, which proves that it is
/// not an old replay.
#[derive(Clone, Debug, PartialEq)]
pub enum Opened<'a> {
    /// A fresh message for the core.
    Message {
        /// Its sender, a peer.
        from: NodeId,
        /// The message.
        message: Message,
    },
    /// A fresh datagram without a message. It needs no response.
    Empty {
        /// Its sender, a peer.
        from: NodeId,
    },
    /// A peer requests this node's status report. Respond with [`Transport::seal_report`], subject to a rate limit.
    Question {
        /// Its sender, a peer.
        from: NodeId,
    },
    /// A fresh response to [`Transport::seal_question`].
    Report {
        /// Its sender, a peer.
        from: NodeId,
        /// Its status. Only some fields fit into a datagram; the others have their default values.
        status: Box<Status>,
    },
    /// An authenticated datagram that is not fresh. Either the peer has not learned the current challenge yet, or the datagram is a replay.
    /// Its content was ignored.
    Stale {
        /// The sender, according to the datagram.
        from: NodeId,
        /// A response with the current challenge. Send it only to the *configured* address of `from`. It is never longer than the datagram.
        answer: &'a [u8],
    },
    /// The datagram was rejected. Count it, and do not respond.
    Dropped(DropReason),
}

/// Encrypts and authenticates (seals) outgoing datagrams, and verifies and decrypts (opens) incoming ones.
///
/// A driver must do four things:
///
/// - Create a new transport each time the node starts.
/// - Send the response in [`Opened::Stale`] to the peer's configured address.
/// - Call [`renew_challenge`](Transport::renew_challenge) every few election timeouts.
/// - After that call, send an empty datagram to each peer that gets no other traffic.
///
/// ```
/// # use std::time::Duration;
/// use raft_core::{Config, Membership, Message, NodeId, Options, Term, TimeoutNow};
/// use raft_driver_mio::{Identity, Opened, TimingDigest, Transport};
///
/// let (one, two) = (NodeId(1), NodeId(2));
/// let timing = TimingDigest::new(&Config::new(one, Options::default())?, Duration::ZERO);
/// let members = Membership::new(&[one, two])?;
/// let transport = |id| {
///     let random = |buffer: &mut [u8]| getrandom::fill(buffer).expect("the system has no randomness");
///     Transport::new(&Identity::new("example", id, members.clone()), timing, None, random)
/// };
/// let (mut a, mut b) = (transport(one), transport(two));
///
/// let message = Message::TimeoutNow(TimeoutNow { term: Term(3), stopped: false });
/// let unheard = a.seal(two, Some(&message)).to_vec();
/// let Opened::Stale { answer, .. } = b.open(&unheard) else { panic!() };
/// assert_eq!(a.open(&answer.to_vec()), Opened::Empty { from: two });
/// let heard = a.seal(two, Some(&message)).to_vec();
/// assert_eq!(b.open(&heard), Opened::Message { from: one, message });
/// # Ok::<(), raft_core::ConfigError>(())
/// ```
///
/// `raft-core/docs/internals/transport.md` specifies the protocol.
#[derive(Debug)]
pub struct Transport(raft_net::Transport);

impl Transport {
    /// Creates the transport for one run of a node. `identity` lists the cluster's initial members, or none if the node is joining and does
    /// not know them.
    ///
    /// With `keys`, the transport encrypts all datagrams and rejects unencrypted ones. Without keys, it rejects encrypted ones.
    ///
    /// `random` must fill a buffer with unpredictable bytes, which are used for nonces, challenges and the boot id. Outside of tests, take
    /// them from the operating system.
    pub fn new(
        identity: &Identity,
        timing: TimingDigest,
        keys: Option<Keyring>,
        random: impl FnMut(&mut [u8]) + Send + 'static,
    ) -> Transport {
        Transport(raft_net::Transport::new(
            identity,
            timing,
            keys.map(|keys| keys.0),
            random,
        ))
    }

    /// Builds a datagram with a message for `to`. With `None`, the datagram carries only this node's challenge. It is at most
    /// [`MAX_DATAGRAM`](crate::MAX_DATAGRAM) bytes long.
    #[must_use = "send it"]
    pub fn seal(&mut self, to: NodeId, message: Option<&Message>) -> &[u8] {
        self.0.seal(to, message)
    }

    /// Builds a datagram that requests a status report from `to`. It is padded to the length of the longest response.
    #[must_use = "send it"]
    pub fn seal_question(&mut self, to: NodeId) -> &[u8] {
        self.0.seal_question(to)
    }

    /// Builds a datagram that reports this node's status to `to`.
    #[must_use = "send it"]
    pub fn seal_report(&mut self, to: NodeId, status: &Status) -> &[u8] {
        self.0.seal_report(to, status.into())
    }

    /// Verifies and decrypts a datagram. No input can cause a panic or an unbounded allocation.
    pub fn open(&mut self, datagram: &[u8]) -> Opened<'_> {
        use raft_net::Opened as Net;
        match self.0.open(datagram) {
            Net::Message { from, message } => Opened::Message { from, message },
            Net::Empty { from }
            | Net::Probe { from, .. }
            | Net::Datagram { from, .. }
            | Net::Hello { from, .. } => Opened::Empty { from },
            Net::Question { from } => Opened::Question { from },
            Net::Report { from, report } => Opened::Report {
                from,
                status: Box::new(report.into()),
            },
            Net::Stale { from, answer } => Opened::Stale { from, answer },
            Net::Dropped(reason) => Opened::Dropped(reason),
        }
    }

    /// Replaces the set of peers, which starts as the other initial members. Peers that remain need no new handshake.
    pub fn set_peers(&mut self, peers: &[NodeId]) {
        self.0.set_peers(peers);
    }

    /// Issues a new challenge for each peer. The previous challenge remains valid, but older ones expire.
    pub fn renew_challenge(&mut self) {
        self.0.renew_challenge();
    }

    /// Replaces the keys. With `None`, datagrams are no longer encrypted.
    pub fn replace_keys(&mut self, keys: Option<Keyring>) {
        self.0.replace_keys(keys.map(|keys| keys.0));
    }
}

//! The datagrams of `raft_net`, with the status and the key files of this crate.

use raft_core::{Message, NodeId};
use raft_net::{DropReason, TimingDigest};
use raft_replica::files::Identity;

use crate::keys::Keyring;
use crate::status::Status;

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
        /// Its status. A datagram has room for some fields only; the others have their defaults.
        status: Box<Status>,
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
/// A driver has four duties:
///
/// - Make a new transport for each run.
/// - Send the answer of [`Opened::Stale`] to the configured address of the peer.
/// - Call [`renew_challenge`](Transport::renew_challenge) every few election timeouts.
/// - After that call, send an empty frame to each peer that gets no other datagram.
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
/// `docs/transport.md` in the crate `raft-net` specifies the protocol.
#[derive(Debug)]
pub struct Transport(raft_net::Transport);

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
        Transport(raft_net::Transport::new(
            identity,
            timing,
            keys.map(|keys| keys.0),
            random,
        ))
    }

    /// A datagram with a message for `to`, or with `None` an empty frame that only carries our challenge. It has at
    /// most [`MAX_DATAGRAM`](crate::MAX_DATAGRAM) bytes.
    #[must_use = "send it"]
    pub fn seal(&mut self, to: NodeId, message: Option<&Message>) -> &[u8] {
        self.0.seal(to, message)
    }

    /// A datagram that asks `to` for its report. It is as long as the longest answer.
    #[must_use = "send it"]
    pub fn seal_question(&mut self, to: NodeId) -> &[u8] {
        self.0.seal_question(to)
    }

    /// A datagram with this node's status for `to`.
    #[must_use = "send it"]
    pub fn seal_report(&mut self, to: NodeId, status: &Status) -> &[u8] {
        self.0.seal_report(to, status.into())
    }

    /// Opens a datagram. No datagram causes a panic or an unbounded allocation.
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

    /// Replaces the peers, at first the other founders. Those that stay need not get to know this node again.
    pub fn set_peers(&mut self, peers: &[NodeId]) {
        self.0.set_peers(peers);
    }

    /// Renews the challenges to all peers. The previous ones stay valid, older ones do not.
    pub fn renew_challenge(&mut self) {
        self.0.renew_challenge();
    }

    /// Replaces the keys. With `None` frames are unsealed from now on.
    pub fn replace_keys(&mut self, keys: Option<Keyring>) {
        self.0.replace_keys(keys.map(|keys| keys.0));
    }
}

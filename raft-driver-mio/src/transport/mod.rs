//! Datagrams: frames, their seal, and their freshness.

mod digest;
mod drop_reason;
mod frame;
mod freshness;
mod keys;
mod peer_report;
pub(crate) mod resolve;
#[cfg(feature = "replication")]
pub(crate) mod streams;

use std::fmt;

use raft_core::{Message, NodeId};

use crate::status::Status;
use frame::{Body, BootId, Challenge, Codec, Content};
use freshness::{Freshness, Verdict};
use peer_report::Talk;
use raft_replica::files::Identity;

pub use digest::TimingDigest;
pub use drop_reason::DropReason;
pub use frame::MAX_DATAGRAM;
pub use keys::{KeyError, Keyring};
pub(crate) use peer_report::PeerReport;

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
#[doc = include_str!("../../docs/transport.md")]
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

    /// A datagram that asks `to` for its report. It is as long as the longest answer.
    #[must_use = "send it"]
    pub fn seal_question(&mut self, to: NodeId) -> &[u8] {
        self.seal_fresh(to, Content::Talk(Talk::Question))
    }

    /// A datagram with this node's status for `to`.
    #[must_use = "send it"]
    pub fn seal_report(&mut self, to: NodeId, status: &Status) -> &[u8] {
        self.seal_fresh(to, Content::Talk(Talk::Answer(status.into())))
    }

    fn seal_fresh(&mut self, to: NodeId, content: Content) -> &[u8] {
        let (_, echo) = self.freshness.challenges(to);
        self.seal_with(to, content, echo)
    }

    /// Opens a datagram. No datagram causes a panic or an unbounded allocation.
    pub fn open(&mut self, datagram: &[u8]) -> Opened<'_> {
        let freshness = &self.freshness;
        let frame = match self.codec.open(datagram, |id| freshness.knows(id)) {
            Ok(frame) => frame,
            Err(reason) => return Opened::Dropped(reason),
        };
        let founders = frame.body.founders;
        if founders != self.founders && ![founders, self.founders].contains(&UNKNOWN) {
            return Opened::Dropped(DropReason::OtherVoters);
        }
        if frame.body.timing != self.timing {
            return Opened::Dropped(DropReason::OtherTiming);
        }
        let from = frame.from;
        match self.freshness.judge(from, &frame.body, &mut *self.random) {
            Verdict::Cloned => Opened::Dropped(DropReason::ClonedId),
            Verdict::Stale => Opened::Stale {
                from,
                answer: self.seal_with(from, Content::Nothing, frame.body.challenge),
            },
            Verdict::Fresh => match frame.content {
                Content::Message(message) => Opened::Message { from, message },
                Content::Nothing => Opened::Empty { from },
                Content::Talk(Talk::Question) => Opened::Question { from },
                Content::Talk(Talk::Answer(report)) => {
                    let status = Box::new(report.into());
                    Opened::Report { from, status }
                }
            },
        }
    }

    /// The sender of the last datagram, if that was authentic.
    pub(crate) fn sender(&self) -> Option<NodeId> {
        self.codec.sender()
    }

    /// The keys for streams with the same peers.
    #[cfg(feature = "replication")]
    pub(crate) fn stream_keys(&self) -> streams::StreamKeys {
        self.codec.stream_keys()
    }

    /// What opens a connection to a peer.
    #[cfg(feature = "replication")]
    pub(crate) fn pass_to(&self, server: NodeId) -> streams::Pass {
        let (_, challenge) = self.freshness.challenges(server);
        streams::Pass {
            client: self.codec.me(),
            server,
            run: self.boot,
            challenge,
        }
    }

    /// What a peer may show to open a connection to us.
    #[cfg(feature = "replication")]
    pub(crate) fn passes_of(&self, client: NodeId) -> Vec<streams::Pass> {
        let server = self.codec.me();
        let valid = self.freshness.valid(client).into_iter();
        let pass = |(run, challenge)| streams::Pass {
            client,
            server,
            run,
            challenge,
        };
        valid.map(pass).collect()
    }

    /// The current run of a peer, once it was heard.
    #[cfg(feature = "replication")]
    pub(crate) fn run_of(&self, id: NodeId) -> Option<BootId> {
        self.freshness.run(id)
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

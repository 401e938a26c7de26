//! Passes on hints that the leader has failed, unless this node's hints have proved false.
//!
//! Each false hint can cost an election, so a transport that keeps losing its connections could
//! keep the cluster from working. A hint was false if the suspect still sends packets. The winner
//! of a needless election always finds that out, because the former leader responds to its
//! heartbeats. So each such election silences the hints of at least one node.

use super::{Node, Time};
use crate::event::Event;
use crate::types::NodeId;

/// After a false hint, a node ignores hints until it has had none for this many election timeouts.
const QUIET_TIMEOUTS: u32 = 600;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Hints<I> {
    /// A hint about the leader, which waits until the node next reads the clock.
    new: Option<NodeId>,
    trust: Trust<I>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Trust<I> {
    Full,
    /// The node has acted on a hint. A later packet of the suspect may come from a restarted
    /// process.
    OnTrial {
        suspect: NodeId,
        until: I,
    },
    /// The suspect has sent a packet since the node last read the clock.
    Refuted {
        until: I,
    },
    Lost {
        until: I,
    },
}

impl<I> Hints<I> {
    pub(super) fn new() -> Self {
        Hints {
            new: None,
            trust: Trust::Full,
        }
    }

    /// Whether [`Node::advance_hints`] has nothing to do.
    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.new.is_none() && matches!(self.trust, Trust::Full)
    }
}

impl<I: Time> Hints<I> {
    #[inline]
    pub(super) fn packet_received(&mut self, from: NodeId) {
        if let Trust::OnTrial { suspect, until } = self.trust
            && suspect == from
        {
            self.trust = Trust::Refuted { until };
        }
    }
}

impl<T, I: Time> Node<T, I> {
    /// Reports a hint that a peer has failed, such as a closed connection. If that peer leads, this
    /// node stops waiting for it, and an election begins as soon as a majority has done so.
    ///
    /// This needs [`Options::lease`](crate::Options::lease) to be zero, on this node and on the
    /// leader. A node also ignores hints in the term in which it was restored.
    ///
    /// The hint may be false, which costs at most an election. If the suspect sends a packet within
    /// an election timeout, the node ignores hints until it has had none for 600 election timeouts.
    pub fn suspect(&mut self, peer: NodeId) {
        if self.state().heeds_hint(peer) {
            self.hints.new = Some(peer);
        }
    }

    /// Returns whether the core was given a hint.
    #[cold]
    pub(super) fn advance_hints(&mut self, now: I) -> bool {
        let timeout = self.config().election_timeout();
        let lost = Trust::Lost {
            until: now + timeout * QUIET_TIMEOUTS,
        };
        let hints = &mut self.hints;
        hints.trust = match hints.trust {
            Trust::Refuted { until } if now < until => lost,
            Trust::OnTrial { until, .. } | Trust::Lost { until } if now < until => hints.trust,
            Trust::Full | Trust::OnTrial { .. } | Trust::Refuted { .. } | Trust::Lost { .. } => {
                Trust::Full
            }
        };
        let Some(peer) = hints.new.take() else {
            return false;
        };
        if let Trust::Lost { .. } = hints.trust {
            hints.trust = lost;
            return false;
        }
        hints.trust = Trust::OnTrial {
            suspect: peer,
            until: now + timeout,
        };
        self.engine.step(Event::Suspect { peer });
        true
    }
}

//! Whether a peer responds. There are three signs of life, and each caller chooses how old one may
//! be.
//!
//! Any message shows that its core runs, and a response to a heartbeat shows that it also hears
//! this leader. Followers send each other neither, so they rely on handshakes.

use std::time::Duration;

use raft_core::message::Round;
use raft_core::state::{Progress, Role};

use super::Peer;
use crate::member::times;
use crate::member::wire::handshake::Handshake;

/// Whether a peer responds to this leader's heartbeats.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Liveness {
    Responding,
    /// The term is too young to tell. An earlier term does not count, so an election does not hide
    /// a hung disk.
    Unknown,
    /// This includes every peer of a member that does not lead.
    Silent,
}

/// Whether a peer has told this leader that it would campaign.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Willingness {
    #[default]
    Unknown,
    Unwilling,
    /// It has said so since this time, without a gap of an election timeout.
    Since(Duration),
}

impl<'a> Peer<'a> {
    pub(super) fn is_within(self, at: Duration, timeouts: u32) -> bool {
        self.now <= at + timeouts * self.config.election_timeout()
    }

    /// When its latest message arrived.
    pub(crate) fn heard_at(self) -> Option<Duration> {
        Some(self.record().contact.as_ref()?.heard)
    }

    pub(crate) fn handshake_at(self) -> Option<Duration> {
        Some(self.handshakes.get(&self.id)?.1)
    }

    pub(crate) fn recent_handshake(self) -> Option<&'a Handshake> {
        let (handshake, at) = self.handshakes.get(&self.id)?;
        let lifetime = times::RECENT_HANDSHAKE_TIMEOUTS * self.config.election_timeout();
        (self.now < *at + lifetime).then_some(handshake)
    }

    /// Its replication progress, if this member leads.
    pub(crate) fn progress(self) -> Option<&'a Progress> {
        let Role::Leader(leader) = self.state.role() else {
            return None;
        };
        let slot = self.state.membership().slot_of(self.id)?;
        leader.replication.as_ref()?.progress.get(slot)
    }

    /// The latest round to which it has responded, if this member leads.
    pub(crate) fn answered(self) -> Option<Round> {
        let Role::Leader(leader) = self.state.role() else {
            return None;
        };
        let slot = self.state.membership().slot_of(self.id)?;
        Some(leader.answered.get(slot).copied().unwrap_or_default())
    }

    /// Judges by the heartbeats of the last so many election timeouts. They are counted, so that a
    /// leader that was suspended blames nobody.
    pub(crate) fn liveness(self, timeouts: u32) -> Liveness {
        let is_recent = |answered: &Round| {
            let missed = self.state.round().0.saturating_sub(answered.0);
            u128::from(missed) * self.config.heartbeat_interval().as_nanos()
                < (timeouts * self.config.election_timeout()).as_nanos()
        };
        match self.answered().filter(is_recent) {
            Some(Round(0)) => Liveness::Unknown,
            Some(_) => Liveness::Responding,
            None => Liveness::Silent,
        }
    }

    /// Whether this leader has no reason yet to give up on it.
    pub(crate) fn is_in_touch(self) -> bool {
        self.liveness(times::IN_TOUCH_TIMEOUTS) != Liveness::Silent
    }

    /// Whether it has shown that it responds fast enough to keep this leader in office.
    pub(crate) fn responds(self) -> bool {
        self.liveness(times::QUORUM_TIMEOUTS) == Liveness::Responding
    }

    /// Since when it has been willing to campaign, if it has confirmed that within an election
    /// timeout.
    pub(crate) fn willing_since(self) -> Option<Duration> {
        let confirmed = self.record().contact.as_ref()?.acknowledged?;
        match self.record().willingness {
            Willingness::Since(since) if self.is_within(confirmed, 1) => Some(since),
            _ => None,
        }
    }
}

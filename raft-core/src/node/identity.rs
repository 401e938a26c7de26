//! Keeps the logs of two clusters from mixing. Their entries can have equal terms and indexes, so
//! Raft would take one log for the other.
//!
//! Clusters that began with different members or states differ in their
//! [`ClusterId`](super::log::ClusterId). But a cluster that is bootstrapped again has the same id
//! as the earlier one. So the first entry of a log holds a random number, which becomes the
//! cluster's identity when that entry is committed. Every packet carries both.
//!
//! The invariant is that a node with a committed identity follows no leader whose first entry holds
//! another one.

use rand_core::Rng;

use super::data::Batch;
use super::random::SplitMix64;
use super::record::Content;
use super::{Next, Node, Packet, PacketRefusal, Time};
use crate::message::Message;
use crate::types::LogIndex;

/// What a node knows of its cluster's identity. The order of the variants is part of the encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "wire", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Identity {
    /// The cluster was bootstrapped before 0.3.0, or the node has not joined one yet.
    Absent,
    /// The log is empty.
    Unknown,
    /// That of the first entry in the log, which another leader may still replace.
    Proposed(u32),
    Committed(u32),
}

impl Identity {
    /// The identity of a node after it has replaced its log with a snapshot of this sender.
    pub(super) fn after_snapshot_from(self, sender: Identity) -> Identity {
        match (self, sender) {
            (Identity::Committed(_), _) => self,
            (_, Identity::Absent | Identity::Committed(_)) => sender,
            (_, Identity::Unknown | Identity::Proposed(_)) => Identity::Unknown,
        }
    }
}

impl<T, I: Time> Node<T, I> {
    /// Refuses a packet of another cluster.
    #[inline]
    pub(super) fn check_origin(&self, packet: &Packet) -> Result<(), PacketRefusal> {
        if packet.cluster == self.cluster && packet.identity == self.identity {
            return Ok(());
        }
        self.check_other_origin(packet)
    }

    #[cold]
    fn check_other_origin(&self, packet: &Packet) -> Result<(), PacketRefusal> {
        use Identity::{Absent, Committed, Proposed, Unknown};

        if packet.cluster.is_none() || self.cluster.is_none() {
            return Ok(());
        }
        let is_from_leader = matches!(
            packet.message(),
            Some(Message::Heartbeat(_) | Message::AppendEntries(_) | Message::TimeoutNow(_))
        );
        match (self.identity, packet.identity) {
            _ if packet.cluster != self.cluster => Err(PacketRefusal::OtherCluster),
            (Absent, _) | (_, Absent) | (Committed(_), Committed(_)) => {
                Err(PacketRefusal::OtherCluster)
            }
            (Committed(own), Proposed(theirs)) if own == theirs => Ok(()),
            // The sender has been replaced, or is the first leader of another cluster.
            (Committed(_), Unknown | Proposed(_)) if is_from_leader => Err(PacketRefusal::Stale),
            (Proposed(own), Proposed(theirs) | Committed(theirs))
                if own != theirs && self.seems_to_match(packet) =>
            {
                Err(PacketRefusal::OtherCluster)
            }
            // One of the two may lag.
            (Committed(_) | Unknown | Proposed(_), _) => Ok(()),
        }
    }

    /// Whether the packet names an entry whose index and term are also in this log. Within one
    /// cluster, the first entries would then be equal.
    fn seems_to_match(&self, packet: &Packet) -> bool {
        let Some(Message::AppendEntries(request)) = packet.message() else {
            return false;
        };
        let (before, term) = match request.prev_log.index {
            LogIndex(0) => (LogIndex(0), request.entries.term),
            index => (index.previous(), request.prev_log.term),
        };
        let own = self.log.after(before).next();
        own.is_some_and(|run| run.append.entries.term == term)
    }

    /// Notes the identity in the entries that begin the log. If they are this leader's own empty
    /// entry, it gets a new identity.
    #[cold]
    pub(super) fn propose_identity(&mut self, batch: &mut Batch, now: I) {
        let (Identity::Unknown | Identity::Proposed(_)) = self.identity else {
            return;
        };
        let content = batch.clone().pop();
        if let Some(bytes) = content.as_deref().and_then(<[u8]>::first_chunk) {
            self.identity = Identity::Proposed(u32::from_le_bytes(*bytes));
        } else if batch.count == 1 {
            // The length of the election protects a driver whose seed is not random, if its clock
            // is fine enough.
            let noise = self.candidacy.since_vote(now).as_nanos() as u64;
            let identity = SplitMix64(!self.seed ^ noise).next_u32();
            *batch = Batch::single(Some(&identity.to_le_bytes()));
            self.identity = Identity::Proposed(identity);
        }
    }

    /// Stores that the first entry is committed. The node would otherwise not know that after a
    /// restart.
    pub(super) fn commit_identity(&mut self) {
        if let Identity::Proposed(identity) = self.identity {
            self.identity = Identity::Committed(identity);
            let record = self.record(Content::HardState(self.hard));
            self.out.push_back(Next::Write(record));
            self.syncs.request();
        }
    }
}

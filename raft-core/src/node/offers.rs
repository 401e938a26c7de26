//! Sends the chunks of a snapshot to the followers that ask for them. The leader keeps the snapshot
//! only while somebody is asking.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;

use super::log::Snapshot;
use super::packet::{Body, Chunk, Nonce};
use super::{Node, PacketRefusal, Time};
use crate::membership::Membership;
use crate::types::{LogIndex, NodeId};

/// A leader frees its snapshot when nobody has asked for it for this many election timeouts, which
/// is four times a follower's longest wait.
const OFFER_TIMEOUTS: u32 = 4 << super::download::MAX_DOUBLINGS;

#[derive(Clone, PartialEq, Eq, Hash)]
struct Offer {
    /// Two snapshots of the same state may have different bytes, so the position does not identify
    /// them.
    nonce: Nonce,
    snapshot: Snapshot,
}

/// It outlasts a withdrawn offer, because a follower may still be copying that offer's file.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Interest<I> {
    /// The last entry of the oldest snapshot that was sent.
    index: LogIndex,
    /// `None` if a chunk was requested since the node last read the clock.
    deadline: Option<I>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Offers<I> {
    /// The followers that wait until the driver has captured its state.
    waiting: BTreeSet<NodeId>,
    offer: Option<Box<Offer>>,
    count: u64,
    interest: Option<Interest<I>>,
}

impl<I> Offers<I> {
    pub(super) fn new() -> Self {
        Offers {
            waiting: BTreeSet::new(),
            offer: None,
            count: 0,
            interest: None,
        }
    }

    #[inline]
    pub(super) fn is_wanted(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The last entry of the oldest snapshot that a follower may be receiving. It needs the later
    /// entries next.
    #[inline]
    pub(super) fn oldest(&self) -> Option<LogIndex> {
        Some(self.interest.as_ref()?.index)
    }
}

impl<T, I: Time> Node<T, I> {
    /// Sends the first chunk to the followers that have been waiting for a snapshot.
    pub(super) fn offer(&mut self, snapshot: &Snapshot) {
        if self.offers.is_wanted() {
            self.offers.count += 1;
            self.offers.offer = Some(Box::new(Offer {
                nonce: self.syncs.nonce(self.offers.count),
                snapshot: snapshot.clone(),
            }));
            for to in core::mem::take(&mut self.offers.waiting) {
                self.send_chunk(to, None);
            }
        }
    }

    /// A state that fits into one packet may name a file, which the driver deletes once it has
    /// stored a newer one.
    pub(super) fn withdraw_older_offer(&mut self, stored: LogIndex) {
        let may_be_deleted = |snapshot: &Snapshot| {
            snapshot.header.position.index < stored
                && snapshot.state.len() <= self.limits.packet_bytes
        };
        self.offers
            .offer
            .take_if(|offer| may_be_deleted(&offer.snapshot));
    }

    pub(super) fn expire_offer(&mut self, now: I) {
        let deadline = now + self.config().election_timeout() * OFFER_TIMEOUTS;
        let has_expired =
            |interest: &mut Interest<I>| *interest.deadline.get_or_insert(deadline) <= now;
        if self.offers.interest.take_if(has_expired).is_some() {
            self.offers.offer = None;
        }
    }

    pub(super) fn on_request_chunk(
        &mut self,
        from: NodeId,
        resume: Option<(Nonce, u64)>,
    ) -> Result<(), PacketRefusal> {
        if !self.syncs.is_start_durable() || self.offers.waiting.len() >= Membership::MAX_MEMBERS {
            return Err(PacketRefusal::Busy);
        }
        // A snapshot is of no use once the entries that follow it have been freed.
        self.offers
            .offer
            .take_if(|offer| offer.snapshot.header.position.index < self.log.base());
        if self.offers.offer.is_some() {
            self.send_chunk(from, resume);
        } else {
            self.offers.waiting.insert(from);
        }
        Ok(())
    }

    /// The chunk is empty if the offset is beyond the end of the state.
    fn send_chunk(&mut self, to: NodeId, resume: Option<(Nonce, u64)>) {
        let Some(offer) = &self.offers.offer else {
            return;
        };
        let Snapshot { header, state } = &offer.snapshot;
        let offset = resume
            .filter(|(nonce, _)| *nonce == offer.nonce)
            .and_then(|(_, offset)| usize::try_from(offset).ok())
            .unwrap_or(0);
        let bytes = state.slice(offset, self.limits.packet_bytes);
        let chunk = Chunk {
            snapshot: offer.nonce,
            header: (offset == 0).then(|| header.clone()),
            offset: offset as u64,
            is_last: offset.saturating_add(bytes.len()) == state.len(),
            bytes,
        };
        self.offers.interest = Some(Interest {
            index: self.offers.oldest().unwrap_or(header.position.index),
            deadline: None,
        });
        self.send(to, Body::Chunk(Box::new(chunk)));
    }
}

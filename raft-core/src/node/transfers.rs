//! Sends a snapshot to a follower, in chunks that fit into a packet.
//!
//! The follower requests one chunk after another, so a slow link is never flooded and a lost packet costs one chunk. The leader keeps the
//! snapshot only while somebody is asking for it.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::data::Data;
use super::log::{Header, Log, Snapshot};
use super::packet::{Body, Chunk, Nonce};
use super::{Node, PacketRefusal, Time};
use crate::action::{Action, LogAction};
use crate::event::Event;
use crate::membership::Membership;
use crate::types::{LogIndex, NodeId};

/// A follower repeats its request after one election timeout. On a slow link, that wait doubles at most this often.
const MAX_DOUBLINGS: u32 = 4;

/// A leader frees its snapshot when nobody has asked for it for this many election timeouts, which is longer than that wait.
const OFFER_TIMEOUTS: u32 = 4 << MAX_DOUBLINGS;

/// The entries after an offered snapshot stay in memory for this many further compactions. Otherwise, under steady writes, a slow transfer
/// would start over forever.
const MAX_POSTPONED: u32 = 8;

struct Offer<I> {
    /// Two snapshots of the same state may have different bytes, so the position does not identify them.
    nonce: Nonce,
    snapshot: Snapshot,
    /// `None` if a chunk was requested since the node last read the clock.
    deadline: Option<I>,
    /// How many compactions have kept the entries after this snapshot in memory.
    postponed: u32,
}

struct Download<I> {
    from: NodeId,
    /// `None` until the first chunk has arrived.
    snapshot: Option<(Nonce, Header)>,
    bytes: Vec<u8>,
    /// When to repeat the request. `None` if a chunk has arrived since the node last checked.
    repeat: Option<I>,
    doublings: u32,
    /// Whether the latest request was repeated.
    was_repeated: bool,
}

impl<I> Download<I> {
    fn request(&self) -> Body {
        Body::RequestChunk(
            self.snapshot
                .as_ref()
                .map(|(nonce, _)| (*nonce, self.bytes.len() as u64)),
        )
    }
}

pub(super) struct Transfers<I> {
    /// The followers that wait until the driver has captured its state.
    waiting: BTreeSet<NodeId>,
    offer: Option<Box<Offer<I>>>,
    offers: u64,
    download: Option<Box<Download<I>>>,
    /// The snapshots whose `InstallSnapshot` is pending in the engine.
    received: VecDeque<Snapshot>,
}

impl<I> Transfers<I> {
    pub(super) fn new() -> Self {
        Transfers {
            waiting: BTreeSet::new(),
            offer: None,
            offers: 0,
            download: None,
            received: VecDeque::new(),
        }
    }

    #[inline]
    pub(super) fn is_wanted(&self) -> bool {
        !self.waiting.is_empty()
    }

    #[inline]
    pub(super) fn has_offer(&self) -> bool {
        self.offer.is_some()
    }

    /// Whether the entries up to this one must stay in memory, for a follower that is receiving an older snapshot.
    pub(super) fn postpones_compaction(&mut self, through: LogIndex) -> bool {
        let Some(offer) = self
            .offer
            .as_mut()
            .filter(|it| it.snapshot.header.position.index < through)
        else {
            return false;
        };
        offer.postponed += 1;
        offer.postponed <= MAX_POSTPONED
    }

    #[inline]
    pub(super) fn cancel_download(&mut self) {
        self.download = None;
    }
}

impl<T, I: Time> Node<T, I> {
    /// Sends the first chunk to the followers that have been waiting for a snapshot.
    pub(super) fn offer(&mut self, snapshot: &Snapshot) {
        if self.transfers.is_wanted() {
            self.transfers.offers += 1;
            let nonce = self.syncs.nonce(self.transfers.offers);
            self.transfers.offer = Some(Box::new(Offer {
                nonce,
                snapshot: snapshot.clone(),
                deadline: None,
                postponed: 0,
            }));
            for to in core::mem::take(&mut self.transfers.waiting) {
                self.send_chunk(to, None);
            }
        }
    }

    /// A state that fits into one packet may name a file, which the driver deletes once it has stored a newer one.
    pub(super) fn withdraw_older_offer(&mut self, stored: LogIndex) {
        let may_be_deleted = |it: &Snapshot| {
            it.header.position.index < stored && it.state.len() <= self.limits.packet_bytes
        };
        self.transfers
            .offer
            .take_if(|it| may_be_deleted(&it.snapshot));
    }

    pub(super) fn expire_offer(&mut self, now: I) {
        let deadline = now + self.config().election_timeout() * OFFER_TIMEOUTS;
        self.transfers
            .offer
            .take_if(|it| *it.deadline.get_or_insert(deadline) <= now);
    }

    pub(super) fn on_request_chunk(
        &mut self,
        from: NodeId,
        resume: Option<(Nonce, u64)>,
    ) -> Result<(), PacketRefusal> {
        if !self.syncs.is_start_durable() || self.transfers.waiting.len() >= Membership::MAX_MEMBERS
        {
            return Err(PacketRefusal::Busy);
        }
        // A snapshot is of no use once the entries that follow it have been compacted.
        self.transfers
            .offer
            .take_if(|it| it.snapshot.header.position.index < self.log.base());
        if self.transfers.has_offer() {
            self.send_chunk(from, resume);
        } else {
            self.transfers.waiting.insert(from);
        }
        Ok(())
    }

    fn send_chunk(&mut self, to: NodeId, resume: Option<(Nonce, u64)>) {
        let Some(offer) = &mut self.transfers.offer else {
            return;
        };
        offer.deadline = None;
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
        self.send(to, Body::Chunk(Box::new(chunk)));
    }

    /// Starts a download, or repeats its latest request. The engine asks for this with every round of heartbeats.
    #[cold]
    pub(super) fn fetch(&mut self, from: NodeId, at_least: LogIndex, now: I) {
        if self
            .state()
            .log()
            .is_some_and(|log| log.has_base() && log.commit() >= at_least)
        {
            return;
        }
        let timeout = self.config().election_timeout();
        let Some(download) = self
            .transfers
            .download
            .as_mut()
            .filter(|it| it.from == from)
        else {
            let repeat = Some(now + timeout);
            let download = Download {
                from,
                snapshot: None,
                bytes: Vec::new(),
                repeat,
                doublings: 0,
                was_repeated: false,
            };
            self.send(from, download.request());
            self.transfers.download = Some(Box::new(download));
            return;
        };
        if now
            >= *download
                .repeat
                .get_or_insert(now + timeout * (1 << download.doublings))
        {
            download.doublings = MAX_DOUBLINGS.min(download.doublings + 1);
            (download.repeat, download.was_repeated) = (None, true);
            let request = download.request();
            self.send(from, request);
        }
    }

    pub(super) fn on_chunk(&mut self, from: NodeId, chunk: Chunk) -> Result<(), PacketRefusal> {
        if chunk.header.is_some() != (chunk.offset == 0)
            || (chunk.bytes.is_empty() && !chunk.is_last)
        {
            return Err(PacketRefusal::Impossible);
        }
        let download = self
            .transfers
            .download
            .as_mut()
            .filter(|it| it.from == from)
            .ok_or(PacketRefusal::Stale)?;
        let continues = download
            .snapshot
            .as_ref()
            .is_some_and(|(nonce, _)| *nonce == chunk.snapshot);
        match chunk.header {
            Some(header) if !continues => {
                (download.snapshot, download.bytes) = (Some((chunk.snapshot, header)), Vec::new())
            }
            None if continues && chunk.offset == download.bytes.len() as u64 => {}
            _ => return Err(PacketRefusal::Stale),
        }
        download.bytes.extend_from_slice(&chunk.bytes);
        if chunk.is_last {
            self.finish_download();
            return Ok(());
        }
        // The wait shrinks only if it was long enough. Otherwise every chunk on a slow link would be requested several times.
        if !core::mem::take(&mut download.was_repeated) {
            download.doublings = download.doublings.saturating_sub(1);
        }
        download.repeat = None;
        let request = download.request();
        self.send(from, request);
        Ok(())
    }

    fn finish_download(&mut self) {
        let Some(Download {
            snapshot: Some((_, header)),
            bytes,
            ..
        }) = self.transfers.download.take().map(|it| *it)
        else {
            return;
        };
        let event = Event::SnapshotReceived {
            position: header.position,
            members: Box::new(header.members.clone()),
        };
        let installs =
            |action: &Action| matches!(action, Action::Log(LogAction::InstallSnapshot { .. }));
        if self.engine.step(event).iter().any(installs) {
            self.transfers.received.push_back(Snapshot {
                header,
                state: Data::new(bytes),
            });
        }
    }

    #[cold]
    pub(super) fn install(&mut self) {
        if let Some(snapshot) = self.transfers.received.pop_front() {
            let log = Log::behind(&snapshot.header);
            self.load(Some(snapshot), log);
        }
    }
}

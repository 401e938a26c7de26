//! Fetches a snapshot from the leader, and installs it. The follower asks for each chunk, and
//! repeats a request after a silence.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use super::identity::Identity;
use super::log::{Header, Log, Snapshot};
use super::packet::{Body, Chunk, Nonce};
use super::window::Window;
use super::{Node, PacketRefusal, Time};
use crate::action::{Action, LogAction};
use crate::event::Event;
use crate::types::{LogIndex, NodeId};

/// A follower repeats its request after one election timeout. On a slow link, that wait doubles at
/// most this often.
pub(super) const MAX_DOUBLINGS: u32 = 4;

#[derive(Clone, PartialEq, Eq, Hash)]
struct Download<I> {
    from: NodeId,
    /// `None` until the first chunk has arrived.
    snapshot: Option<(Nonce, Header, Window)>,
    /// When to repeat the request. `None` if a chunk has arrived since the node last checked.
    repeat: Option<I>,
    doublings: u32,
    /// Whether the latest request was repeated.
    was_repeated: bool,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Downloads<I> {
    current: Option<Box<Download<I>>>,
    /// The snapshots whose `InstallSnapshot` is pending in the engine, each with the identity of
    /// its sender.
    received: VecDeque<(Snapshot, Identity)>,
}

impl<I> Downloads<I> {
    pub(super) fn new() -> Self {
        Downloads {
            current: None,
            received: VecDeque::new(),
        }
    }

    #[inline]
    pub(super) fn cancel(&mut self) {
        self.current = None;
    }

    fn of(&mut self, from: NodeId) -> Option<&mut Download<I>> {
        self.current
            .as_deref_mut()
            .filter(|download| download.from == from)
    }
}

impl<T, I: Time> Node<T, I> {
    /// Starts a download, or repeats its latest request. The engine asks for this with every round
    /// of heartbeats.
    #[cold]
    pub(super) fn fetch(&mut self, from: NodeId, at_least: LogIndex, now: I) {
        let log = self.state().log();
        if log.is_some_and(|log| log.has_base() && log.commit() >= at_least) {
            return;
        }
        let timeout = self.config().election_timeout();
        let Some(download) = self.downloads.of(from) else {
            self.downloads.current = Some(Box::new(Download {
                from,
                snapshot: None,
                repeat: Some(now + timeout),
                doublings: 0,
                was_repeated: false,
            }));
            return self.send(from, Body::RequestChunk(None));
        };
        let repeat = *download
            .repeat
            .get_or_insert(now + timeout * (1 << download.doublings));
        if now >= repeat {
            download.doublings = MAX_DOUBLINGS.min(download.doublings + 1);
            download.repeat = None;
            download.was_repeated = true;
            let snapshot = download.snapshot.as_ref();
            let resume =
                snapshot.and_then(|(nonce, _, window)| Some((*nonce, window.latest_request()?)));
            self.send(from, Body::RequestChunk(resume));
        }
    }

    pub(super) fn on_chunk(
        &mut self,
        from: NodeId,
        identity: Identity,
        chunk: Chunk,
    ) -> Result<(), PacketRefusal> {
        let is_first = chunk.offset == 0;
        if chunk.header.is_some() != is_first
            || (is_first && chunk.bytes.is_empty() && !chunk.is_last)
        {
            return Err(PacketRefusal::Impossible);
        }
        // The follower does not know where the state ends, so such chunks normally outlive the
        // download.
        let is_beyond_end = !is_first && chunk.bytes.is_empty();
        match self.add_chunk(from, chunk) {
            Err(PacketRefusal::Stale) if is_beyond_end => Ok(()),
            added => added.map(|()| self.continue_download(from, identity)),
        }
    }

    fn add_chunk(&mut self, from: NodeId, chunk: Chunk) -> Result<(), PacketRefusal> {
        let download = self.downloads.of(from).ok_or(PacketRefusal::Stale)?;
        // Even a duplicate shows that the link is busy, and not silent.
        download.repeat = None;
        let snapshot = download.snapshot.as_mut();
        match (
            snapshot.filter(|(nonce, ..)| *nonce == chunk.snapshot),
            chunk.header,
        ) {
            (None, Some(header)) => {
                let window =
                    Window::new(&chunk.bytes, chunk.is_last, self.limits.in_flight_bytes());
                download.snapshot = Some((chunk.snapshot, header, window));
            }
            (Some((.., window)), None) => window.add(chunk.offset, chunk.bytes, chunk.is_last)?,
            (None, None) | (Some(_), Some(_)) => return Err(PacketRefusal::Stale),
        }
        // The wait shrinks only if it was long enough. Otherwise every chunk on a slow link would
        // be requested several times.
        if !core::mem::take(&mut download.was_repeated) {
            download.doublings = download.doublings.saturating_sub(1);
        }
        Ok(())
    }

    /// Requests further chunks, or passes the complete snapshot to the core.
    fn continue_download(&mut self, from: NodeId, identity: Identity) {
        let Some(mut download) = self.downloads.current.take() else {
            return;
        };
        let Some((nonce, header, window)) = &mut download.snapshot else {
            return;
        };
        let Some(state) = window.take_state() else {
            while let Some(offset) = window.next_request() {
                self.send(from, Body::RequestChunk(Some((*nonce, offset))));
            }
            self.downloads.current = Some(download);
            return;
        };
        let event = Event::SnapshotReceived {
            position: header.position,
            members: Box::new(header.members.clone()),
        };
        let installs =
            |action: &Action| matches!(action, Action::Log(LogAction::InstallSnapshot { .. }));
        if self.engine.step(event).iter().any(installs) {
            let header = header.clone();
            self.downloads
                .received
                .push_back((Snapshot { header, state }, identity));
        }
    }

    #[cold]
    pub(super) fn install(&mut self) {
        if let Some((snapshot, sender)) = self.downloads.received.pop_front() {
            self.identity = self.identity.after_snapshot_from(sender);
            let log = Log::behind(&snapshot.header);
            self.load(Some(snapshot), log);
        }
    }
}

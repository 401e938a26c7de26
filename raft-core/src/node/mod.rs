//! [`Node`], and the types that appear in its errors and reports.
//!
//! # Why `Node` is safe
//!
//! `Node` and the member share the *engine*, which lets many writes share a sync. `engine/writes.rs` explains which actions may overtake a
//! sync. `Node` adds these rules:
//!
//! - **One record holds the snapshot, the vote and the remaining log**, so no crash can separate them.
//! - **Nothing that follows a vote or a received snapshot is executed until its record is durable.** The core learns of a snapshot before
//!   that, just as it learns of an entry before it is synced.
//! - **Each packet carries a hash of how its cluster began**, so that the logs of two clusters never mix. It cannot tell apart two clusters
//!   with the same addresses and initial state, or two that were converted from 0.1.8.
//! - **Commands are not forwarded to the leader.** A repeated packet would run one twice, which only the member's sessions prevent.
//!
//! `requests.rs` explains when a proposal has failed, `reads.rs` why reads are linearizable, and `packet.rs` how addresses travel.

mod data;
#[cfg(feature = "wire")]
mod encoding;
mod hints;
mod log;
mod network;
mod next;
mod packet;
mod random;
mod reads;
mod record;
mod requests;
mod snapshots;
mod syncs;
mod transfers;
#[cfg(feature = "serde")]
mod upgrade;

use alloc::collections::{BTreeMap, VecDeque};
use core::fmt;
use core::ops::{Add, Sub};
use core::time::Duration;

use crate::action::{Action, LogAction};
use crate::config::Config;
use crate::driver::Lease;
use crate::engine::{self, Engine};
use crate::event::Event;
use crate::message::{AppendEntries, Message};
use crate::report::TransferRefusal;
use crate::state::{RestoreError, RoleKind, State};
use crate::types::{HardState, LogIndex, LogPosition, NodeId};

pub use data::Data;
#[cfg(feature = "wire")]
pub use encoding::DecodeError;
pub use next::{Failure, Limits, Next, NodeReport, PacketRefusal};
pub use packet::Packet;
pub use record::{Record, RecordError};
pub use snapshots::SnapshotPoint;
#[cfg(feature = "serde")]
pub use upgrade::{OldLog, OldStorage};

use data::Batch;
use hints::Hints;
use log::{ClusterId, Log, Run, distance};
use random::SplitMix64;
use reads::Reads;
use record::{Content, Replayed};
use requests::Requests;
use snapshots::Snapshots;
use syncs::Syncs;
use transfers::Transfers;

/// The length of the longest address, in bytes.
pub const MAX_ADDRESS: usize = 255;

/// While a node waits for its vote or a snapshot to become durable, it drops packets once this many actions are pending.
const MAX_PENDING_ACTIONS: usize = 4_096;

/// The memory that the log needs for a batch of entries, apart from their bytes.
const BATCH_OVERHEAD: usize = 128;

/// A point in time, such as an `Instant`, or a [`Duration`] since the start.
pub trait Time: Copy + Ord + Add<Duration, Output = Self> + Sub<Output = Duration> {}

impl<I: Copy + Ord + Add<Duration, Output = I> + Sub<Output = Duration>> Time for I {}

type Core<I> = Engine<SplitMix64, I, Batch>;

/// A Raft node that owns its log. You write the transport, the storage and the state machine, and execute what [`next`](Node::next)
/// returns. The [crate's documentation](crate#running-a-log) shows the whole loop.
///
/// Commands and states are bytes, in an encoding of your choice. `T` is a *ticket*: any value that identifies a request, such as the sender
/// of a channel. Each ticket comes back exactly once, within about [`Limits::request_timeout`]. `I` is a point in time.
///
/// # Runtimes
///
/// Callback-based runtimes such as libuv need one function that executes what `Node::next` returns until it is `Wait`, and then sets a
/// timer. Call it at startup and after each input.
///
/// `Node` does no I/O, so thousands of nodes can share a socket, a disk and a timer wheel. To share a sync, write the records of all nodes,
/// sync once, and then call `synced` on those that had asked for it. When a heartbeat postpones a deadline, you can leave the old timer in
/// the wheel: when it fires, `next` returns the remaining time.
///
/// The entries since the last two snapshots stay in memory. The member of `raft-replica` can read older ones from disk.
///
/// # Acting as the leader
///
/// Stop long-running work when the [lease](crate#leadership-and-leases) expires. No action announces this, so after each
/// `NodeReport::Leadership`, pass `node.lease().term_and_end()` to the thread that does the work. To shut down without an outage, stop the
/// work, and then call [`transfer`](Node::transfer).
pub struct Node<T, I = Duration> {
    engine: Core<I>,
    limits: Limits,
    /// `None` until the node has joined its cluster.
    cluster: Option<ClusterId>,
    /// What `next` returns before anything else.
    out: VecDeque<Next<T>>,
    /// The hard state and the log, as of the latest record.
    hard: HardState,
    log: Log,
    syncs: Syncs,
    /// Whether the node drops packets, because its disk is not keeping up.
    is_stalled: bool,
    /// The last entry that may be applied, and the last one that was.
    commit: LogIndex,
    applied: LogPosition,
    /// The committed entries of one run that directly follow `applied`.
    applying: Batch,
    /// The remainder of a message that did not fit into one packet.
    rest: Option<(NodeId, AppendEntries)>,
    /// The addresses that senders have given, if they differ from those in the log.
    heard: BTreeMap<NodeId, Data>,
    requests: Requests<T, I>,
    reads: Reads<T, I>,
    hints: Hints<I>,
    snapshots: Snapshots,
    transfers: Transfers<I>,
}

impl<T, I: Time> Node<T, I> {
    /// Starts a node from all of its stored records, in order. For a first start, pass only [`Record::bootstrap`] or [`Record::joining`].
    /// Never do that because the records are missing: the node would forget its vote and the entries that it has acknowledged.
    ///
    /// The seed spreads the election timeouts, and may be any number. The node begins with a [`Rewrite`](Next::Rewrite) and a
    /// [`Sync`](Next::Sync), which remove a torn record and make durable what only the page cache held.
    ///
    /// # Errors
    ///
    /// [`RecordError`] if there are no records, if one is missing between others, or if they belong to another node. A node cannot notice
    /// that its last records are missing.
    pub fn restore(
        config: Config,
        limits: Limits,
        seed: u64,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<Self, RecordError> {
        let id = config.id();
        let Replayed {
            number,
            hard,
            snapshot,
            log,
        } = record::replay(id, records)?;
        let stored = log
            .stored(snapshot.as_ref().map(|it| &it.header))
            .map_err(RestoreError::Log);
        // Nodes and starts get different timeouts even if they all have the same seed.
        let rng = SplitMix64(seed ^ id.0.rotate_left(32) ^ number);
        let engine = stored.and_then(|stored| Engine::restore_with_log(config, hard, stored, rng));
        let mut node = Node {
            engine: engine.map_err(RecordError::Invalid)?,
            limits: limits.clamped(),
            cluster: None,
            out: VecDeque::new(),
            hard,
            log: Log::default(),
            syncs: Syncs::new(id, number),
            is_stalled: false,
            commit: LogIndex(0),
            applied: LogPosition::default(),
            applying: Batch::default(),
            rest: None,
            heard: BTreeMap::new(),
            requests: Requests::new(),
            reads: Reads::new(),
            hints: Hints::new(),
            snapshots: Snapshots::default(),
            transfers: Transfers::new(),
        };
        node.load(snapshot, log);
        Ok(node)
    }

    /// Returns the next thing to do. Execute it before you call this again. If the storage fails, drop the node and restore it.
    ///
    /// `now` must read a monotonic clock, and not return a cached time. For leases, that clock must keep counting while the machine is
    /// suspended.
    pub fn next(&mut self, now: impl Fn() -> I) -> Next<T> {
        self.append_proposals();
        loop {
            let next = if !self.out.is_empty() {
                self.out.pop_front()
            } else if self.applied.index < self.commit {
                self.apply()
            } else if self.syncs.begin() {
                Some(Next::Sync)
            } else if self.syncs.is_at_barrier() {
                self.is_stalled = self.engine.pending().len() > MAX_PENDING_ACTIONS;
                self.wait(Duration::MAX, &now)
            } else {
                self.poll_engine(&now)
            };
            if let Some(next) = next {
                return next;
            }
        }
    }

    #[inline]
    fn poll_engine(&mut self, now: impl Fn() -> I) -> Option<Next<T>> {
        if let Some((to, rest)) = self.rest.take() {
            return self.carry_out(
                Action::Send {
                    to,
                    message: Message::AppendEntries(rest),
                },
                now,
            );
        }
        match self.engine.next(&now) {
            engine::Next::CarryOut(action) => self.carry_out(action, now),
            engine::Next::Write(append, batch) => {
                // The log matches the leader's, so no snapshot is needed any more.
                self.transfers.cancel_download();
                let run = Run { append, batch };
                self.log.write(run.clone());
                Some(Next::Write(self.syncs.record(Content::Entries(run))))
            }
            engine::Next::Sync => {
                if self.syncs.request_for_engine() {
                    self.engine.synced();
                }
                None
            }
            engine::Next::Wait(time) => {
                self.is_stalled = self.syncs.is_running() && self.engine.is_stalled(now());
                self.wait(time, now)
            }
        }
    }

    #[inline]
    fn carry_out(&mut self, action: Action, now: impl Fn() -> I) -> Option<Next<T>> {
        match action {
            Action::Persist(hard) => {
                self.hard = hard;
                let record = self.syncs.record(Content::HardState(hard));
                self.syncs.request_barrier();
                return Some(Next::Write(record));
            }
            Action::Send { to, message } => {
                return Some(Next::Send {
                    to,
                    packet: Packet {
                        cluster: self.cluster,
                        body: self.pack(to, message)?,
                    },
                });
            }
            Action::Leadership(change) => {
                return Some(Next::Report(NodeReport::Leadership(change)));
            }
            Action::Report(report) => return Some(Next::Report(NodeReport::Raft(report))),
            Action::Log(LogAction::Commit { through }) => self.commit = through.index,
            Action::Log(LogAction::FetchSnapshot { from, at_least }) => {
                self.fetch(from, at_least.index, now())
            }
            Action::Log(LogAction::InstallSnapshot { .. }) => self.install(),
            // The engine sets the timers itself, and returns an append as a write.
            Action::Log(LogAction::Append(_)) | Action::Timer(_) => {}
        }
        None
    }

    /// Applies the next committed entry.
    #[inline]
    fn apply(&mut self) -> Option<Next<T>> {
        let mut is_change = false;
        if self.applying.count == 0 {
            let Some(Run { append, mut batch }) = self.log.after(self.applied.index).next() else {
                debug_assert!(false, "the engine commits only entries that it has written");
                self.commit = self.applied.index;
                return None;
            };
            batch.truncate(distance(self.applied.index, self.commit), usize::MAX);
            self.snapshots.grown = self
                .snapshots
                .grown
                .saturating_add(batch.bytes.len() + BATCH_OVERHEAD);
            (self.applying, self.applied.term, is_change) =
                (batch, append.entries.term, append.change.is_some());
        }
        self.applied.index = self.applied.index.next();
        let ticket = self.requests.settle(self.applied, &mut self.out);
        match self.applying.pop().filter(|_| !is_change) {
            Some(command) => Some(Next::Apply {
                index: self.applied.index,
                command,
                ticket,
            }),
            None => ticket.map(Next::Ready),
        }
    }

    /// Attends to snapshots, reads and deadlines, and returns how long to wait unless that has caused more work.
    #[inline]
    fn wait(&mut self, time: Duration, now: impl Fn() -> I) -> Option<Next<T>> {
        self.capture_if_due();
        let mut longest = self.config().election_timeout();
        if self.requests.is_waiting() && self.advance_requests(now()) {
            return None;
        }
        if !self.hints.is_idle() && self.advance_hints(now()) {
            return None;
        }
        if self.transfers.has_offer() {
            self.expire_offer(now());
        }
        if self.reads.is_waiting() {
            self.advance_reads(now());
            longest = self.config().heartbeat_interval();
        }
        self.out.is_empty().then(|| Next::Wait(time.min(longest)))
    }

    /// Reports that the records before the latest [`Next::Sync`] are durable.
    #[inline]
    pub fn synced(&mut self) {
        self.is_stalled = false;
        if self.syncs.end() {
            self.engine.synced();
        }
    }

    /// Starts to transfer leadership to a voter, or to the most up-to-date one, and returns that voter. Keep running the loop until
    /// [`state`](Node::state) names another leader. [`Event::TransferLeadership`] explains `stopped`, which is `true` unless you act on the
    /// [`lease`](Node::lease) and such work may still be running.
    ///
    /// # Errors
    ///
    /// [`TransferRefusal`] if this node does not lead, or has no suitable successor.
    pub fn transfer(
        &mut self,
        to: Option<NodeId>,
        stopped: bool,
    ) -> Result<NodeId, TransferRefusal> {
        self.append_proposals();
        let to = self.engine.raft().transfer_target(to)?;
        self.engine.step(Event::TransferLeadership {
            to: Some(to),
            stopped,
        });
        Ok(to)
    }

    /// Keeps this node from campaigning until [`resume`](Node::resume) or a restart. See [`Event::Pause`].
    pub fn pause(&mut self) {
        self.engine.step(Event::Pause);
    }

    /// Undoes [`pause`](Node::pause).
    pub fn resume(&mut self) {
        self.engine.step(Event::Resume);
    }

    /// The role, the leader and the members. They may be ahead of what [`next`](Node::next) has returned.
    #[inline]
    pub fn state(&self) -> &State {
        self.engine.raft().state()
    }

    /// The lease. Check it with a fresh clock reading immediately before you act as the leader outside the log.
    pub fn lease(&self) -> &Lease<I> {
        self.engine.lease()
    }

    #[inline]
    fn config(&self) -> &Config {
        self.engine.raft().config()
    }

    fn is_leader(&self) -> bool {
        self.state().role().kind() == RoleKind::Leader
    }
}

impl<T, I: Time> fmt::Debug for Node<T, I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("state", self.state())
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

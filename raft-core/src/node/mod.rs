//! [`Node`], and the types that appear in its errors and reports.
//!
//! # Why `Node` is safe
//!
//! `Node` and the member share the *engine*, which lets many writes share a sync.
//! `engine/writes.rs` explains which actions may overtake a sync. `Node` adds these rules:
//!
//! - **One record holds the snapshot, the vote and the remaining log**, so no crash can separate
//!   them.
//! - **Nothing that follows a vote or a received snapshot is executed until its record is
//!   durable.** The core learns of a snapshot before that, just as it learns of an entry before it
//!   is synced.
//! - **Each packet identifies its cluster**, so that the logs of two clusters do not mix.
//!   `identity.rs` explains how. Clusters from before 0.3.0 differ only by their initial addresses
//!   and state, and those that were converted from 0.1.8 not at all.
//! - **Commands are not forwarded to the leader.** A repeated packet would run one twice, which
//!   only the member's sessions prevent.
//!
//! `requests.rs` explains when a proposal has failed, `reads.rs` why reads are linearizable, and
//! `packet.rs` how addresses travel.

mod apply;
mod changes;
mod data;
mod dispatch;
mod download;
#[cfg(feature = "wire")]
mod encoding;
mod hints;
mod identity;
mod inputs;
mod journal;
mod log;
mod memory;
mod network;
mod next;
mod offers;
mod outbox;
mod outdated;
mod packet;
mod random;
mod reads;
mod record;
mod requests;
mod slow_syncs;
mod snapshots;
mod syncs;
#[cfg(feature = "serde")]
mod upgrade;
mod window;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use core::fmt;
use core::ops::{Add, Sub};
use core::time::Duration;

use crate::config::Config;
use crate::driver::Lease;
use crate::engine::Engine;
use crate::engine::journal::Entry;
use crate::event::Event;
use crate::membership::Membership;
use crate::report::TransferRefusal;
use crate::state::{Progress, RestoreError, Role, RoleKind, State};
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

use changes::PendingChange;
use data::Batch;
use download::Downloads;
use hints::Hints;
use identity::Identity;
use inputs::Inputs;
use log::{ClusterId, Log};
use memory::Memory;
use offers::Offers;
use outbox::Outbox;
use outdated::Outdated;
use random::SplitMix64;
use reads::Reads;
use record::Replayed;
use requests::Requests;
use slow_syncs::{Candidacy, SlowSyncs};
use snapshots::Snapshots;
use syncs::Syncs;

/// The length of the longest address, in bytes.
pub const MAX_ADDRESS: usize = 255;

/// A point in time, such as an `Instant`, or a [`Duration`] since the start.
pub trait Time: Copy + Ord + Add<Duration, Output = Self> + Sub<Output = Duration> {}

impl<I: Copy + Ord + Add<Duration, Output = I> + Sub<Output = Duration>> Time for I {}

type Core<I> = Engine<SplitMix64, I, Batch>;

/// A Raft node that owns its log. You write the transport, the storage and the state machine, and
/// execute what [`next`](Node::next) returns. The [crate's documentation](crate#running-a-log)
/// shows the whole loop.
///
/// Commands and states are bytes, in an encoding of your choice. `T` is a *ticket*: any value that
/// identifies a request, such as the sender of a channel. Each ticket comes back exactly once,
/// within about [`Limits::request_timeout`]. `I` is a point in time.
///
/// # Runtimes
///
/// Callback-based runtimes such as libuv need one function that executes what `Node::next` returns
/// until it is `Wait`, and then sets a timer. Call it at startup and after each input.
///
/// `Node` does no I/O, so thousands of nodes can share a socket, a disk and a timer wheel. To share
/// a sync, write the records of all nodes, sync once, and then call `synced` on those that had
/// asked for it. When a heartbeat postpones a deadline, you can leave the old timer in the wheel:
/// when it fires, `next` returns the remaining time.
///
/// The entries since the last two snapshots stay in memory, which by default is up to 32 MiB for
/// each node. Many nodes should share a budget with [`trim_log`](Node::trim_log) instead. The
/// member of `raft-replica` can read older entries from disk.
///
/// # Acting as the leader
///
/// Stop long-running work when the [lease](crate#leadership-and-leases) expires. No action
/// announces this, so after each `NodeReport::Leadership`, pass `node.lease().term_and_end()` to
/// the thread that does the work. To shut down without an outage, stop the work, and then call
/// [`transfer`](Node::transfer).
///
/// # Model checking
///
/// Clone a node only for testing or model checking. Two running clones could vote twice in a term.
///
/// Equal nodes return equal outputs for equal inputs and clock readings. The comparison includes
/// deadlines and counters, such as the number of the latest record. So two nodes that have reached
/// the same term and log in different ways are usually not equal.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Node<T, I = Duration> {
    engine: Core<I>,
    limits: Limits,
    /// `None` until the node has joined its cluster.
    cluster: Option<ClusterId>,
    identity: Identity,
    seed: u64,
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
    /// The members as of `applied`.
    members: Membership,
    /// The last entry that the driver's state includes already.
    in_state: LogIndex,
    /// The addresses that senders have given, if they differ from those in the log.
    heard: BTreeMap<NodeId, Data>,
    inputs: Inputs<T>,
    outbox: Outbox,
    requests: Requests<T, I>,
    /// The membership change that is not in the log yet.
    change: Option<Box<PendingChange<T, I>>>,
    /// The number of the latest change. It begins at the seed, so that a response from before a
    /// restart does not count.
    change_number: u64,
    reads: Reads<T, I>,
    hints: Hints<I>,
    candidacy: Candidacy<I>,
    outdated: Outdated,
    slow_syncs: SlowSyncs<I>,
    snapshots: Snapshots,
    memory: Memory,
    offers: Offers<I>,
    downloads: Downloads<I>,
}

impl<T, I: Time> Node<T, I> {
    /// Starts a node from all of its stored records, in order. For a first start, pass only
    /// [`Record::bootstrap`] or [`Record::joining`]. Never do that because the records are missing:
    /// the node would forget its vote and the entries that it has acknowledged.
    ///
    /// The seed should be random. It spreads the election timeouts, and tells a new cluster from an
    /// earlier one with the same addresses.
    ///
    /// The node begins with a [`Rewrite`](Next::Rewrite) and a [`Sync`](Next::Sync), which remove a
    /// torn record and make durable what only the page cache held. For a database, see
    /// [`keep_records`](Node::keep_records) and [`already_applied`](Node::already_applied).
    ///
    /// # Errors
    ///
    /// [`RecordError`] if there are no records, if one is missing between others, or if they belong
    /// to another node. A node cannot notice that its last records are missing. Its leader can, and
    /// then [reports](crate::Report::EntriesLost) that and sends the entries again.
    pub fn restore(
        config: Config,
        limits: Limits,
        seed: u64,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<Self, RecordError> {
        let id = config.id();
        let Replayed {
            number,
            identity,
            hard,
            snapshot,
            log,
        } = record::replay(id, records)?;
        let stored = log
            .stored(snapshot.as_ref().map(|snapshot| &snapshot.header))
            .map_err(RestoreError::Log);
        // Nodes and starts get different timeouts even if they all have the same seed.
        let seed = seed ^ id.0.rotate_left(32) ^ number;
        let rng = SplitMix64(seed);
        let engine = stored.and_then(|stored| Engine::restore_with_log(config, hard, stored, rng));
        let mut node = Node {
            engine: engine.map_err(RecordError::Invalid)?,
            limits: limits.clamped(),
            cluster: None,
            identity,
            seed,
            out: VecDeque::new(),
            hard,
            log: Log::default(),
            syncs: Syncs::new(id, number),
            is_stalled: false,
            commit: LogIndex(0),
            applied: LogPosition::default(),
            applying: Batch::default(),
            members: Membership::unknown(),
            in_state: LogIndex(0),
            heard: BTreeMap::new(),
            inputs: Inputs::new(),
            outbox: Outbox::default(),
            requests: Requests::new(),
            change: None,
            change_number: seed,
            reads: Reads::new(),
            hints: Hints::new(),
            candidacy: Candidacy::new(),
            outdated: Outdated::default(),
            slow_syncs: SlowSyncs::new(),
            snapshots: Snapshots::default(),
            memory: Memory::default(),
            offers: Offers::new(),
            downloads: Downloads::new(),
        };
        node.load(snapshot, log);
        Ok(node)
    }

    /// Reports that the records before the latest [`Next::Sync`] are durable.
    #[inline]
    pub fn synced(&mut self) {
        self.engine.journal.note(|| Entry::Synced);
        self.is_stalled = false;
        if core::mem::take(&mut self.slow_syncs.is_overdue) {
            self.allow_for_slow_syncs();
        }
        if self.syncs.end() {
            self.engine.synced();
        }
    }

    /// Starts to transfer leadership to a voter, or to the most up-to-date one, and returns that
    /// voter. Keep running the loop until [`state`](Node::state) names another leader.
    /// [`Event::TransferLeadership`] explains `stopped`, which is `true` unless you act on the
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
        while self.append_some_proposals() {}
        let to = self.engine.raft().transfer_target(to)?;
        self.engine.step(Event::TransferLeadership {
            to: Some(to),
            stopped,
        });
        Ok(to)
    }

    /// Keeps this node from campaigning until [`resume`](Node::resume) or a restart. See
    /// [`Event::Pause`].
    pub fn pause(&mut self) {
        self.engine.step(Event::Pause);
    }

    /// Undoes [`pause`](Node::pause).
    pub fn resume(&mut self) {
        self.engine.step(Event::Resume);
    }

    /// The role, the leader and the members. They may be ahead of what [`next`](Node::next) has
    /// returned.
    #[inline]
    pub fn state(&self) -> &State {
        self.engine.raft().state()
    }

    /// On the leader, how far a member's log is known to match, and how the leader sends it
    /// entries. Compare [`Progress::matched`] with the commit index of [`state`](Node::state).
    #[inline]
    pub fn progress(&self, id: NodeId) -> Option<&Progress> {
        let Role::Leader(leader) = self.state().role() else {
            return None;
        };
        let slot = self.state().membership().slot_of(id)?;
        leader.replication.as_ref()?.progress.get(slot)
    }

    /// The lease. Check it with a fresh clock reading immediately before you act as the leader
    /// outside the log.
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

//! Decides whether this data directory may take part in Raft: bootstrap, self-healing, and the
//! detection of old copies.
//!
//! # The problem
//!
//! Raft assumes that a voter never forgets a vote or an acknowledged entry. A node whose directory
//! is empty, damaged or restored from an old copy has forgotten both. If it simply returned under
//! its node id, it could vote twice in one term, or help a lagging node to win an election and
//! erase committed entries. An empty node also cannot tell a new cluster from one whose data it has
//! lost.
//!
//! # The approach
//!
//! The member treats such a directory as a *different node* that happens to have the same node id,
//! and hides this from the core:
//!
//! - Every directory has a random *disk id*.
//! - The *bootstrap record* lists the first disk of each node id. Its hash is the *cluster id*.
//! - The log holds an *incarnation* for each node id, which rises whenever that id moves to a new
//!   disk.
//!
//! Members exchange these facts in [handshakes](super::wire::handshake). Every other packet has a
//! [header](super::wire::header) with the cluster id and the incarnations of both ends, and the
//! [gate](super::gate) drops it if it comes from another cluster or a replaced disk, or is
//! addressed to another incarnation.
//!
//! A disk is *admitted* once the bootstrap record or a committed incarnation names it. Until then,
//! its member takes no part in Raft, and only sends handshakes. If all configured nodes are empty,
//! they bootstrap. Otherwise, with `Start::Auto`, its handshakes ask to rejoin.
//!
//! The [leader](super::membership::healer) then removes the node id from the membership, commits
//! its next incarnation, adds it as a learner, and promotes it when it has caught up. To Raft this
//! is an ordinary removal followed by an ordinary addition, so it needs a majority of the previous
//! voters, and that majority holds every committed entry.
//!
//! # The invariants
//!
//! 1. A handshake reports only what is on stable storage, so no crash can take it back.
//! 2. A node bootstraps only when *all* configured nodes are empty and report the same bootstrap
//!    record. These nodes are a majority of the voters, so a wiped minority cannot start a second
//!    cluster.
//! 3. The incarnation of a node id rises only while that id is not a member, and a disk is admitted
//!    only after its incarnation is committed. So no membership contains two disks of one id, and
//!    no other leader can give the same incarnation to another disk.
//! 4. A member counts votes and acknowledgements only from the incarnation in its own log. So a
//!    member that lags cannot take the replacement's vote for that of the previous disk.
//! 5. A replacement installs no snapshot from before its incarnation, in which it would find itself
//!    as a voter.
//! 6. The previous disk never receives the entry that raises the incarnation, and that entry is
//!    committed before the replacement can campaign. From then on, the previous disk's log is too
//!    short to win an election.
//! 7. A member keeps the files of a refused directory at least until their own cluster has admitted
//!    it again, and never heals one that may hold the only copy of acknowledged writes.
//! 8. The core sees no message of a process whose handshake this member has not checked, and none
//!    of an [`outdated`] release. Frames do not name their process, so there the sender waits: no
//!    leader is elected, and an only voter serves no peer, without handshakes.
//! 9. A process at an unconfigured address takes part only if it [succeeds](moves) one that has
//!    stopped in order.
//! 10. A member with entries stops or gives up its disk only on the word of a disk that it
//!     [trusts](trust). A [recovered cluster](successors) must also respond at the address of a
//!     current member.
//! 11. A node joins no cluster that would [`overwrite`] a state of another origin.
//! 12. Empty nodes bootstrap only if their [`initial_states`] are equal.
//!
//! An old copy has the right disk id, so these rules do not stop it. [`rollback`], [`restart`] and
//! [`copies`] stop most old copies, and [`lost_writes`] limits the damage of the others.
//! `docs/internals/healing.md` in raft-core lists what remains undetected.
//!
//! [`Admission`] holds the state. The pure functions in [`rules`] decide, and [`transitions`]
//! carries their decisions out.

mod announcer;
pub(super) mod capacity;
mod clocks;
mod copies;
mod handshakes;
mod history;
mod initial_states;
pub(super) mod lost_writes;
mod moves;
pub(super) mod outdated;
pub(super) mod overwrite;
mod rehearsal;
mod reset;
mod restart;
pub(super) mod rollback;
mod rules;
mod successors;
pub(super) mod survivors;
#[cfg(test)]
mod tests;
mod transitions;
mod trust;
mod waiting;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::{LogIndex, LogPosition, Membership, NodeId};

use super::address_book::AddressBook;
use super::context::Context;
use super::error::Failure;
use super::jobs::Renew;
use super::markers::Marker;
use super::random::Random;
use super::settings::Start;
use super::state_writer::StateWriter;
use super::wire::handshake::{DivergenceStatus, listed_ids};
use crate::files::StoreError;
use crate::files::disk_identity::{DiskIdentity, DiskStatus};
use crate::files::disk_record::{DiskRecord, TermStart};
use crate::invariants::{Violation, ensure};
use crate::request::InitialState;
use announcer::Announcer;
use capacity::Capacity;
use clocks::Clocks;
use lost_writes::Conflicts;
use moves::Moves;
use outdated::OutdatedPeers;
use overwrite::StateOrigin;
use rehearsal::Isolation;
use reset::DiskReset;
use restart::RestartWait;
use rollback::Rollback;
use rules::{Decision, LocalLog, LocalNode};
use survivors::Survivors;
pub(crate) use transitions::log_disk_lost;
use waiting::Warnings;

/// The identity of this data directory, and the work of establishing and checking it.
pub(crate) struct Admission {
    disk_identity: DiskIdentity,
    /// The data directory, for error messages.
    path: PathBuf,
    pending: Pending,
    pub(crate) origin: StateOrigin,
    initial_state: InitialState,
    pub(crate) random: Random,
    announcer: Announcer,
    survivors: Survivors,
    pub(crate) capacity: Capacity,
    rollback: Rollback,
    restart: RestartWait,
    pub(crate) clocks: Clocks,
    moves: Moves,
    outdated: OutdatedPeers,
    own: OwnLog,
    conflicts: Conflicts,
    warnings: Warnings,
    isolation: Isolation,
    due: Duration,
}

/// What the handshakes say about this member's log and state.
#[derive(Default)]
pub(crate) struct OwnLog {
    /// The last entry that the member knows to be committed, unless it has discarded its state.
    pub(crate) committed: Option<LogPosition>,
    pub(crate) term_starts: Vec<TermStart>,
    pub(crate) divergence_status: DivergenceStatus,
    pub(crate) cannot_export: bool,
}

/// A change of the disk's identity that is decided but not complete.
enum Pending {
    Nothing,
    /// Another disk with this `attempt` has outranked this one in the bootstrap. The member starts
    /// over as a new disk at time `at`.
    Outranked {
        at: Duration,
        attempt: u32,
    },
    /// The disk was admitted, and its new log is being created.
    Reset(Box<DiskReset>),
    /// The member stops with this error as soon as the disk's new status is durable.
    Stop(StoreError),
}

/// Where the transport reaches the sender of a handshake.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    Configured,
    Detour,
}

/// The member must replace its core by one with an empty log. It holds the initial members, or
/// `None` for a node that joins.
#[must_use]
pub(crate) struct NewCore(pub(crate) Option<Membership>);

fn local_node<'a>(cx: &Context, disk_identity: &'a DiskIdentity) -> LocalNode<'a> {
    let log = match cx.state().last_log().index {
        _ if cx.is_joining() => LocalLog::Missing,
        LogIndex(0) => LocalLog::InitialMembers,
        _ => LocalLog::Entries,
    };
    LocalNode {
        id: cx.id,
        disk_identity,
        heals: cx.settings.start == Start::Auto,
        log,
        votes: cx.votes(cx.id) == Some(true),
    }
}

/// The nodes with which an empty member bootstraps. A restart continues with those of its first
/// start.
fn initial_ids(cx: &Context, own: &DiskIdentity) -> BTreeSet<NodeId> {
    match cx.settings.start {
        Start::Auto | Start::Found => listed_ids(&cx.settings),
        Start::Join | Start::Restart | Start::ReplaceVoters => own.bootstrap.ids(),
    }
}

impl Admission {
    pub(crate) fn new(
        cx: &mut Context,
        (disk_identity, path): (DiskIdentity, PathBuf),
        (record, origin, initial_state): (DiskRecord, StateOrigin, InitialState),
        state_writer: &StateWriter,
        seed: u64,
    ) -> Admission {
        cx.gate.on_identity(cx.id, seed, &disk_identity);
        let has_run = disk_identity.is_admitted() && cx.state().current_term().0 > 0;
        Admission {
            disk_identity,
            path,
            pending: Pending::Nothing,
            origin,
            initial_state,
            random: Random::new(seed),
            announcer: Announcer::default(),
            survivors: Survivors::default(),
            capacity: Capacity::default(),
            rollback: Rollback::new(record, state_writer.persisted_state(), seed),
            restart: if has_run {
                RestartWait::NotStarted
            } else {
                RestartWait::Over
            },
            clocks: Clocks::default(),
            moves: Moves::default(),
            outdated: OutdatedPeers::default(),
            own: OwnLog::default(),
            conflicts: Conflicts::default(),
            warnings: Warnings::default(),
            isolation: Isolation::default(),
            due: Duration::ZERO,
        }
    }

    pub(crate) fn disk_identity(&self) -> &DiskIdentity {
        &self.disk_identity
    }

    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        self.rollback.check()?;
        ensure(
            cx.handshakes
                .values()
                .all(|(handshake, _)| !handshake.is_outdated()),
            "no decision rests on the handshake of an outdated release",
        )?;
        self.check_trust(cx)?;
        self.check_isolation(cx)?;
        let is_admitted = self.disk_identity.is_admitted();
        self.moves.check(cx, is_admitted)?;
        ensure(
            is_admitted || cx.is_joining() && !cx.leads(),
            "a disk that is not admitted has no log and does not lead",
        )?;
        ensure(
            !is_admitted || !matches!(self.pending, Pending::Reset(_)),
            "an admitted member keeps its files",
        )?;
        let is_first_to_bootstrap = matches!(self.pending, Pending::Reset(_))
            && !cx
                .handshakes
                .values()
                .any(|(handshake, _)| handshake.disk_identity.is_admitted());
        ensure(
            !is_first_to_bootstrap || self.initial_difference(cx).is_none(),
            "nodes with different initial states do not bootstrap",
        )?;
        let overwrites = |identity: &DiskIdentity| {
            identity.cluster_id.is_some()
                && !identity.is_initial_disk(cx.id)
                && !self.origin.allows(cx.id, identity)
        };
        ensure(
            !matches!(&self.pending, Pending::Reset(reset) if overwrites(&reset.disk_identity)),
            "a node joins only a cluster that may overwrite its state",
        )
    }

    fn initial_difference(&self, cx: &Context) -> Option<(NodeId, NodeId)> {
        let listed = initial_ids(cx, &self.disk_identity);
        initial_states::find_difference(cx, &listed, self.initial_state)
    }

    /// Whether this node was started to join, and does not know yet that its cluster may overwrite
    /// its state.
    pub(crate) fn protects_state(&self, cx: &Context) -> bool {
        cx.is_joining() && !self.origin.allows(cx.id, &self.disk_identity)
    }

    /// When to call [`poll`](Self::poll) at the latest.
    pub(crate) fn due(&self) -> Duration {
        self.due
    }

    pub(crate) fn wake(&mut self) {
        self.due = Duration::ZERO;
    }

    pub(crate) fn settings_changed(&mut self) {
        self.announcer.identity_changed();
        self.wake();
    }

    /// A job of the [`DiskReset`] has finished.
    pub(crate) fn job_finished(&mut self) {
        if let Pending::Reset(reset) = &mut self.pending {
            reset.job_finished();
        }
        self.wake();
    }

    /// A job of the [`DiskReset`] must be repeated.
    pub(crate) fn job_found_no_space(&mut self, cx: &Context, task: Renew) {
        if let Pending::Reset(reset) = &mut self.pending {
            reset.job_found_no_space(cx, task);
        }
    }

    /// Updates the member's progress. Call it before [`receive`](Self::receive) and
    /// [`poll`](Self::poll).
    pub(crate) fn on_log(&mut self, own: OwnLog, applied: LogIndex) {
        self.own = own;
        if applied > LogIndex(0) {
            self.rollback.state_loaded();
        }
    }

    /// A write of the disk record has finished. `None` means that it has failed.
    pub(crate) fn recorded(&mut self, cx: &Context, written: Option<DiskRecord>) {
        if written.is_none() {
            cx.mark(Marker::DiskRecordNotWritten);
        }
        if self.rollback.recorded(cx, written) {
            self.announcer.broadcast_now();
        }
        self.wake();
    }

    /// Fences a follower that has lost acknowledged entries, so that its votes stop counting. The
    /// next handshake informs it.
    pub(crate) fn entries_lost(&mut self, cx: &mut Context, follower: NodeId) {
        cx.gate.fence(follower);
        self.wake();
    }

    /// Asks a peer for its handshake now.
    pub(crate) fn request_handshake(&mut self, peer: NodeId) {
        self.announcer.request(peer);
        self.wake();
    }

    /// The core has dropped a leader's message that contradicts a committed entry.
    pub(crate) fn conflict_found(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        book: &AddressBook,
        from: NodeId,
    ) -> Option<NewCore> {
        if !self.trusts_sender(cx, book, from) {
            return None;
        }
        let is_certain = self.conflicts.add(self.own.committed?);
        let error = StoreError::Diverged(self.path.clone());
        is_certain.then(|| self.stop_permanently(cx, state_writer, DiskStatus::Diverged, error))
    }

    /// A node of a former or a recovered cluster runs at another address than the one that this
    /// member has for its id.
    pub(crate) fn stranger_heard(&mut self, cx: &Context, id: NodeId) {
        self.warnings.stranger_heard(cx, id);
        self.listen_for_clusters(cx);
    }

    /// Takes the next step. Do not call it while the state file is being written: a handshake must
    /// report only durable state.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        book: &mut AddressBook,
    ) -> Result<Option<NewCore>, Failure> {
        self.restart.start(cx);
        self.listen_for_clusters(cx);
        match std::mem::replace(&mut self.pending, Pending::Nothing) {
            Pending::Stop(error) => return Err(Failure::Lost(error)),
            Pending::Reset(reset) => return Ok(self.continue_reset(cx, state_writer, reset)),
            Pending::Outranked { at, attempt } if at <= cx.now => {
                // If entries have arrived meanwhile, the bootstrap with this disk has succeeded.
                if local_node(cx, &self.disk_identity).log != LocalLog::Entries {
                    return Ok(Some(self.start_over(cx, state_writer, attempt)));
                }
            }
            pending => self.pending = pending,
        }
        let new_core = self
            .check_local_state(cx, book)
            .and_then(|decision| self.carry_out(cx, state_writer, book, decision));
        if !state_writer.is_writing() && !matches!(self.pending, Pending::Reset(_)) {
            let now = cx.now;
            let delay = cx.election_timeout();
            let is_peer = |id| book.of_peer(id).is_some();
            self.moves.expire(now, delay, &mut cx.gate, is_peer);
            book.on_membership(cx);
            book.allow_detours(cx, self.moves.peers());
            if !self.disk_identity.is_admitted() {
                self.capacity.poll(cx);
            }
            let due = [
                self.send_handshakes(cx, book),
                self.write_record(cx, state_writer, book),
            ];
            self.due = due.into_iter().flatten().min().unwrap_or(Duration::MAX);
            let reason = self.reason_to_wait(cx, book);
            self.warnings.poll(cx, reason, book);
        }
        Ok(new_core)
    }

    /// The decision that needs no new handshake: an empty member continues its bootstrap, and any
    /// other one compares its state file with its log.
    fn check_local_state(&mut self, cx: &Context, book: &AddressBook) -> Option<Decision> {
        let local = local_node(cx, &self.disk_identity);
        if self.disk_identity.status == DiskStatus::Empty {
            let configured = initial_ids(cx, &self.disk_identity);
            // A read replica is not on its own list. It waits until a cluster admits it.
            if !configured.contains(&cx.id) {
                return None;
            }
            let decision = local.bootstrap(&configured, &cx.handshakes);
            let is_agreed = matches!(decision, Some(Decision::CreateLog(_)));
            let waits = self.survivors.hold_back(cx, &configured, is_agreed)
                || is_agreed && self.initial_difference(cx).is_some();
            return decision.filter(|_| !waits);
        }
        let has_peers = cx.state().membership().peers_of(cx.id).next().is_some();
        let latest = book.latest_incarnations().filter(|_| has_peers);
        local.on_log(latest, book.committed_incarnations())
    }

    /// Why this member does not vote yet, for the operator.
    pub(crate) fn waits_for(&self, cx: &Context, book: &AddressBook) -> Option<String> {
        Some(self.reason_to_wait(cx, book)?.to_string())
    }

    pub(crate) fn other_cluster(&self, cx: &Context) -> Option<NodeId> {
        self.warnings.other_cluster(cx)
    }

    pub(crate) fn has_short_peer_list(&self) -> bool {
        self.warnings.has_short_peer_list
    }

    fn reason_to_wait(&self, cx: &Context, book: &AddressBook) -> Option<waiting::Reason> {
        let own = (&self.disk_identity, self.origin);
        let outdated = self
            .outdated
            .find(cx)
            .filter(|_| cx.known_leader().is_none());
        outdated
            .map(waiting::Reason::OutdatedPeer)
            .or_else(|| waiting::reason(cx, own, &self.survivors, self.initial_state, book))
            .or_else(|| {
                let is_kept_out = self.is_waiting_copy() && cx.votes(cx.id) == Some(true);
                let awaited = self.awaited_voter(cx).filter(|_| is_kept_out);
                awaited.map(|id| waiting::reason_of_copy(cx, id))
            })
    }
}

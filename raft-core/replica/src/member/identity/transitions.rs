//! Changes the identity of the data directory as the [rules](super::rules) decide.
//!
//! Each change goes to the state file, and the member does nothing else until that write has
//! finished. So no peer learns of an identity that a crash could take back.

use raft_core::NodeId;
use tracing::{info, warn};

use super::reset::DiskReset;
use super::restart::RestartWait;
use super::rollback::Rollback;
use super::rules::{Decision, LocalLog, Unfit};
use super::{Admission, NewCore, Pending, local_node};
use crate::files::StoreError;
use crate::files::disk_identity::{BootstrapRecord, DiskIdentity, DiskStatus};
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::io::{News, Notice};
use crate::member::markers::Marker;
use crate::member::settings::Start;
use crate::member::state_writer::StateWriter;

/// A member learns that its disk is lost from its own checksums, or from a trusted peer. Its files
/// move to `aside/` only after its admission as a new disk. Until then, a recovery accepts the
/// directory unless it is corrupt.
pub(crate) fn log_disk_lost(node: NodeId, error: &StoreError) {
    warn!(
        event = "disk_lost",
        node = node.0,
        error = error.cause(),
        remedy =
            "none if the other members have their data: the node rejoins as a replacement disk"
    );
}

impl Admission {
    pub(super) fn carry_out(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        book: &mut AddressBook,
        decision: Decision,
    ) -> Option<NewCore> {
        match decision {
            Decision::Save(disk_identity) => self.save(cx, state_writer, disk_identity),
            Decision::CreateLog(disk_identity) => {
                if disk_identity.is_initial_disk(cx.id) {
                    self.origin = self.origin.after_bootstrap();
                }
                let reset = DiskReset::new(cx.id, self.disk_identity.status, disk_identity);
                self.pending = Pending::Reset(Box::new(reset));
            }
            Decision::Outranked { attempt } => self.outranked(cx, attempt),
            Decision::GiveUpDisk(unfit) => {
                let error = StoreError::Unfit(self.path.clone(), cx.id, unfit.reason());
                return Some(self.lose(cx, state_writer, book, error));
            }
            Decision::Retired => {
                let error = StoreError::Retired(self.path.clone());
                return Some(self.stop_permanently(cx, state_writer, DiskStatus::Retired, error));
            }
            Decision::Diverged => {
                let error = StoreError::Diverged(self.path.clone());
                return Some(self.stop_permanently(cx, state_writer, DiskStatus::Diverged, error));
            }
            Decision::Removed => {
                cx.mark(Marker::RemovalLearnedFromHandshake);
                book.removed(cx);
            }
            Decision::ForeignPeer => {}
        }
        None
    }

    /// Schedules a new attempt after one to four election timeouts. Without a random delay, two
    /// live disks with the same node id would outrank each other for ever.
    fn outranked(&mut self, cx: &Context, theirs: u32) {
        let delay = cx.election_timeout() * (16 + (self.random.next() % 48) as u32) / 16;
        match &mut self.pending {
            Pending::Outranked { attempt, .. } => *attempt = theirs.max(*attempt),
            pending => {
                *pending = Pending::Outranked {
                    at: cx.now + delay,
                    attempt: theirs,
                }
            }
        }
    }

    /// Enters the bootstrap again as a new disk that outranks `attempt`.
    pub(super) fn start_over(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        attempt: u32,
    ) -> NewCore {
        cx.mark(Marker::BootstrapOutranked);
        let mut empty = DiskIdentity::new(DiskStatus::Empty, self.random.next());
        empty.rank.attempt = attempt.saturating_add(1);
        empty.bootstrap = empty.bootstrap.of_ids(self.disk_identity.bootstrap.ids());
        self.save(cx, state_writer, empty);
        NewCore(None)
    }

    /// Marks a directory that may hold writes which the cluster does not have, so that no restart
    /// heals it or installs a snapshot over it.
    pub(super) fn stop_permanently(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        status: DiskStatus,
        error: StoreError,
    ) -> NewCore {
        // The state file of a damaged directory stays as it is.
        if self.disk_identity.is_admitted() {
            let marked = DiskIdentity {
                status,
                ..self.disk_identity.clone()
            };
            self.save(cx, state_writer, marked);
        }
        self.pending = Pending::Stop(error);
        NewCore(None)
    }

    /// Marks the directory as lost, so that it never votes again. With [`Start::Auto`] the member
    /// asks to rejoin as a new disk, and otherwise it stops.
    pub(crate) fn lose(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        book: &AddressBook,
        error: StoreError,
    ) -> NewCore {
        cx.mark(Marker::DiskGivenUp);
        let mut lost = self.disk_identity.lost(self.random.next());
        // A provisional record without entries ties the disk to no cluster, and would keep it from
        // joining the real one.
        if lost.cluster_id.is_none() && local_node(cx, &self.disk_identity).log != LocalLog::Entries
        {
            lost.bootstrap = BootstrapRecord::default();
        }
        self.save(cx, state_writer, lost);
        if cx.settings.start != Start::Auto {
            self.pending = Pending::Stop(error);
            return NewCore(None);
        }
        self.pending = Pending::Nothing;
        match error {
            // This is routine: the cluster has removed the node while it was away.
            StoreError::Unfit(.., reason)
                if reason == Unfit::Replaced.reason() && book.is_extra(cx, cx.id) =>
            {
                info!(event = "node_returns", node = cx.id.0)
            }
            _ => log_disk_lost(cx.id, &error),
        }
        if book.is_removed() {
            cx.mark(Marker::RemovedMemberRejoins);
            cx.notify(Notice::Caller(News::Rejoining));
        }
        NewCore(None)
    }

    /// Starts the next stage of a reset if the previous one has finished. After the last stage, the
    /// member runs with its new identity.
    pub(super) fn continue_reset(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        mut reset: Box<DiskReset>,
    ) -> Option<NewCore> {
        let is_waiting = reset.has_running_jobs();
        if is_waiting {
            reset.retry(cx);
            self.due = std::time::Duration::MAX;
        }
        if is_waiting || reset.start_next_stage(cx, state_writer) {
            self.pending = Pending::Reset(reset);
            return None;
        }
        let process = self.rollback.process();
        self.rollback = Rollback::new(reset.record(), state_writer.persisted_state(), process);
        self.restart = RestartWait::Over;
        self.set_identity(cx, reset.disk_identity);
        Some(NewCore(reset.initial_members))
    }

    fn save(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        disk_identity: DiskIdentity,
    ) {
        if disk_identity != self.disk_identity {
            state_writer.save(cx, &disk_identity);
            self.set_identity(cx, disk_identity);
        }
    }

    fn set_identity(&mut self, cx: &mut Context, disk_identity: DiskIdentity) {
        if !self.disk_identity.is_admitted() {
            cx.gate = Default::default();
        }
        if disk_identity.is_admitted() {
            self.survivors = Default::default();
        } else {
            self.moves = Default::default();
        }
        if let Some(cluster_id) = disk_identity
            .cluster_id
            .filter(|_| disk_identity.is_admitted())
        {
            info!(
                event = "admitted",
                node = cx.id.0,
                identity = format!("{cluster_id:016x}"),
                generation = disk_identity.incarnation
            );
        }
        cx.gate
            .on_identity(cx.id, self.rollback.process(), &disk_identity);
        self.disk_identity = disk_identity;
        self.settings_changed();
    }
}

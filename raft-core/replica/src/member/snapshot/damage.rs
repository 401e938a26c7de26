//! Keeps the damage of one database from stopping the members that need a copy of it.
//!
//! A member that knows of its damage [avoids leading](crate::member::comparison::divergence), and
//! its exports fail. If it leads all the same, a node that needs a snapshot can only wait, and says
//! why.
//!
//! A member that does not know of it sends a damaged export, which the receiver's database rejects.
//! By then the receiver has deleted the entries before that export, so its database counts as
//! [missing](super::missing). A checkpoint replaces the export. That frees the space for the next
//! one, and a restart finds the same state.
//!
//! If the receiver was elected during the import, it steps down. After a crash before the
//! checkpoint, it rejects the export again. The next export must reach the last entry of the
//! rejected one. A member passes a received export on only after it has imported it, or while that
//! import waits for free space.

use raft_core::{LogPosition, NodeId};
use tracing::warn;

use super::Snapshots;
use crate::files::snapshots::{Kind, Snapshot};
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::context::snapshot_kind::SnapshotKind;
use crate::member::jobs::{Task, TransferTask};
use crate::member::markers::Marker;

const REMEDY: &str = "start a member whose database is intact, and then replace the database of the sender. If every copy is damaged, \
    restore a backup";

impl Snapshots {
    pub(super) fn check_damage(&self, cx: &Context) -> Result<(), Violation> {
        let offered = self.compaction.sendable().map(|snapshot| snapshot.position);
        let mut served = self.sender.pinned().chain(offered);
        ensure(
            served.all(|position| Some(position) != cx.snapshot_kind.needs()),
            "a rejected export is not passed on",
        )?;
        self.search.check(cx)
    }

    pub(crate) fn export_rejected(&mut self, cx: &mut Context, position: LogPosition, error: &str) {
        // The sender is unknown after a restart.
        let source = self.receiver.source;
        let node = cx.id.0;
        let peer = source.map(|source| source.0);
        let index = position.index.0;
        warn!(
            event = "export_rejected",
            node,
            peer,
            index,
            error,
            remedy = REMEDY
        );
        cx.mark(Marker::ExportRejected);
        if let Some(source) = source {
            self.search.export_rejected(cx, source);
        }
        self.sender.withdraw(position);
        if let Some(exports) = &mut self.compaction.exports {
            exports.withdraw();
        }
        // A member that has discarded its state meanwhile waits for the leader's snapshot anyway.
        let Some(export) = self.compaction.newest() else {
            return;
        };
        let checkpoint = Snapshot {
            kind: Kind::Checkpoint,
            length: 0,
            ..export.clone()
        };
        cx.snapshot_kind = SnapshotKind::missing_database(checkpoint.position);
        let discard = TransferTask::Discard(Box::new(checkpoint.clone()));
        cx.run(Task::Transfer(0, discard));
        self.compaction.adopt(checkpoint, self.compaction.growth());
    }

    /// For the operator: how the damage of another database holds this member up.
    pub(crate) fn damage_status(&self, cx: &Context) -> Option<String> {
        let senders: Vec<_> = self
            .search
            .rejected_peers()
            .map(NodeId::to_string)
            .collect();
        if !senders.is_empty() {
            let senders = senders.join(" and node ");
            return Some(format!(
                "this node has rejected a damaged copy of the database from node {senders}, and looks for another one: {REMEDY}"
            ));
        }
        // A node that is not admitted knows the leader only from handshakes.
        let says_it_leads = |id: &_| {
            let handshake = cx.peer(*id).recent_handshake();
            let leader = handshake.and_then(|handshake| handshake.leader.as_ref());
            cx.is_joining() && leader.is_some_and(|leader| leader.0 == *id)
        };
        let leader = self
            .receiver
            .awaited_leader(cx)
            .or_else(|| cx.handshakes.keys().copied().find(says_it_leads))
            .filter(|id| cx.peer(*id).is_damaged())?;
        Some(format!(
            "this node needs a copy of the database, but that of the leader, node {leader}, is damaged: start a voter that is intact \
             and up to date, and let it lead. If there is none, restore a backup"
        ))
    }
}

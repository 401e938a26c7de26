//! Checks that a member claims nothing that a power cut could take back.
//!
//! A false claim does harm only if the power fails at the right moment, and more faults follow. So
//! these checks compare each claim with the stable storage at once.

use raft_core::{LogIndex, NodeId};
use raft_replica::files::stored_counter;
use raft_replica::member::{Lane, Member, Packet};

use super::failure::Promise;
use super::hosts::Hosts;

/// A disk id, and a value of that disk's counter.
pub(super) type Counter = (u64, u64);

const PLACEHOLDER_MAGIC: &[u8] = b"raftgap1";

/// Whether a checkpoint from this lane takes the place of a damaged export. It claims no state, but
/// marks the database as missing.
pub(super) fn replaces_rejected_export(member: &Member, lane: Lane) -> bool {
    let (names, bits) = member.markers();
    let bit = names.iter().position(|name| *name == "ExportRejected");
    lane == Lane::Transfer && bit.is_some_and(|bit| bits >> bit & 1 == 1)
}

impl Hosts<'_> {
    /// The counter that the stable storage of `node` has for its own disk, or else for that of a
    /// peer.
    pub(super) fn stored_counter(&self, node: NodeId, peer: Option<NodeId>) -> Option<Counter> {
        stored_counter(&self.disk(node).stable_content("disk")?, peer)
    }

    /// Peers take a disk that is below an announced counter for an old copy.
    pub(super) fn check_announced_counter(&mut self, node: NodeId, packet: &Packet) {
        let Some((disk, counter @ 1..)) = packet.announced_counter() else {
            return;
        };
        let previous = self.host_mut(node).announced.replace((disk, counter));
        if previous == Some((disk, counter)) || self.disk(node).is_damaged() {
            return;
        }
        let stored = self.stored_counter(node, None);
        if stored.is_none_or(|stored| stored.0 != disk || stored.1 < counter) {
            let text =
                format!("node {node} announces counter {counter}, and has synced {stored:?}");
            self.fail(Promise::Durable, text);
        }
    }

    /// The last entry of a snapshot that a single job has written, which began after this many
    /// files were created. A download takes several jobs. A placeholder does not count, because it
    /// claims no state.
    pub(super) fn snapshot_written(&self, node: NodeId, files_before: u64) -> Option<LogIndex> {
        let index = |name: &String| {
            let (index, term) = name.strip_prefix("snapshots/")?.split_once('-')?;
            term.parse::<u64>().and(index.parse()).ok().map(LogIndex)
        };
        let is_placeholder = |name: &String| {
            let content = self.disk(node).stable_content(name);
            content.is_some_and(|content| content.starts_with(PLACEHOLDER_MAGIC))
        };
        let names = self.disk(node).files_created_after(files_before);
        names
            .iter()
            .filter(|name| !is_placeholder(name))
            .find_map(index)
    }

    /// A checkpoint or an export of a database lets its member delete the entries up to `claimed`.
    pub(super) fn check_checkpoint(&mut self, node: NodeId, claimed: LogIndex, applied: LogIndex) {
        let unsynced = self
            .disk(node)
            .with_database(|stored| stored.first_unsynced());
        let missing = match unsynced {
            _ if applied < claimed => format!("has applied only entry {applied}"),
            Some(index) if index <= claimed => format!("has not synced entry {index}"),
            _ => return,
        };
        let text =
            format!("node {node} has a snapshot of entry {claimed}, but its database {missing}");
        self.fail(Promise::Durable, text);
    }
}

//! The rules of bootstrap and self-healing, as pure functions from a handshake or the log to a
//! [`Decision`].

use std::collections::BTreeSet;

use raft_core::{LogPosition, Membership, NodeId};

use crate::files::ADDED_AGAIN;
use crate::files::disk_identity::{BootstrapRecord, DiskId, DiskIdentity, DiskStatus};
use crate::member::wire::handshake::{Handshake, Handshakes};
use crate::member::wire::incarnations::{Incarnations, Leaving, Origin};
use crate::member::wire::recovery;

/// The size limit of a provisional bootstrap record. Members that leave before there is a cluster
/// id stay in it.
const MAX_PROVISIONAL_DISKS: usize = 2 * Membership::MAX_MEMBERS;

/// What the rules need to know about this member.
pub(super) struct LocalNode<'a> {
    pub(super) id: NodeId,
    pub(super) disk_identity: &'a DiskIdentity,
    /// Whether it runs with `Start::Auto`.
    pub(super) heals: bool,
    pub(super) log: LocalLog,
    pub(super) votes: bool,
}

/// How much of a log this member has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LocalLog {
    /// It joins, and waits for a snapshot.
    Missing,
    /// The log names the initial members, and has no entries.
    InitialMembers,
    Entries,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Store this identity, and keep the log.
    Save(DiskIdentity),
    /// The disk is admitted with this identity, and needs an empty log.
    CreateLog(DiskIdentity),
    /// Another disk has a higher rank for this node id, so start over with a later attempt. This
    /// happens only while the log has no entries, so nothing is lost. The member keeps its initial
    /// state.
    Outranked { attempt: u32 },
    /// This directory must never vote again.
    GiveUpDisk(Unfit),
    /// The sender's cluster was recovered from that of this member, without it.
    Retired,
    /// The cluster has replaced entries that this member has committed.
    Diverged,
    /// An operator has removed this member.
    Removed,
    /// The sender belongs to a second cluster.
    ForeignPeer,
}

impl Decision {
    /// Whether this makes the node a member of a running cluster, as opposed to an initial member
    /// of a new one.
    pub(super) fn joins(&self, id: NodeId) -> bool {
        matches!(self, Decision::CreateLog(record) if !record.is_initial_disk(id))
    }
}

/// Why a directory must never vote again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unfit {
    Replaced,
    AddedAgain,
    Wiped,
    EntriesLost,
    CounterWentBack,
    ForeignLog,
}

impl Unfit {
    pub(super) fn reason(self) -> &'static str {
        match self {
            Unfit::Replaced => "another disk has replaced it",
            Unfit::AddedAgain => ADDED_AGAIN,
            Unfit::Wiped => "it is empty, and the cluster knows another disk under its id",
            Unfit::EntriesLost => {
                "entries that it has acknowledged are missing, so it is an old copy"
            }
            Unfit::CounterWentBack => "a peer has seen it in a later state, so it is an old copy",
            Unfit::ForeignLog => "its log belongs to a separately bootstrapped cluster",
        }
    }
}

impl LocalNode<'_> {
    /// Whether this member waits for a leader to record its disk id.
    pub(super) fn asks_to_join(&self) -> bool {
        let own = self.disk_identity;
        !own.is_admitted() || own.cluster_id.is_none() && !self.votes
    }

    pub(super) fn on_handshake(&self, from: NodeId, handshake: &Handshake) -> Option<Decision> {
        use DiskStatus::{Admitted, Diverged, Empty, Lost, Retired};

        let own = self.disk_identity;
        let theirs = &handshake.disk_identity;
        let is_fenced = own.effective_cluster_id() == theirs.effective_cluster_id()
            && handshake.fenced == Some(own.incarnation);
        match (own.status, theirs.status) {
            (Empty, Empty) => Some(self.merge_ranks(&theirs.bootstrap)),
            (Admitted, Empty) => self.outranked_in(&theirs.bootstrap),
            // Only an admitted sender speaks for a cluster.
            (_, Empty | Lost | Retired | Diverged) | (Retired | Diverged, _) => None,
            (Empty, Admitted) => self
                .finished_bootstrap(from, theirs)
                .or_else(|| self.as_admitted_disk(handshake))
                .map(Decision::CreateLog),
            _ if self.is_superseded(from, theirs) => Some(Decision::Retired),
            (Lost, _) if !may_belong_to(own, theirs) => Some(Decision::ForeignPeer),
            (Lost, _) => self.as_admitted_disk(handshake).map(Decision::CreateLog),
            // From here on, both ends are admitted.
            _ if is_fenced => Some(Decision::GiveUpDisk(Unfit::EntriesLost)),
            _ if own.cluster_id.is_none() => self.without_cluster_id(from, handshake),
            _ if own.cluster_id == theirs.cluster_id => self.on_incarnation(handshake),
            // The sender has yet to learn the cluster id.
            _ if may_belong_to(theirs, own) => None,
            // The other cluster has committed entries, and this member has none to lose.
            _ if self.may_start_over() && handshake.incarnation.is_some() => {
                Some(Decision::Outranked {
                    attempt: own.rank.attempt,
                })
            }
            _ => self
                .outranked_in(&theirs.bootstrap)
                .or(Some(Decision::ForeignPeer)),
        }
    }

    /// Compares the state file with the latest and the committed incarnations in the log, and
    /// adopts a committed cluster id.
    pub(super) fn on_log(
        &self,
        latest: Option<&Incarnations>,
        committed: Option<&Incarnations>,
    ) -> Option<Decision> {
        let own = self.disk_identity;
        if latest.is_some_and(|incarnations| is_foreign_log(incarnations, own)) {
            return Some(Decision::GiveUpDisk(Unfit::ForeignLog));
        }
        if own.cluster_id.is_some() || self.log == LocalLog::Missing {
            return None;
        }
        let mut next = own.clone();
        match committed
            .filter(|incarnations| incarnations.bootstrap.disk(self.id) == Some(own.disk_id()))
        {
            Some(committed) => {
                next.cluster_id = Some(committed.cluster_id);
                next.bootstrap = committed.bootstrap.clone();
            }
            None => _ = next.bootstrap.0.insert(self.id, own.rank),
        }
        Some(Decision::Save(next))
    }

    /// The next step of an empty member. It bootstraps when the disks of all configured node ids
    /// have sent the record that it has stored. A majority would not do: the missing node may be
    /// the only one that still has the data of an existing cluster.
    pub(super) fn bootstrap(
        &self,
        configured: &BTreeSet<NodeId>,
        handshakes: &Handshakes,
    ) -> Option<Decision> {
        let own = self.disk_identity;
        let mut bootstrap = own.bootstrap.of_ids(configured.iter().copied());
        let highest = *bootstrap
            .0
            .entry(self.id)
            .and_modify(|rank| *rank = own.rank.max(*rank))
            .or_insert(own.rank);
        if bootstrap != own.bootstrap {
            return Some(Decision::Save(DiskIdentity {
                bootstrap,
                ..own.clone()
            }));
        }
        if highest != own.rank {
            return Some(Decision::Outranked {
                attempt: highest.attempt,
            });
        }
        let has_sent = |id: &NodeId| {
            let theirs = handshakes
                .get(id)
                .map(|(handshake, _)| &handshake.disk_identity);
            *id == self.id
                || theirs.is_some_and(|identity| {
                    identity.status == DiskStatus::Empty
                        && identity.bootstrap == bootstrap
                        && identity.is_initial_disk(*id)
                })
        };
        configured.iter().all(has_sent).then(|| {
            Decision::CreateLog(DiskIdentity {
                status: DiskStatus::Admitted,
                cluster_id: Some(bootstrap.hash()),
                ..own.clone()
            })
        })
    }

    /// Keeps the higher rank for each node id. Ranks only rise, so the records of all empty members
    /// converge.
    fn merge_ranks(&self, theirs: &BootstrapRecord) -> Decision {
        let mut merged = self.disk_identity.clone();
        for (id, rank) in &mut merged.bootstrap.0 {
            *rank = theirs.0.get(id).copied().unwrap_or_default().max(*rank);
        }
        Decision::Save(merged)
    }

    /// A member that has bootstrapped but has no entries loses nothing by becoming a new disk.
    fn may_start_over(&self) -> bool {
        self.log == LocalLog::InitialMembers && self.disk_identity.cluster_id.is_some()
    }

    fn outranked_in(&self, theirs: &BootstrapRecord) -> Option<Decision> {
        let higher = theirs
            .0
            .get(&self.id)
            .filter(|rank| **rank > self.disk_identity.rank)?;
        self.may_start_over().then_some(Decision::Outranked {
            attempt: higher.attempt,
        })
    }

    /// Follows a peer that has already bootstrapped with this disk. This member may have missed the
    /// last handshake of a disk that is gone. It trusts only the disk in its own record, because
    /// two disks with the sender's node id could otherwise each win a majority.
    fn finished_bootstrap(&self, from: NodeId, theirs: &DiskIdentity) -> Option<DiskIdentity> {
        let is_trusted = self.disk_identity.bootstrap.disk(from) == Some(theirs.disk_id());
        self.as_initial_disk(theirs).filter(|_| is_trusted)
    }

    /// This disk's identity in the sender's cluster, if its bootstrap record names this disk.
    fn as_initial_disk(&self, theirs: &DiskIdentity) -> Option<DiskIdentity> {
        let is_named = theirs.cluster_id.is_some()
            && theirs.bootstrap.disk(self.id) == Some(self.disk_identity.disk_id());
        is_named.then(|| self.adopt(theirs, 0, LogPosition::default()))
    }

    /// This disk's identity in the sender's cluster, if that has committed an incarnation for this
    /// disk.
    fn as_admitted_disk(&self, handshake: &Handshake) -> Option<DiskIdentity> {
        let incarnation = handshake.incarnation.filter(|incarnation| {
            incarnation.admits(self.disk_identity.disk_id()) && incarnation.leaving.is_none()
        })?;
        // A log from before this incarnation would make this node take itself for the previous
        // disk.
        (self.log == LocalLog::Missing || incarnation.number == 0).then(|| {
            self.adopt(
                &handshake.disk_identity,
                incarnation.number,
                incarnation.since,
            )
        })
    }

    fn adopt(&self, theirs: &DiskIdentity, incarnation: u32, since: LogPosition) -> DiskIdentity {
        DiskIdentity {
            rank: self.disk_identity.rank,
            incarnation,
            since,
            ..theirs.clone()
        }
    }

    /// Whether the sender's cluster is a recovery of this member's.
    fn is_superseded(&self, from: NodeId, theirs: &DiskIdentity) -> bool {
        let has_entries = self.log == LocalLog::Entries;
        recovery::supersedes((from, theirs), (self.id, self.disk_identity), has_entries)
    }

    /// Notices that the cluster has ended this member's incarnation. A sender that knows only
    /// earlier incarnations lags, and is ignored.
    fn on_incarnation(&self, handshake: &Handshake) -> Option<Decision> {
        let own = self.disk_identity.incarnation;
        let committed = handshake
            .incarnation
            .filter(|incarnation| incarnation.number >= own)?;
        match committed.leaving {
            Some(Leaving::Removed) => Some(Decision::Removed),
            None if committed.number == own => None,
            None if committed.origin == Origin::Added => {
                Some(Decision::GiveUpDisk(Unfit::AddedAgain))
            }
            _ => Some(Decision::GiveUpDisk(Unfit::Replaced)),
        }
    }

    /// The rules for a member that was started with `Start::Join`, or has the files of a cluster
    /// that has committed no cluster id: one without a log, one of 0.1.0, or one that
    /// `Start::Found` has made up to 0.2.0. Such members remember the first disk that they see for
    /// each node id, and merge these provisional records until the leader commits one.
    fn without_cluster_id(&self, from: NodeId, handshake: &Handshake) -> Option<Decision> {
        let own = self.disk_identity;
        let theirs = &handshake.disk_identity;
        if let Some(disk_identity) = self
            .as_initial_disk(theirs)
            .or_else(|| self.as_admitted_disk(handshake))
        {
            return Some(Decision::Save(disk_identity));
        }
        let has_other_disk = match handshake.incarnation {
            Some(incarnation) => incarnation.leaving.is_none() && !incarnation.is_unassigned(),
            None => theirs
                .bootstrap
                .disk(self.id)
                .is_some_and(|disk| disk != own.disk_id()),
        };
        let leaving = handshake
            .incarnation
            .and_then(|incarnation| incarnation.leaving);
        let is_from_leader = handshake.leader.as_ref().is_some_and(|(id, _)| *id == from);
        let wiped = Decision::GiveUpDisk(Unfit::Wiped);
        match self.log {
            LocalLog::Missing | LocalLog::InitialMembers
                if leaving == Some(Leaving::Vacated) && self.heals =>
            {
                Some(wiped)
            }
            // A follower may not know yet that an operator has added this node id again.
            LocalLog::Missing => (has_other_disk && is_from_leader).then_some(wiped),
            LocalLog::InitialMembers if has_other_disk => Some(wiped),
            _ if !own.bootstrap.agrees(&theirs.bootstrap) => Some(Decision::ForeignPeer),
            _ if theirs.cluster_id.is_none() => {
                let mut merged = own.clone();
                merged.bootstrap.0.extend(&theirs.bootstrap.0);
                (merged.bootstrap.0.len() <= MAX_PROVISIONAL_DISKS)
                    .then_some(Decision::Save(merged))
            }
            _ if leaving == Some(Leaving::Removed) => Some(Decision::Removed),
            // This member may be the only survivor of another cluster, so its files stay until an
            // operator decides.
            _ => self.votes.then_some(Decision::ForeignPeer),
        }
    }
}

/// Whether a log comes from another cluster than the state file. A different cluster id alone is no
/// proof, because a leader may have proposed a bootstrap record that was never committed. The two
/// records must also contradict each other.
fn is_foreign_log(logged: &Incarnations, own: &DiskIdentity) -> bool {
    let contradicts = |id: NodeId, disk: DiskId| {
        let stored = own.bootstrap.disk(id);
        disk != DiskId::NONE
            && stored.is_some_and(|stored| stored != DiskId::NONE && stored != disk)
    };
    own.cluster_id.is_some_and(|id| id != logged.cluster_id)
        && !own.former_cluster_ids.contains(&logged.cluster_id)
        && logged
            .bootstrap
            .0
            .iter()
            .any(|(id, rank)| contradicts(*id, rank.disk))
}

/// Whether a disk belongs to the cluster of `member`, or may still come to belong to it.
pub(super) fn may_belong_to(disk: &DiskIdentity, member: &DiskIdentity) -> bool {
    match (disk.cluster_id, member.cluster_id) {
        (Some(own), Some(theirs)) => own == theirs,
        _ => disk.status == DiskStatus::Empty || disk.bootstrap.agrees(&member.bootstrap),
    }
}

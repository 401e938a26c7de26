//! The leader's part of self-healing: it commits the cluster id, and moves node ids to replacement disks.
//!
//! When a replacement disk asks to rejoin and the previous disk is silent, the leader takes three steps. It removes the node id, adds it
//! again as a learner of the next incarnation, and promotes it unless it is a [read replica](super::learners). Each step follows from
//! the log and the repeated request, so any later leader can continue.
//!
//! The waiting times protect only availability: replacing a live disk is safe, because the removal needs a majority.
//! So does the check that the replacement can hold the state: the previous disk may still return, and the replacement would never vote.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Change, Event, NodeId};
use tracing::{info, warn};

use super::directory::Directory;
use super::incarnations::{Incarnation, Incarnations, Leaving, Origin};
use crate::files::disk_identity::{DiskId, DiskIdentity};
use crate::member::context::Context;
use crate::member::leadership::contacts::Contacts;
use crate::member::markers::Marker;
use crate::member::snapshot::compaction::Compaction;
use crate::member::space::Space;

/// How many election timeouts the previous disk must be silent before it is removed.
const SILENT_TIMEOUTS: u32 = 10;
/// That wait doubles each time a node id is healed again within this window, so that two live disks do not evict each other for ever.
const BACKOFF_WINDOW: Duration = Duration::from_secs(3_600);

/// A disk that asks for a node id.
#[derive(Clone, Copy)]
pub(crate) struct RejoinRequest {
    pub(crate) disk: DiskId,
    /// Whether it may replace another disk. If not, it only fills a node id that an operator has added.
    pub(crate) heals: bool,
    /// The bytes that it could hold. `None` from 0.1.1, which is trusted to have enough.
    pub(crate) capacity: Option<u64>,
}

pub(crate) type RejoinRequests = BTreeMap<NodeId, RejoinRequest>;

#[derive(Default)]
pub(crate) struct Healer {
    leads_since: Duration,
    /// When this leader last assigned each node id to a disk.
    assigned: BTreeMap<NodeId, Duration>,
    /// The node ids whose disk this member has removed within the backoff window.
    vacated: BTreeMap<NodeId, Evictions>,
    /// The latest disk of each node id that was reported as too small.
    too_small: BTreeMap<NodeId, DiskId>,
}

#[derive(Default)]
struct Evictions {
    latest: Duration,
    count: u32,
}

/// An incarnation to write to the log, and the change of membership that follows it.
struct HealingStep {
    id: NodeId,
    incarnation: Incarnation,
    change: Option<Change>,
}

impl Healer {
    pub(crate) fn begin_to_lead(&mut self, cx: &Context) {
        self.leads_since = cx.now;
        self.assigned.clear();
    }

    pub(crate) fn serve(
        &mut self,
        cx: &mut Context,
        directory: &mut Directory,
        (compaction, space): (&mut Compaction, &Space),
        contacts: &Contacts,
        disk_identity: &DiskIdentity,
        rejoin_requests: &RejoinRequests,
    ) {
        self.vacated
            .retain(|_, it| cx.since(it.latest) < BACKOFF_WINDOW);
        if !directory.is_settled(cx) {
            return;
        }
        let Some(incarnations) = directory.incarnations(cx) else {
            let is_lost = |id| {
                rejoin_requests
                    .get(&id)
                    .is_some_and(|request| request.heals)
                    && self.is_silent(cx, contacts, id)
            };
            // The cluster id makes headers mandatory, so it must wait until no member runs 0.1.0, which sends no handshakes.
            if cx
                .state()
                .membership()
                .iter()
                .all(|id| disk_identity.bootstrap.disk(id).is_some() || is_lost(id))
            {
                propose_cluster_id(cx, directory, disk_identity);
            }
            return;
        };
        let next_step = |id: &NodeId| {
            let request = rejoin_requests.get(id).copied();
            self.next_step(cx, contacts, directory, *id, request)
        };
        // If a voter that lags is full, the removal is never committed, and the previous disk cannot help even if it returns.
        let is_possible = |change| {
            cx.node.raft().check_change(change, None).is_ok()
                && !matches!(change, Change::Remove(id) if !space.peers.is_stored_without(cx, id))
        };
        let steps = incarnations.all.keys().filter_map(next_step);
        let steps: Vec<_> = steps
            .filter(|it| it.change.is_none_or(is_possible))
            .collect();
        let has_space = |step: &HealingStep| match (step.change, rejoin_requests.get(&step.id)) {
            (Some(Change::Remove(id)), Some(request)) => {
                self.has_space(cx, compaction, id, request)
            }
            _ => true,
        };
        if let Some(step) = steps.into_iter().find(has_space) {
            self.take_step(cx, directory, step);
        }
    }

    /// Whether a replacement disk is known to be large enough.
    fn has_space(
        &mut self,
        cx: &Context,
        compaction: &mut Compaction,
        id: NodeId,
        request: &RejoinRequest,
    ) -> bool {
        let Some(capacity) = request.capacity else {
            return true;
        };
        let fits = compaction.fits_into(cx, capacity);
        if fits == Some(false) && self.too_small.insert(id, request.disk) != Some(request.disk) {
            cx.mark(Marker::ReplacementTooSmall);
            let remedy = "mount the volume of that node, or give it space for the state twice";
            warn!(
                event = "replacement_too_small",
                node = cx.id.0,
                peer = id.0,
                capacity,
                remedy
            );
        }
        fits == Some(true)
    }

    fn next_step(
        &self,
        cx: &Context,
        contacts: &Contacts,
        directory: &Directory,
        id: NodeId,
        request: Option<RejoinRequest>,
    ) -> Option<HealingStep> {
        let mut incarnation = directory.incarnation(cx, id)?;
        let is_read_replica = directory.is_read_replica(cx, id);
        // No leader of any release promotes an incarnation of this origin by itself.
        let origin = match is_read_replica {
            true => Origin::Added,
            false => Origin::Healed,
        };
        let replacement = request.filter(|it| it.heals).map(|it| it.disk);
        let is_healing = incarnation.origin == Origin::Healed;
        let is_other_disk = replacement.is_some_and(|disk| !incarnation.admits(disk));
        let change = match (cx.votes(id), incarnation.leaving) {
            (_, Some(Leaving::Removed)) => return None,
            (_, Some(Leaving::Vacated)) => {
                incarnation = incarnation.successor(replacement?, origin);
                Some(Change::AddLearner(id))
            }
            // An earlier leader has written the incarnation, but not the addition.
            (None, _) if is_healing || is_read_replica => Some(Change::AddLearner(id)),
            (Some(false), _) if incarnation.is_unassigned() => {
                incarnation.disk = request?.disk;
                None
            }
            (Some(_), _) if is_other_disk && self.is_silent(cx, contacts, id) => {
                incarnation.leaving = Some(Leaving::Vacated);
                Some(Change::Remove(id))
            }
            (Some(false), _) if is_healing => Some(Change::Promote(id)),
            _ => return None,
        };
        Some(HealingStep {
            id,
            incarnation,
            change,
        })
    }

    fn take_step(&mut self, cx: &mut Context, directory: &mut Directory, step: HealingStep) {
        let HealingStep {
            id,
            incarnation,
            change,
        } = step;
        if directory
            .propose_incarnation(cx, id, Some(incarnation), None)
            .is_err()
        {
            return;
        }
        let event = match change {
            Some(Change::Remove(_)) => {
                let evictions = self.vacated.entry(id).or_default();
                evictions.latest = cx.now;
                evictions.count += 1;
                cx.mark(match evictions.count {
                    1 => Marker::PreviousDiskRemoved,
                    _ => Marker::PreviousDiskRemovedAgain,
                });
                "seat_vacated"
            }
            Some(Change::Promote(_)) => {
                cx.mark(Marker::ReplacementPromoted);
                "seat_healed"
            }
            Some(Change::AddLearner(_)) | None => {
                if change.is_some() && directory.is_read_replica(cx, id) {
                    cx.mark(Marker::ReadReplicaHealed);
                }
                self.assigned.insert(id, cx.now);
                "seat_given"
            }
        };
        info!(
            event,
            node = cx.id.0,
            peer = id.0,
            generation = incarnation.number
        );
        if let Some(change) = change {
            cx.step(Event::ChangeMembers {
                change,
                since: None,
            });
        }
    }

    fn is_silent(&self, cx: &Context, contacts: &Contacts, id: NodeId) -> bool {
        let signs = contacts
            .get(id)
            .map(|it| it.heard)
            .into_iter()
            .chain(self.assigned.get(&id).copied());
        let doublings = self.vacated.get(&id).map_or(0, |it| it.count).min(16);
        cx.since(signs.fold(self.leads_since, Duration::max))
            >= cx.election_timeout() * (SILENT_TIMEOUTS << doublings)
    }
}

/// Writes the bootstrap record and the cluster id to the log.
fn propose_cluster_id(cx: &mut Context, directory: &mut Directory, disk_identity: &DiskIdentity) {
    let (mut bootstrap, members) = (disk_identity.bootstrap.clone(), cx.state().membership());
    members
        .iter()
        .for_each(|id| _ = bootstrap.0.entry(id).or_default());
    let incarnations = Incarnations::new(
        disk_identity.cluster_id.unwrap_or(bootstrap.hash()),
        bootstrap,
        members,
        directory.latest_incarnations(),
    );
    directory.propose_bootstrap_record(cx, incarnations);
}

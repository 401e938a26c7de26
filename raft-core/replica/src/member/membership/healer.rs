//! A leader gives its cluster an identity, and gives seats to new disks. Each step follows from the log, so any leader goes on.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{Change, Event, NodeId};
use tracing::info;

use super::directory::Directory;
use super::incarnations::{Incarnation, Incarnations, Leaving, Origin};
use crate::files::disk_identity::{DiskId, DiskIdentity};
use crate::member::context::Context;
use crate::member::leadership::contacts::Contacts;
use crate::member::markers::Marker;

/// How many election timeouts a holder must be silent before it loses its seat.
const SILENT_TIMEOUTS: u32 = 10;
/// That time doubles when a seat is healed again within this one, so that two living disks do not evict each other for ever.
const BACKOFF_WINDOW: Duration = Duration::from_secs(3_600);

/// A disk that wants a seat.
#[derive(Clone, Copy)]
pub(crate) struct RejoinRequest {
    pub(crate) disk: DiskId,
    /// Whether it may take the place of another disk.
    pub(crate) heals: bool,
}

pub(crate) type RejoinRequests = BTreeMap<NodeId, RejoinRequest>;

#[derive(Default)]
pub(crate) struct Healer {
    leads_since: Duration,
    /// When this member last gave each seat to a disk.
    assigned: BTreeMap<NodeId, Duration>,
    /// When it last took each seat from a disk, and how often in a row.
    vacated: BTreeMap<NodeId, (Duration, u32)>,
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
        contacts: &Contacts,
        disk_identity: &DiskIdentity,
        rejoin_requests: &RejoinRequests,
    ) {
        self.vacated
            .retain(|_, (at, _)| cx.since(*at) < BACKOFF_WINDOW);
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
            // Any earlier, members of a release without hellos would be cut off.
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
        let step = |id: &NodeId| {
            Some((
                *id,
                self.step(
                    cx,
                    contacts,
                    *id,
                    directory.incarnation(cx, *id)?,
                    rejoin_requests.get(id).copied(),
                )?,
            ))
        };
        let is_possible = |change| cx.node.raft().check_change(change, None).is_ok();
        if let Some((id, (incarnation, change))) = incarnations
            .all
            .keys()
            .filter_map(step)
            .find(|(_, (_, change))| change.is_none_or(is_possible))
        {
            self.take_step(cx, directory, id, incarnation, change);
        }
    }

    /// The next record of a seat, and the change of members after it.
    fn step(
        &self,
        cx: &Context,
        contacts: &Contacts,
        id: NodeId,
        incarnation: Incarnation,
        request: Option<RejoinRequest>,
    ) -> Option<(Incarnation, Option<Change>)> {
        let healer = request.filter(|request| request.heals);
        Some(match (cx.votes(id), incarnation.leaving) {
            (_, Some(Leaving::Removed)) => return None,
            (_, Some(Leaving::Vacated)) => (
                incarnation.successor(healer?.disk, Origin::Healed),
                Some(Change::AddLearner(id)),
            ),
            (None, _) if incarnation.origin == Origin::Healed => {
                (incarnation, Some(Change::AddLearner(id)))
            }
            (Some(false), _) if incarnation.is_unassigned() => (
                Incarnation {
                    disk: request?.disk,
                    ..incarnation
                },
                None,
            ),
            (Some(_), _)
                if healer.is_some_and(|request| !incarnation.admits(request.disk))
                    && self.is_silent(cx, contacts, id) =>
            {
                (
                    Incarnation {
                        leaving: Some(Leaving::Vacated),
                        ..incarnation
                    },
                    Some(Change::Remove(id)),
                )
            }
            (Some(false), _) if incarnation.origin == Origin::Healed => {
                (incarnation, Some(Change::Promote(id)))
            }
            _ => return None,
        })
    }

    fn take_step(
        &mut self,
        cx: &mut Context,
        directory: &mut Directory,
        id: NodeId,
        incarnation: Incarnation,
        change: Option<Change>,
    ) {
        if directory
            .propose_incarnation(cx, id, Some(incarnation), None)
            .is_err()
        {
            return;
        }
        let step = match change {
            Some(Change::Remove(_)) => {
                let (at, count) = self.vacated.entry(id).or_default();
                (*at, *count) = (cx.now, *count + 1);
                cx.mark(match count {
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
                self.assigned.insert(id, cx.now);
                "seat_given"
            }
        };
        info!(
            event = step,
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
        let doublings = self.vacated.get(&id).map_or(0, |(_, count)| *count).min(16);
        cx.since(signs.fold(self.leads_since, Duration::max))
            >= cx.election_timeout() * (SILENT_TIMEOUTS << doublings)
    }
}

/// Writes the roll to the log.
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

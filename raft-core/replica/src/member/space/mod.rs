//! Keeps the log from filling the disk.
//!
//! Only a new snapshot makes the log shorter, and it must fit beside the old one. So the member keeps *slack*: the room that is left
//! beside the log and two snapshots, if every entry since the latest one has made the state larger. The reserve is one segment.
//!
//! | when | then |
//! |---|---|
//! | the slack nears half the reserve | a snapshot is written early, and all entries before it are deleted |
//! | it is under a quarter | a leader lets requests wait for that snapshot |
//! | it is under an eighth | a follower drops entries, unless the cluster cannot commit without it |
//! | even without a log it is under the reserve | the disk is *full*: only commands that shrink the state are taken |
//! | the disk would hold the leader's snapshot twice, but not beside a follower's outdated files | the follower deletes these first |

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{AppendEntries, LogIndex, NodeId};
use tracing::{info, warn};

use super::context::Context;
use super::io::{News, Notice};
use super::leadership::LeadershipState;
use super::markers::Marker;
use super::replication::frames::Note;
use super::replication::links::Links;
use super::replication::log::Log;
use super::snapshot::compaction::Compaction;

/// After this many election timeouts, a full leader tries again to give way.
const REST: u32 = 3;
/// How often a full disk is announced, and how long a follower's announcement counts.
const REPEAT: Duration = Duration::from_millis(250);
const VALID: Duration = Duration::from_secs(2);
/// How often a follower without room lets its leader learn how far it is. Each time the leader sends entries in vain.
const REPORT: Duration = Duration::from_secs(4);

#[derive(Default)]
pub(crate) struct Space {
    /// The room for the log and the snapshots. `None` before the first measurement.
    capacity: Option<u64>,
    /// The largest size that the next snapshot can have.
    estimate: u64,
    /// The last entry that this estimate includes as committed.
    counted: LogIndex,
    /// The slack without a log.
    spare: u64,
    is_full: bool,
    needs_room: bool,
    /// Whether a snapshot or a deletion is going to make room.
    expects_room: bool,
    /// The size of the request or the entries that wait for room.
    awaited: Option<u64>,
    /// The leader's commit index, and since when later entries wait.
    uncommitted: Option<(LogIndex, Duration)>,
    /// When this follower last told how far it is.
    reported: Duration,
    full_followers: BTreeMap<NodeId, Duration>,
    /// Whether this leader can commit only with a full follower.
    lacks_majority: bool,
    /// The commit index at the latest tick.
    earlier_commit: LogIndex,
    /// The first and the latest of the leader's announcements in a row.
    full_leader: Option<(Duration, Duration)>,
    next_announcement: Duration,
    refused: u64,
    refused_at: Option<Duration>,
    gave_way: Option<Duration>,
}

/// The fate of a request at a leader.
pub(crate) enum Admission {
    Take,
    Wait,
    Refuse,
}

impl Space {
    pub(crate) fn has_room(&self) -> bool {
        !self.is_full
    }

    /// Whether entries that a snapshot holds should go at once.
    pub(crate) fn needs_room(&self) -> bool {
        self.needs_room
    }

    /// How many requests were refused for lack of room.
    pub(crate) fn refused(&self) -> u64 {
        self.refused
    }

    /// The slack after `more` bytes of entries that are not written yet.
    fn slack(&self, log: &Log, more: u64) -> u64 {
        let needed = log.bytes() + 2 * self.estimate + 3 * (log.unsynced() as u64 + more);
        self.capacity
            .unwrap_or(u64::MAX)
            .saturating_sub(needed)
            .min(log.free().saturating_sub(more))
    }

    /// `keeps_any` tells whether the log has files that the newest snapshot makes needless.
    pub(crate) fn measure(
        &mut self,
        cx: &Context,
        log: &Log,
        compaction: &mut Compaction,
        uncommitted: usize,
        keeps_any: bool,
        given: LogIndex,
    ) {
        self.counted = given;
        let (reserve, grown) = (cx.settings.limits.segment(), compaction.grown());
        let is_settled = !compaction.is_busy() && log.is_measured();
        self.estimate = compaction.length() + grown + uncommitted as u64;
        if is_settled {
            let capacity = log
                .free()
                .saturating_add(log.unsynced() as u64 + log.bytes() + compaction.length());
            self.capacity = Some(capacity);
        }
        // Files that stay for followers go before the disk counts as full.
        let is_final = is_settled && !keeps_any && !compaction.keeps_older();
        // A request may be larger than the reserve. Another member may have room for it.
        let has_refused = self.refused_at.is_some_and(|at| cx.since(at) < VALID);
        let is_stuck = log.is_blocked()
            || has_refused
            || compaction.is_discarded()
            || compaction.has_failed() && self.slack(log, 0) < reserve / 2;
        self.spare = self
            .capacity
            .unwrap_or(u64::MAX)
            .saturating_sub(2 * compaction.length());
        self.set_full(
            cx,
            is_stuck || self.spare < reserve && (is_final || self.is_full),
        );
        self.needs_room = self.is_full
            || self.spare < reserve
            || self.slack(log, self.awaited.unwrap_or(0)) < reserve / 2 + grown;
        let pays = log.bytes() > reserve / 16 || self.awaited.is_some() && grown > 0;
        if self.needs_room && is_final && (pays || self.is_full && compaction.may_be_smaller(cx)) {
            compaction.want();
        }
        self.expects_room = !compaction.has_failed()
            && !log.is_blocked()
            && (!is_final || grown > 0 || uncommitted > 0);
        self.gave_way = self
            .gave_way
            .filter(|at| self.is_full && cx.since(*at) < REST * cx.election_timeout());
    }

    /// The leader's snapshot has found no room.
    pub(crate) fn lacks_room(&mut self, cx: &Context) {
        self.refused_at = Some(cx.now);
    }

    /// Whether the disk could go on with a snapshot of this size, without its present files.
    pub(crate) fn could_keep(&self, cx: &Context, bytes: u64) -> bool {
        let room = self.capacity.unwrap_or(0);
        bytes <= room / 2 && bytes + cx.settings.limits.segment() <= room
    }

    fn set_full(&mut self, cx: &Context, is_full: bool) {
        let remedy = "free the disk, or delete data: it must hold the state twice";
        match (std::mem::replace(&mut self.is_full, is_full), is_full) {
            (false, true) => warn!(event = "disk_full", node = cx.id.0, remedy),
            (true, false) => info!(event = "disk_has_room", node = cx.id.0),
            _ => {}
        }
    }

    /// Lets callers refuse new commands while this member has no room, or no majority has. A command that was never sent has a
    /// clear answer, and holds up no deletion.
    pub(crate) fn announce(&mut self, cx: &mut Context, links: &mut Links) {
        self.full_followers
            .retain(|_, at| cx.leads() && cx.since(*at) < VALID);
        let members = cx.state().membership();
        let has_room = |id: &NodeId| !self.full_followers.contains_key(id) && cx.is_in_touch(*id);
        self.lacks_majority = !self.full_followers.is_empty()
            && members.voters().filter(has_room).count() < members.majority();
        if self.is_full || self.lacks_majority {
            self.tell_full(cx, links);
        }
    }

    fn tell_full(&mut self, cx: &mut Context, links: &mut Links) {
        if cx.now < self.next_announcement {
            return;
        }
        self.next_announcement = cx.now + REPEAT;
        cx.notify(Notice::Caller(News::Full));
        if cx.leads() {
            for follower in cx.state().membership().peers_of(cx.id).collect::<Vec<_>>() {
                links.send_note(cx, follower, Note::Full);
            }
        } else if let Some(leader) = cx.known_leader() {
            links.send_note(cx, leader, Note::NoRoom);
        }
    }

    /// Decides about a leader's request, which brings its next proposal to `bytes`.
    pub(crate) fn admit(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        log: &Log,
        bytes: u64,
        is_first: bool,
        shrinks: impl Fn() -> bool,
    ) -> Admission {
        let limits = cx.settings.limits;
        self.awaited = None;
        // A full follower must store all entries before a deletion.
        if self.lacks_majority && !shrinks() {
            cx.mark(Marker::MajorityIsFull);
            self.refused += 1;
            return Admission::Refuse;
        }
        if self.slack(log, bytes) >= limits.segment() / 4 {
            return Admission::Take;
        }
        // A disk that hangs makes no room. The core notices it only by an entry, and then lets another member lead.
        if log.hangs(cx) && is_first && log.unsynced() == 0 {
            return Admission::Take;
        }
        if self.expects_room || !is_first {
            self.awaited = Some(bytes);
            return Admission::Wait;
        }
        if log.free() >= limits.floor() / 4 + bytes && shrinks() {
            cx.mark(Marker::DeletionUsesReserve);
            return Admission::Take;
        }
        self.refused += 1;
        self.refused_at = Some(cx.now);
        self.tell_full(cx, links);
        Admission::Refuse
    }

    /// Whether a follower looks at a message with `bytes` of entries. The leader repeats a message that is dropped.
    pub(crate) fn accepts(
        &mut self,
        cx: &Context,
        log: &Log,
        message: &AppendEntries,
        bytes: u64,
    ) -> bool {
        let (last, floor) = (cx.state().last_log().index, cx.settings.limits.floor());
        let follows = message.prev_log.index <= last;
        let size = if follows {
            bytes
        } else {
            self.awaited.unwrap_or(0)
        };
        if size == 0 || message.compacted {
            return true;
        }
        if self.slack(log, size) >= floor {
            (self.awaited, self.uncommitted) = (None, None);
            return true;
        }
        self.awaited = Some(size);
        let commit = message.leader_commit;
        self.uncommitted.take_if(|(earlier, _)| *earlier != commit);
        if message
            .prev_log
            .index
            .0
            .saturating_add(message.entries.count.into())
            > commit.0
        {
            self.uncommitted.get_or_insert((commit, cx.now));
        }
        // Large entries leave room for a deletion.
        let left = if size > floor / 8 {
            floor / 2
        } else {
            floor / 6
        };
        let is_needed = self
            .uncommitted
            .is_some_and(|(_, since)| cx.since(since) >= cx.election_timeout());
        // A burst of entries would take the room of the snapshot that their commit is going to cause.
        let has_counted_all = cx.state().commit() <= self.counted && log.unsynced() == 0;
        let may_exceed = if self.is_full {
            is_needed
        } else {
            has_counted_all
        };
        if may_exceed && !self.expects_room && log.free() >= left + size {
            cx.mark(Marker::FollowerUsesReserve);
            return true;
        }
        // The leader may have a smaller snapshot by now.
        let reports = !follows && cx.since(self.reported) >= REPORT;
        if reports {
            self.reported = cx.now;
        }
        reports
    }

    /// Whether a majority has room only with this voter. A full member may have no room for the entries that it lacks, and no
    /// deletion could then be committed.
    pub(crate) fn needs_voter(&self, cx: &Context, id: NodeId) -> bool {
        let has_majority = |without: Option<NodeId>| {
            let voters = || {
                cx.state()
                    .membership()
                    .voters()
                    .filter(|it| Some(*it) != without)
            };
            let has_room =
                |it: &NodeId| self.follower_has_space(*it) && (*it != cx.id || self.has_room());
            voters().all(|it| has_room(&it))
                || 2 * voters().filter(has_room).count() > voters().count()
        };
        has_majority(None) && !has_majority(Some(id))
    }

    pub(crate) fn tick(&mut self, cx: &Context) {
        self.earlier_commit = cx.state().commit();
    }

    /// Whether a majority of the other voters has shown that it can store the committed entries. A follower that lags may turn out to
    /// be full, and a removal cannot be taken back.
    pub(crate) fn is_stored_without(&self, cx: &Context, id: NodeId) -> bool {
        let others = || cx.state().membership().voters().filter(|it| *it != id);
        let has_entries = |id: &NodeId| {
            *id == cx.id
                || cx
                    .progress(*id)
                    .is_some_and(|it| it.matched >= self.earlier_commit)
        };
        2 * others().filter(has_entries).count() > others().count()
    }

    pub(crate) fn has_full_follower(&self) -> bool {
        !self.full_followers.is_empty()
    }

    pub(crate) fn follower_has_space(&self, follower: NodeId) -> bool {
        !self.full_followers.contains_key(&follower)
    }

    pub(crate) fn follower_is_full(&mut self, cx: &Context, follower: NodeId) {
        self.full_followers.insert(follower, cx.now);
    }

    /// A follower that has room offers to take over.
    pub(crate) fn leader_is_full(&mut self, cx: &mut Context, links: &mut Links, leader: NodeId) {
        cx.notify(Notice::Caller(News::Full));
        let recent = self
            .full_leader
            .filter(|(_, latest)| cx.since(*latest) < VALID);
        let first = recent.map_or(cx.now, |(first, _)| first);
        self.full_leader = Some((first, cx.now));
        // With less, it would soon hand the leadership back. That is better only than a leader that stays full.
        let has_plenty = self.spare >= cx.settings.limits.segment() / 2 * 3;
        if self.has_room() && (has_plenty || cx.since(first) >= REST * cx.election_timeout()) {
            links.send_note(cx, leader, Note::HasRoom);
        }
    }

    /// Gives way to a follower that has room, if this leader still has none.
    pub(crate) fn give_way(
        &mut self,
        cx: &mut Context,
        leadership: &mut LeadershipState,
        to: NodeId,
    ) {
        if self.is_full && self.gave_way.is_none() && leadership.transfer(cx, Some(to)).is_ok() {
            cx.mark(Marker::FullLeaderTransfers);
            self.gave_way = Some(cx.now);
            info!(event = "giving_way", node = cx.id.0, to = to.0);
        }
    }
}

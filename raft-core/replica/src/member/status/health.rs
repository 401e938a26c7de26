//! Diagnoses whether commands can be committed, and why not. The result is only for the status and
//! the log.

use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use tracing::{info, warn};

use super::assessor::{Assessor, Impairments};
use super::lag::Lag;
use super::reach::Reach;
use crate::invariants::Violation;
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::links::Links;
use crate::member::membership::scaling;
use crate::member::peers::Peer;
use crate::member::status::report::stats::{LogStatus, MemberStatus};
use crate::member::times;
use crate::member::wire::assessment::{Assessment, Impairment};
use crate::member::wire::cause::Cause;
use crate::member::wire::frames::ControlMessage;
use crate::member::wire::packet::Channel;

/// Durations grow with each tick, not with the clock, so that a process that was suspended raises
/// no alarm.
#[derive(Default)]
pub(crate) struct Health {
    pub(crate) lag: Lag,
    pub(crate) assessor: Assessor,
    reach: Reach,
    /// The leader's diagnosis, and when it arrived.
    reported: Option<(Cause, Duration)>,
    /// The commit index at the latest tick, and for how long it has failed to rise. An election
    /// does not reset this time, because a leader that commits nothing soon steps down.
    commit: LogIndex,
    stalled: Duration,
    leaderless: Duration,
    logged: Option<Cause>,
    /// The waiting copy that the latest warning has named.
    logged_copy: Option<NodeId>,
}

fn peer_cannot_export(cx: &Context, id: NodeId) -> bool {
    let process = cx
        .peer(id)
        .recent_handshake()
        .and_then(|handshake| handshake.process.as_ref());
    process.is_some_and(|process| process.cannot_export)
}

/// Whether so many voters have empty or refused disks that no leader can be elected, whichever
/// nodes are started.
fn has_lost_majority(cx: &Context) -> bool {
    let has_lost_disk = |id: &NodeId| {
        let disk = cx
            .handshakes
            .get(id)
            .map(|(handshake, _)| &handshake.disk_identity);
        cx.gate.is_fenced(*id) || disk.is_some_and(|identity| !identity.is_admitted())
    };
    let members = cx.state().membership();
    let remaining = members.voters().filter(|id| !has_lost_disk(id));
    cx.known_leader().is_none() && remaining.count() < members.majority()
}

impl Health {
    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        self.assessor.check(cx)?;
        self.lag.check()?;
        self.reach.check()
    }

    /// Bytes have arrived on a peer's stream. If that is the leader's, it would report any problem
    /// itself.
    pub(crate) fn stream_received(&mut self, cx: &Context, from: NodeId) {
        if cx.state().leader() == Some(from) {
            self.stalled = Duration::ZERO;
        }
    }

    pub(crate) fn leader_reported(&mut self, cx: &Context, from: NodeId, cause: Cause) {
        if cx.state().leader() == Some(from) {
            self.reported = Some((cause, cx.now));
        }
    }

    /// Called once per election timeout. `reads_streams` is false while this member applies
    /// backpressure.
    pub(crate) fn tick(&mut self, cx: &mut Context, links: &mut Links, reads_streams: bool) {
        let state = cx.state();
        let tick = cx.election_timeout();
        let leader = cx.known_leader();
        let peers: Vec<NodeId> = state.membership().peers_of(cx.id).collect();
        let waits = state.last_log().index > state.commit() || !cx.is_term_committed();
        if !waits || !reads_streams || self.commit != state.commit() || cx.is_joining() {
            self.stalled = Duration::ZERO;
        } else if leader.is_some() {
            self.stalled += tick;
        }
        self.leaderless = match leader {
            None if !cx.is_joining() => self.leaderless + tick,
            _ => Duration::ZERO,
        };
        self.commit = state.commit();
        let diagnosis = self.diagnosis(cx);
        self.log(cx, diagnosis);
        self.reach.tick(cx);
        for peer in peers {
            // The transport notices an obstacle, and its end, only where it is asked for a
            // connection.
            let is_needed = cx.peer(peer).is_in_touch()
                || leader == Some(peer)
                || cx.peer(peer).record().log.blocked.is_some();
            let own = cx
                .peer(peer)
                .trouble()
                .filter(|cause| *cause == Cause::EntriesLost);
            if is_needed
                && links.request_credit(cx, peer, Channel::Ordered)
                && cx.leads()
                && let Some(cause) = diagnosis.or(own)
            {
                links.send_control(cx, peer, ControlMessage::CannotCommit(cause));
            }
        }
    }

    /// Sends the leader's diagnosis again, because the entries behind it have broken the link
    /// before it arrived.
    pub(crate) fn repeat_report(&self, cx: &mut Context, links: &mut Links, follower: NodeId) {
        if let Some(cause) = self.logged.filter(|_| cx.leads()) {
            links.send_control(cx, follower, ControlMessage::CannotCommit(cause));
        }
    }

    fn log(&mut self, cx: &Context, diagnosis: Option<Cause>) {
        let is_obstacle =
            |voter: &Peer<'_>| diagnosis == Some(Cause::NoLeader) && voter.is_waiting_copy();
        let copy = cx.voters().find(is_obstacle).map(|voter| voter.id);
        // A copy may start after the warning, and changes the remedy.
        let has_new_remedy = copy.is_some() && copy != self.logged_copy;
        match diagnosis {
            _ if diagnosis == self.logged && !has_new_remedy => {}
            Some(cause) => {
                let remedy = cause.remedy_beside(copy, false);
                warn!(event = "cannot_commit", node = cx.id.0, %cause, remedy);
                self.logged_copy = copy;
            }
            // An election alone does not show that commits work again.
            None if cx.known_leader().is_none() || !cx.is_term_committed() => return,
            None => info!(event = "can_commit", node = cx.id.0),
        }
        self.logged = diagnosis;
    }

    /// For a leader that has applied the entry `applied`: each voter, and why it does not count on
    /// it.
    fn impairments(&self, cx: &Context, applied: LogIndex) -> Impairments {
        let own = (!self.lag.is_caught_up(cx, applied)).then_some(Impairment::Behind);
        let impairment =
            |peer: Peer<'_>| peer.voter_impairment().or(own.filter(|_| peer.id == cx.id));
        cx.voters()
            .map(|peer| (peer.id, impairment(peer)))
            .collect()
    }

    /// The assessment for this leader's heartbeats.
    pub(crate) fn assess(&mut self, cx: &Context, applied: LogIndex) -> Assessment {
        self.assessor.of_round(cx).unwrap_or_else(|| {
            let impairments = self.impairments(cx, applied);
            self.assessor.begin_round(cx, &impairments)
        })
    }

    fn diagnosis(&self, cx: &Context) -> Option<Cause> {
        let members = cx.state().membership();
        let trouble = |id| cx.peer(id).trouble();
        let suspect = members.voters().find_map(trouble);
        let known = match cx.known_leader() {
            Some(leader) if leader != cx.id => trouble(leader),
            leader => {
                let helps = |id: &NodeId| {
                    trouble(*id).is_none() && (leader.is_none() || cx.peer(*id).is_in_touch())
                };
                let has_no_majority = members.voters().filter(helps).count() < members.majority();
                suspect.filter(|_| has_no_majority)
            }
        };
        let reported = self.reported.filter(|(_, at)| {
            !cx.leads() && cx.since(*at) < times::SILENCE_TIMEOUTS * cx.election_timeout()
        });
        let cause = trouble(cx.id)
            .or(known)
            .or(reported.map(|(cause, _)| cause))
            .or_else(|| self.long_wait(cx).map(|plain| suspect.unwrap_or(plain)))?;
        let is_unexplained = matches!(cause, Cause::NoLeader | Cause::EntriesLost);
        Some(if is_unexplained && has_lost_majority(cx) {
            Cause::MajorityLost
        } else {
            cause
        })
    }

    fn long_wait(&self, cx: &Context) -> Option<Cause> {
        let limit = times::MIN_STALL_TIME.max(times::LASTING_TIMEOUTS * cx.election_timeout());
        // On slow disks, commits are this far apart.
        let disk_limit = limit.max(cx.commit_timeout());
        if cx.sync_wait() >= disk_limit {
            Some(Cause::Stalled)
        } else if cx.known_leader().is_none() && self.leaderless >= limit {
            Some(Cause::NoLeader)
        } else {
            (self.stalled >= disk_limit && self.commit == cx.state().commit())
                .then_some(Cause::Stalled)
        }
    }

    /// Adds the members and the diagnoses to a status.
    pub(crate) fn complete(
        &self,
        cx: &Context,
        book: &AddressBook,
        mut status: LogStatus,
    ) -> LogStatus {
        status.cannot_commit = self.diagnosis(cx);
        status.unreachable.clone_from(&self.reach.unreachable);
        let members = cx.state().membership().iter();
        status.excluded = members.filter(|id| cx.peer(*id).is_excluded()).collect();
        status.term_committed = cx.is_term_committed();
        let sentence = |(id, obstacle)| format!("node {id} cannot join: {obstacle}");
        status.refused_joins = scaling::refused(cx, book)
            .into_iter()
            .map(sentence)
            .collect();
        let mut addresses = book.addresses(cx);
        for id in cx.state().membership().iter() {
            let mut member = MemberStatus {
                id,
                votes: cx.votes(id) == Some(true),
                learner: book.is_read_replica(cx, id),
                extra: book.is_extra(cx, id),
                address: addresses.remove(&id),
                lacks: None,
                caught_up: None,
                doubt: None,
                conditions: cx.peer(id).conditions(),
                trouble: cx.peer(id).trouble(),
                cannot_export: if id == cx.id {
                    status.cannot_export.is_some()
                } else {
                    peer_cannot_export(cx, id)
                },
            };
            self.lag.complete(cx, status.applied, &mut member);
            status.members.push(member);
        }
        let is_overloaded = self.lag.is_overloaded_leader(cx, &status.members);
        status.overloaded_leader = is_overloaded.then_some(cx.id);
        let impairments = cx.leads().then(|| self.impairments(cx, status.applied));
        self.assessor.complete(cx, impairments, &mut status);
        status
    }
}

//! Decides every transfer of leadership that no operator has asked for, and [chooses](choose) every
//! successor that no operator has named.
//!
//! Components only report a [`Reason`]. A transfer interrupts the leader's work, and may fail or
//! move the problem to the successor. So [`LeadershipState::consider`] applies the same three rules
//! to all of them:
//!
//! - The successor responds, would campaign, has free space and keeps up with the log. It does not
//!   share the leader's problem.
//! - A member pauses between two transfers for the same reason, and the pause doubles until a
//!   transfer has helped.
//! - A voter that has failed to take over is the last choice the next time.
//!
//! The first pause is [`times::HEALTHY_TIME`], or [`times::TAKEOVER_TIMEOUTS`] after a full disk, a
//! damaged database or a state that differs. It doubles up to [`times::LONGEST_BACKOFF`]. After a
//! transfer for slowness, it starts over once the member has led for [`times::HEALTHY_TIME`]
//! without being slow. After any other, it starts over once the successor has led.

use std::cmp::Reverse;
use std::mem::discriminant;
use std::time::Duration;

use raft_core::NodeId;
use tracing::{info, warn};

use super::preferred::PreferredLeaders;
use super::slow::{self, Fitness};
use super::{LeadershipState, is_retrying, slow_link};
use crate::backoff::Backoff;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::markers::Marker;
use crate::member::peers::Peer;
use crate::member::peers::reliability::Suitability;
use crate::member::times;

/// Why another voter should lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The leader's state [differs](crate::member::comparison::divergence) from the majority's, and
    /// each node that heals would copy it.
    Differs,
    /// The leader's database is damaged, so no node could heal from it.
    Damaged,
    /// The leader's disk is full, and this follower has offered to take over.
    FullDisk(NodeId),
    /// A member waits for an export that hangs or keeps failing. A follower accepts snapshots only
    /// from its leader.
    ///
    /// An export hangs if it has written nothing for [`times::MIN_EXPORT_HANG`], and for at least
    /// [`times::HANG_TIMEOUTS`]. It keeps failing after three errors in a row, not counting a lack
    /// of space.
    BlockedExport,
    /// For at least [`times::MIN_SLOW_TIME`], the leader's disk has been slow for more than two
    /// thirds of the time, in three syncs or more. That delays all writes, because a leader reports
    /// a commit only after its own sync.
    ///
    /// A sync is slow if it takes more than four times as long as those of a majority, plus
    /// [`times::SLOW_SYNC_MARGIN`], and also more than twice that majority's response time, which
    /// includes the network.
    SlowDisk,
    /// The leader has not caught up for [`times::MIN_SLOW_TIME`], half of `Limits::uncommitted`
    /// waits to be applied, and a follower has kept up for [`times::HEALTHY_TIME`]. A leader
    /// proposes nothing while too many commands wait to be applied.
    StuckStateMachine,
    /// For [`times::MIN_SLOW_TIME`], no majority of the voters has applied the commits, and a
    /// follower has working links to enough voters that are silent towards this leader. Their
    /// clients would otherwise wait for as long as the link is cut, although the verdict has
    /// counted on them.
    CutOff,
    /// For [`times::CLOSER_PERIODS`] periods between surveys of the links, the leader's round trip
    /// to a majority was more than four times that of another voter, plus
    /// [`times::SLOW_LINK_MARGIN`]. Every write waits for that link, and the lease may end before
    /// it is renewed.
    ///
    /// If the lease already has gaps, it is enough that the other voter's lease would work, and
    /// that the leader's round trip is more than an eighth longer.
    SlowLink,
    /// The operator [prefers](super::preferred) another voter.
    Preferred,
}

/// The latest transfer for each reason.
#[derive(Debug, Default)]
pub(super) struct Attempts(Vec<Attempt>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    reason: Reason,
    pub(crate) to: NodeId,
    /// When the pause began: with the transfer, or when its failure was noticed.
    at: Duration,
    backoff: Backoff,
    outcome: Outcome,
    /// Whether the program was down when the transfer began.
    interrupts_retry: bool,
    /// Whether the successor's disk stuttered at that time.
    successor_stutters: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Unknown,
    Failed,
    HasLed,
}

/// The voter with the lowest rank is the successor.
type Rank = (u64, Duration);

impl Reason {
    /// Slowness may come with the leadership itself, so a successor that takes over does not show
    /// that the transfer has helped.
    fn is_slowness(self) -> bool {
        !matches!(
            self,
            Reason::Differs | Reason::Damaged | Reason::FullDisk(_) | Reason::Preferred
        )
    }

    fn log(self, cx: &Context, to: NodeId) {
        let node = cx.id.0;
        let to = to.0;
        let (marker, reason) = match self {
            Reason::Preferred => return info!(event = "giving_way", node, to),
            Reason::FullDisk(_) => {
                cx.mark(Marker::FullLeaderTransfers);
                return info!(event = "giving_way", node, to);
            }
            Reason::Differs => {
                cx.mark(Marker::DifferingLeaderTransfers);
                return warn!(event = "differing_leader", node, to);
            }
            Reason::Damaged => {
                cx.mark(Marker::DamagedLeaderTransfers);
                return warn!(event = "damaged_leader", node, to);
            }
            Reason::BlockedExport => (
                Marker::BlockedExporterTransfers,
                "it cannot export its database, and another member waits for that",
            ),
            Reason::SlowDisk => (
                Marker::SlowDiskTransfers,
                "its disk syncs much more slowly than those of its followers",
            ),
            Reason::StuckStateMachine => (
                Marker::SlowStateMachineTransfers,
                "its state machine does not keep up with the log",
            ),
            Reason::CutOff => (
                Marker::SlowLinkTransfers,
                "it is cut off from voters that another one hears, and too few of the rest keep up with the log",
            ),
            Reason::SlowLink => (
                Marker::SlowLinkTransfers,
                "its round trip to a majority is much longer than that of another voter",
            ),
        };
        cx.mark(marker);
        // Most syncs of a disk that stutters are fast, so the usual time alone would hide the
        // reason.
        let sync_seconds = cx.usual_sync().max(cx.expected_sync()).as_secs_f64();
        warn!(event = "slow_leader", node, to, reason, sync_seconds);
    }
}

impl Attempt {
    fn pause(&self, cx: &Context) -> Duration {
        let first = match self.reason {
            Reason::Differs | Reason::Damaged | Reason::FullDisk(_) => {
                times::TAKEOVER_TIMEOUTS * cx.election_timeout()
            }
            _ => times::HEALTHY_TIME,
        };
        self.backoff.of(first).min(times::LONGEST_BACKOFF)
    }
}

impl Attempts {
    pub(super) fn check(
        &self,
        cx: &Context,
        preferred: &PreferredLeaders,
    ) -> Result<(), Violation> {
        let is_early = |attempt: &Attempt| {
            (attempt.reason, attempt.outcome) == (Reason::Preferred, Outcome::Unknown)
                && preferred.is_delayed(attempt.to, attempt.at)
        };
        ensure(
            !self.0.iter().any(is_early),
            "a preferred voter that has led only briefly waits for its next turn",
        )?;
        let interrupts =
            |attempt: &Attempt| attempt.reason == Reason::Preferred && attempt.interrupts_retry;
        ensure(
            !self.0.iter().any(interrupts),
            "a preferred voter interrupts no other host's attempt to start the program",
        )?;
        let would_return =
            |attempt: &Attempt| attempt.reason == Reason::Preferred && attempt.successor_stutters;
        ensure(
            !self.0.iter().any(would_return),
            "a preferred voter whose disk stutters does not get the leadership back",
        )?;
        let is_allowed =
            |attempt: &Attempt| !(attempt.reason.is_slowness() && cx.settings.keep_slow_leader);
        ensure(
            self.0.iter().all(is_allowed),
            "a slow leader stays if the operator wants that",
        )
    }

    fn place_of(&self, reason: Reason) -> Option<usize> {
        let mut reasons = self.0.iter().map(|attempt| discriminant(&attempt.reason));
        reasons.position(|ranked| ranked == discriminant(&reason))
    }

    /// Notes how the transfers have ended. `is_settled` means that this member leads, and is not
    /// ending that.
    pub(super) fn tick(&mut self, cx: &Context, is_settled: bool) {
        for attempt in &mut self.0 {
            if cx.known_leader() == Some(attempt.to) {
                attempt.outcome = Outcome::HasLed;
            } else if is_settled && attempt.outcome == Outcome::Unknown {
                attempt.outcome = Outcome::Failed;
                attempt.at = cx.now;
                let peer = attempt.to.0;
                let wait = attempt.pause(cx).as_secs_f64();
                info!(event = "did_not_take_over", node = cx.id.0, peer, wait);
            }
        }
    }

    /// This member has led for a while without being slow, so its role is not what slowed it down.
    pub(super) fn forget_slowness(&mut self) {
        self.0.retain(|attempt| !attempt.reason.is_slowness());
    }
}

/// The best successor among the voters that have a `rank`. Health comes first, then the lowest
/// rank, and then the longest log. The latest response breaks a tie, because in an idle cluster a
/// dead voter may also have the whole log.
pub(crate) fn choose<R: Ord>(cx: &Context, rank: impl Fn(Peer<'_>) -> Option<R>) -> Option<NodeId> {
    let ranked = cx.voters().filter_map(|peer| {
        let progress = (
            peer.progress().map(|progress| progress.matched),
            peer.answered(),
            peer.id,
        );
        Some((peer.suitability()?, rank(peer)?, Reverse(progress)))
    });
    let (.., Reverse((.., chosen))) = ranked.min()?;
    let is_alternative =
        |peer: Peer<'_>| peer.suitability() == Some(Suitability::Healthy) && rank(peer).is_some();
    cx.require(
        cx.peer(chosen).voter_impairment().is_none() || !cx.voters().any(is_alternative),
        "a voter that the leader reports as impaired succeeds it only if no healthy one can",
    );
    Some(chosen)
}

/// The ranks after those of the voters that the operator prefers.
const UNLISTED: u64 = u64::MAX - 2;
const SLOWER_DISK: u64 = u64::MAX - 1;
const UNRESPONSIVE: u64 = u64::MAX;

/// Orders the voters as the operator prefers them, so that `--take-back` causes no second transfer.
fn listed_place(cx: &Context, id: NodeId) -> u64 {
    let mut preferred = cx.settings.prefer.iter().chain(&cx.settings.take_back);
    preferred
        .position(|listed| *listed == id)
        .map_or(UNLISTED, |place| place as u64)
}

/// Orders the successors of a leader that has to go. A voter that has just failed still counts as
/// healthy, and a transfer to it would end in an election timeout. So the preference holds only
/// for a voter that could take over at once, and whose disk would let it stay.
pub(crate) fn preference(cx: &Context, peer: Peer<'_>) -> u64 {
    let limit = times::PROMPT_HEARTBEATS * cx.settings.config.heartbeat_interval();
    let acknowledged = peer
        .record()
        .contact
        .and_then(|contact| contact.acknowledged);
    let responds = acknowledged.is_some_and(|at| cx.since(at) <= limit);
    // Under load, the latest commits are often still on their way to a healthy voter.
    let is_caught_up = peer.progress().is_none_or(|progress| {
        progress.matched >= cx.state().commit()
            || cx.unacknowledged_for(peer.id) <= limit + peer.heartbeat_round_trip()
    });
    if !responds {
        UNRESPONSIVE
    } else if slow::has_slower_disk(cx, peer.id) {
        SLOWER_DISK
    } else if is_caught_up {
        listed_place(cx, peer.id)
    } else {
        UNLISTED
    }
}

/// Orders the voters in a ring that begins at this leader. If each leader takes the next one, all
/// get a turn before any gets a second.
pub(super) fn turn_of(cx: &Context, id: NodeId) -> u64 {
    id.0.wrapping_sub(cx.id.0)
}

impl LeadershipState {
    /// The transfer to begin for this reason, if the rules allow one. `fitness` is `None` without a
    /// log.
    pub(crate) fn consider(
        &self,
        cx: &Context,
        fitness: Option<&impl Fitness>,
        reason: Reason,
    ) -> Option<Attempt> {
        let place = self.attempts.place_of(reason);
        let previous = place.map(|place| self.attempts.0[place]);
        if !self.is_settled(cx)
            || reason.is_slowness() && cx.settings.keep_slow_leader
            || previous.is_some_and(|attempt| cx.since(attempt.at) < attempt.pause(cx))
        {
            return None;
        }
        let failed = previous.filter(|attempt| attempt.outcome != Outcome::HasLed);
        let rank = |peer: Peer<'_>| self.rank(cx, fitness, reason, peer);
        let is_untried = |id| failed.is_none_or(|attempt| attempt.to != id);
        let to = choose(cx, |peer| rank(peer).filter(|_| is_untried(peer.id)))
            .or_else(|| choose(cx, rank))?;
        let mut backoff = Backoff::default();
        if let Some(useless) = failed.or(previous.filter(|_| reason.is_slowness())) {
            backoff = useless.backoff;
            backoff.double();
        }
        let at = cx.now;
        let outcome = Outcome::Unknown;
        Some(Attempt {
            reason,
            to,
            at,
            backoff,
            outcome,
            interrupts_retry: is_retrying(cx),
            successor_stutters: cx.stutters(to),
        })
    }

    /// That transfer has begun.
    pub(crate) fn attempted(&mut self, cx: &Context, attempt: Attempt) {
        attempt.reason.log(cx, attempt.to);
        if let Some(place) = self.attempts.place_of(attempt.reason) {
            self.attempts.0.remove(place);
        }
        self.attempts.0.push(attempt);
    }

    /// `None` if a voter is not fit to lead, or would be no better.
    fn rank(
        &self,
        cx: &Context,
        fitness: Option<&impl Fitness>,
        reason: Reason,
        peer: Peer<'_>,
    ) -> Option<Rank> {
        let id = peer.id;
        let is_healthy = |peer: Peer<'_>| peer.suitability() == Some(Suitability::Healthy);
        let is_fit = peer.suitability()? <= Suitability::Impaired;
        let latency = cx.latency_of(id).unwrap_or(Duration::MAX);
        match reason {
            _ if !is_fit => None,
            Reason::Damaged | Reason::BlockedExport if peer.is_damaged() => None,
            Reason::Differs | Reason::Damaged => Some(Rank::default()),
            // A healthy voter will make an offer too.
            Reason::FullDisk(_) if !is_healthy(peer) && cx.voters().any(is_healthy) => None,
            Reason::FullDisk(offered) => (id == offered).then(Rank::default),
            // The exports of the others may be no better, so the leadership moves through all
            // voters in turn.
            Reason::BlockedExport => Some((turn_of(cx, id), Duration::ZERO)),
            Reason::SlowDisk => (latency <= cx.latency_without_leader(|id| cx.latency_of(id))?)
                .then(|| (preference(cx, peer), latency)),
            Reason::StuckStateMachine => {
                slow::has_kept_up(cx, id).then(|| (preference(cx, peer), latency))
            }
            Reason::CutOff => (slow::has_kept_up(cx, id)
                && slow::reaches_majority(cx, fitness?, peer))
            .then_some((0, latency)),
            Reason::SlowLink => {
                let quorum_rtt = self.slow.lasting_advantage(cx, &self.quorum_rtts, id)?;
                Some((listed_place(cx, id), quorum_rtt))
            }
            // It would soon give the leadership away again if its disk or its link is slow. It may
            // also have left because it cannot export, and its return would then end the transfer
            // to another member each time.
            Reason::Preferred => {
                let would_stay = is_healthy(peer)
                    && fitness.is_none_or(|fitness| {
                        !fitness.is_exporting() && !slow::has_slower_disk(cx, id)
                    })
                    && slow_link::may_take_back(cx, &self.quorum_rtts, id);
                Some((
                    self.preferred.rank(cx, id).filter(|_| would_stay)?,
                    Duration::ZERO,
                ))
            }
        }
    }
}

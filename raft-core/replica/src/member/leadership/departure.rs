//! Keeps the orderly stop of a voter from killing the leader's work, such as a child process.
//!
//! The work is killed when the leader's lease ends, and the lease needs a majority. So a voter that
//! is leaving says so in its handshakes, and keeps responding to heartbeats until the leader
//! releases it. The leader does that as soon as a majority responds without the leaving voters. If
//! none does, it has its work stopped first. Only the leader decides, so two voters cannot each
//! leave because the other one stays, and the order of the signals does not matter.
//!
//! The invariant is that the leader releases a voter that it needs only after its work has ended.
//! Leases and votes depend on none of this, so a wait that ends early can cut the work's stop
//! short, but cannot let two instances run.
//!
//! While the leader waits for that majority, it starts no work, which also covers a successor whose
//! predecessor is leaving. It counts on a crashed voter for about one heartbeat, so it may release
//! a second voter in that time although no majority remains.

use std::time::Duration;

use raft_core::message::Round;
use raft_core::{NodeId, Term};

use crate::invariants::{Violation, ensure};
use crate::member::admin::Supervision;
use crate::member::context::Context;
use crate::member::peers::Peer;
use crate::member::status::report::view::Permit;
use crate::member::times;
use crate::member::wire::condition::DepartureReport;

#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// The longest time that this node's work takes to stop. `None` if it has none, or will not run
    /// it again.
    stop_time: Option<Duration>,
    own: Departure,
    /// `None` unless this member leads, has work, and knows of a leaving voter.
    quorum_check: Option<QuorumCheck>,
}

/// The stages of this member's own stop. Only a driver that reports its [`Supervision`] ever leaves
/// the first one.
#[derive(Clone, Copy, Debug, Default)]
enum Departure {
    #[default]
    None,
    /// The driver will shut the member down once its work has ended.
    Planned { at: Duration },
    /// It has done so. Handshakes may be lost, so the member keeps asking the leader for one.
    Leaving {
        at: Duration,
        next_request: Duration,
    },
}

/// Finds out whether the leader has a majority without the leaving voters.
#[derive(Clone, Copy, Debug)]
struct QuorumCheck {
    /// A bit for the slot of each leaving voter.
    leaving: u64,
    term: Term,
    /// A response to an earlier round may come from a voter that has crashed since.
    round: Round,
    deadline: Duration,
    outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Open,
    MajorityStays,
    ProgramMustStop,
    ProgramHasStopped,
}

/// Whether this leader and the voters that stay and pass the `test` are a majority.
fn is_majority(cx: &Context, test: impl Fn(Peer<'_>) -> bool) -> bool {
    let counts = |peer: &Peer<'_>| peer.id == cx.id || !peer.is_leaving() && test(*peer);
    cx.voters().filter(counts).count() >= cx.state().membership().majority()
}

impl QuorumCheck {
    fn begin(cx: &Context, leaving: u64, previous: Option<QuorumCheck>) -> QuorumCheck {
        QuorumCheck {
            leaving,
            term: cx.state().current_term(),
            round: cx.state().round().max(Round(1)),
            deadline: cx.now + cx.election_timeout(),
            outcome: match previous.map(|check| check.outcome) {
                None | Some(Outcome::MajorityStays) => Outcome::Open,
                Some(outcome) => outcome,
            },
        }
    }

    fn count(mut self, cx: &Context) -> QuorumCheck {
        let may_respond = |peer: Peer<'_>| peer.responds() || peer.recent_handshake().is_some();
        self.outcome = match self.outcome {
            _ if is_majority(cx, |peer| peer.answered() >= Some(self.round)) => {
                Outcome::MajorityStays
            }
            Outcome::Open if cx.now < self.deadline && is_majority(cx, may_respond) => {
                Outcome::Open
            }
            Outcome::ProgramHasStopped => Outcome::ProgramHasStopped,
            _ => Outcome::ProgramMustStop,
        };
        self
    }
}

impl Departures {
    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            !self.report().are_released
                || self.permit(cx) == Permit::Stop
                || is_majority(cx, |_| true),
            "a leader that releases its majority lets no program run",
        )
    }

    pub(crate) fn supervise(&mut self, cx: &Context, news: Supervision) {
        match (news, self.own, &mut self.quorum_check) {
            (Supervision::HasWork { stop_time }, ..) => self.stop_time = Some(stop_time),
            (Supervision::WillShutDown, Departure::None, _) => {
                self.own = Departure::Planned { at: cx.now }
            }
            (Supervision::WorkStopped, _, Some(shutdown))
                if shutdown.outcome == Outcome::ProgramMustStop =>
            {
                shutdown.outcome = Outcome::ProgramHasStopped
            }
            _ => {}
        }
    }

    pub(crate) fn shut_down(&mut self, cx: &Context) {
        self.stop_time = None;
        if let Departure::Planned { .. } = self.own {
            let at = cx.now;
            let next_request = cx.now;
            self.own = Departure::Leaving { at, next_request };
        }
    }

    /// Returns the leader, if it is time to ask it for a handshake.
    pub(crate) fn poll(&mut self, cx: &Context) -> Option<NodeId> {
        let previous = self.quorum_check.take();
        if self.stop_time.is_some() && cx.leads() {
            let leaving = cx
                .voters()
                .filter(|peer| peer.is_leaving())
                .map(Peer::bit)
                .sum();
            self.quorum_check =
                match previous.filter(|check| check.term == cx.state().current_term()) {
                    _ if leaving == 0 => None,
                    Some(departure) if departure.leaving == leaving => Some(departure.count(cx)),
                    previous => Some(QuorumCheck::begin(cx, leaving, previous).count(cx)),
                };
        }
        self.stays_until(cx).filter(|due| *due <= cx.now)?;
        if let Departure::Leaving { next_request, .. } = &mut self.own {
            *next_request = cx.now + cx.settings.config.heartbeat_interval();
        }
        cx.known_leader()
    }

    /// If this member must delay its exit for the leader's work, when to look again.
    pub(crate) fn stays_until(&self, cx: &Context) -> Option<Duration> {
        let Departure::Leaving { at, next_request } = self.own else {
            return None;
        };
        let leader = cx
            .known_leader()
            .filter(|_| cx.votes(cx.id) == Some(true))?;
        let handshake = cx.peer(leader).recent_handshake()?;
        let report = handshake.process.as_ref()?.health.departure;
        let stop_time = report.stop_time?;
        let is_heard = report.leaving & cx.peer(cx.id).bit() != 0
            && handshake.history.as_ref()?.leads == Some(cx.state().current_term());
        let response_due = at + times::SILENCE_TIMEOUTS * cx.election_timeout();
        let deadline = if !is_heard {
            response_due
        } else if report.are_released {
            return None;
        } else {
            response_due.saturating_add(stop_time)
        };
        (cx.now < deadline).then_some(deadline.min(next_request))
    }

    /// When this node's own stop reaches its work. If the other voters are about to be stopped too,
    /// work that exits sooner would start on one of them. It keeps serving meanwhile, so the delay
    /// causes no downtime.
    fn program_stops_at(&self, cx: &Context) -> Option<Duration> {
        match self.own {
            Departure::Planned { .. } if self.stop_time.is_none() => None,
            Departure::Planned { at } if cx.state().membership().majority() == 1 => Some(at),
            Departure::Planned { at } => Some(at + times::SIGNAL_SPREAD),
            Departure::None | Departure::Leaving { .. } => None,
        }
    }

    pub(crate) fn permit(&self, cx: &Context) -> Permit {
        match self.quorum_check.map(|check| check.outcome) {
            _ if self.program_stops_at(cx).is_some_and(|at| at <= cx.now) => Permit::Stop,
            None | Some(Outcome::MajorityStays) => Permit::Start,
            Some(Outcome::Open) => Permit::Continue,
            Some(Outcome::ProgramMustStop | Outcome::ProgramHasStopped) => Permit::Stop,
        }
    }

    /// When the permit may change without an input.
    pub(crate) fn deadline(&self, cx: &Context) -> Option<Duration> {
        let times = [
            self.quorum_check.map(|check| check.deadline),
            self.program_stops_at(cx),
        ];
        times.into_iter().flatten().filter(|at| cx.now < *at).min()
    }

    pub(crate) fn report(&self) -> DepartureReport {
        let outcome = self.quorum_check.map(|check| check.outcome);
        DepartureReport {
            is_leaving: matches!(self.own, Departure::Leaving { .. }),
            stop_time: self.stop_time,
            leaving: self.quorum_check.map_or(0, |check| check.leaving),
            are_released: matches!(
                outcome,
                Some(Outcome::MajorityStays | Outcome::ProgramHasStopped)
            ),
        }
    }
}

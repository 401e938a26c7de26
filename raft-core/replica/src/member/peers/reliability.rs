//! What a member can be relied on for.
//!
//! A voter may run and respond to an operator, yet be of no use in a majority: its disk hangs or is
//! full, its state machine is stuck, it cannot store a vote, or it does not hear another voter.
//! Only the leader sees all of that. The voters without an [impairment](Peer::voter_impairment)
//! store entries and hear each other, so any majority of them elects a leader and commits.

use std::collections::BTreeSet;

use raft_core::state::SendMode;

use super::Peer;
use super::liveness::{Liveness, Willingness};
use crate::member::times;
use crate::member::wire::assessment::Impairment;
use crate::member::wire::cause::Cause;
use crate::member::wire::condition::Condition;
use crate::member::wire::trailer::{ElectionHealth, FollowerReport};

/// How well a voter would lead, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suitability {
    Healthy,
    /// The leader does not count on it, or it has a condition that makes it a worse leader. It may
    /// still be better than a slow leader.
    Impaired,
    /// It would have to pass the leadership on.
    Unfit,
    /// It may be down.
    Silent,
}

impl Peer<'_> {
    /// Whether its latest handshake has come from a disk that takes no part in this cluster,
    /// because it is empty, was refused or replaced, or belongs to another cluster.
    pub(crate) fn is_excluded(self) -> bool {
        let handshake = self.handshakes.get(&self.id);
        handshake
            .is_some_and(|(handshake, _)| self.gate.excludes(self.id, &handshake.disk_identity))
    }

    /// The conditions that it has recently announced.
    pub(crate) fn conditions(self) -> BTreeSet<Condition> {
        let process = self
            .recent_handshake()
            .and_then(|handshake| handshake.process.as_ref());
        let health = self
            .own()
            .map(|own| &own.health)
            .or(process.map(|process| &process.health));
        health
            .map(|report| report.conditions.clone())
            .unwrap_or_default()
    }

    pub(crate) fn is_stopping(self) -> bool {
        self.conditions().contains(&Condition::Stopping)
    }

    /// Whether it stays out of elections because its data directory is a copy.
    pub(crate) fn is_waiting_copy(self) -> bool {
        self.conditions().contains(&Condition::DirectoryCopied)
    }

    /// Whether it waits only for the leader's release before it exits, or has exited in order.
    pub(crate) fn is_leaving(self) -> bool {
        self.recent_handshake()
            .is_some_and(|handshake| handshake.is_leaving())
    }

    /// This holds while it is down, because the cluster still needs the program then.
    pub(crate) fn has_program(self) -> bool {
        let process = self
            .handshakes
            .get(&self.id)
            .and_then(|(handshake, _)| handshake.process.as_ref());
        process.is_some_and(|process| process.health.has_program) && !self.is_excluded()
    }

    /// Whether it has found its database damaged. This holds while it is down, because a restart
    /// repairs nothing.
    pub(crate) fn is_damaged(self) -> bool {
        let process = self
            .handshakes
            .get(&self.id)
            .and_then(|(handshake, _)| handshake.process.as_ref());
        let health = self
            .own()
            .map(|own| &own.health)
            .or(process.map(|process| &process.health));
        health.is_some_and(|report| report.conditions.contains(&Condition::DatabaseDamaged))
    }

    pub(crate) fn is_full(self) -> bool {
        self.record().log.full_at.is_some() || self.own().is_some_and(|own| own.is_full)
    }

    pub(crate) fn has_lost_entries(self) -> bool {
        self.gate.is_fenced(self.id)
            || self
                .progress()
                .is_some_and(|progress| progress.lost_entries)
    }

    /// Why it accepts no entries.
    pub(crate) fn trouble(self) -> Option<Cause> {
        if self.has_lost_entries() {
            Some(Cause::EntriesLost)
        } else if self.is_full() {
            Some(Cause::DiskFull)
        } else {
            let log = &self.record().log;
            log.blocked
                .or(log.is_breaking.then_some(Cause::StreamBreaks))
        }
    }

    /// A vote replaces a file, which can fail while appending to the log works. The file `disk` is
    /// replaced in the same way after every write of the log, so it shows that before an election
    /// does.
    pub(crate) fn cannot_vote(self) -> bool {
        let since = self.own().and_then(|own| own.unrecorded_since);
        since.is_some_and(|at| !self.is_within(at, times::REPLACE_FILE_TIMEOUTS))
            || self.record().log.election_health.cannot_vote
    }

    /// What it has recently reported to this leader.
    pub(crate) fn report(self) -> Option<FollowerReport> {
        let (term, at, report) = self.progress().and(self.record().log.report)?;
        let is_recent = self.is_within(at, times::SILENCE_TIMEOUTS);
        (term == self.state.current_term() && is_recent).then_some(report)
    }

    /// Whether it has reported that its state machine does not keep up with the commits.
    pub(crate) fn is_behind(self) -> bool {
        self.report().is_some_and(|report| !report.is_caught_up)
    }

    /// Whether this leader has no reason to doubt that it serves its clients. Every member is
    /// briefly behind after its start.
    pub(crate) fn can_serve(self) -> bool {
        let since = self.record().log.behind_since.filter(|_| self.is_behind());
        let stays_behind = since.is_some_and(|at| !self.is_within(at, times::LASTING_TIMEOUTS));
        self.is_in_touch() && self.trouble().is_none() && !self.is_stopping() && !stays_behind
    }

    /// What this leader holds against the node itself, whichever nodes the other voters are.
    pub(crate) fn impairment(self) -> Option<Impairment> {
        match self.trouble() {
            Some(Cause::DiskFull) => Some(Impairment::DiskFull),
            Some(_) => Some(Impairment::Other),
            None if !self.responds() => Some(Impairment::Unresponsive),
            None if self.is_stopping() => Some(Impairment::Other),
            None if self.is_behind() => Some(Impairment::Behind),
            None => self.cannot_vote().then_some(Impairment::CannotVote),
        }
    }

    /// Why this leader does not count on it as a voter.
    pub(crate) fn voter_impairment(self) -> Option<Impairment> {
        let unheard = self.record().log.election_health.unheard;
        let is_missed = |peer: Peer<'_>| {
            unheard & peer.bit() != 0 && peer.impairment().is_none() && !peer.is_late()
        };
        let misses_voters = self.is_late() || unheard != 0 && self.voters().any(is_missed);
        self.impairment()
            .or(misses_voters.then_some(Impairment::MissesVoters))
    }

    /// Whether it has a link in both directions to a voter that is silent towards this leader. The
    /// silence must have lasted until this peer would have reported a voter that is down or
    /// receives nothing.
    pub(crate) fn bridges_to(self, voter: Peer<'_>) -> bool {
        let timeouts = times::RECENT_HANDSHAKE_TIMEOUTS + times::SILENCE_TIMEOUTS;
        let ElectionHealth { unheard, deaf, .. } = self.record().log.election_health;
        voter.liveness(timeouts) == Liveness::Silent && (unheard | deaf) & voter.bit() == 0
    }

    /// `None` if it would refuse to succeed this leader, or could not win.
    pub(crate) fn suitability(self) -> Option<Suitability> {
        let has_log = self
            .progress()
            .is_none_or(|progress| !progress.lost_entries && progress.mode != SendMode::Snapshot);
        if !has_log || !matches!(self.record().willingness, Willingness::Since(_)) {
            None
        } else if self.willing_since().is_none() || self.is_excluded() {
            Some(Suitability::Silent)
        } else if self.is_full() || self.is_behind() || self.cannot_vote() || self.is_stopping() {
            Some(Suitability::Unfit)
        } else if self.voter_impairment().is_some() || self.has_impairing_condition() {
            Some(Suitability::Impaired)
        } else {
            Some(Suitability::Healthy)
        }
    }

    /// A condition that all running voters have is no reason to choose another one.
    fn has_impairing_condition(self) -> bool {
        let runs = |peer: &Peer<'_>| peer.own().is_some() || peer.recent_handshake().is_some();
        self.conditions().iter().any(|condition| match condition {
            // These are the same under any leader, although not every node reports them.
            Condition::StoreFull | Condition::Restoring => false,
            _ => self
                .voters()
                .filter(runs)
                .any(|peer| !peer.conditions().contains(condition)),
        })
    }

    pub(crate) fn bit(self) -> u64 {
        self.state
            .membership()
            .slot_of(self.id)
            .map_or(0, |slot| 1 << slot)
    }

    /// For this member itself: what it reports to its leader. A hung voter sends no handshakes,
    /// although its transport runs.
    pub(crate) fn own_election_health(self) -> ElectionHealth {
        let is_heard = |peer: Peer<'_>| {
            peer.recent_handshake().is_some()
                && !peer.is_excluded()
                && !peer.is_late()
                && !peer.is_unmeasured()
        };
        let is_deaf = |peer: Peer<'_>| is_heard(peer) && peer.ignores_probes();
        let others = || self.voters().filter(|peer| peer.id != self.id);
        ElectionHealth {
            unheard: others()
                .filter(|peer| !is_heard(*peer))
                .map(Peer::bit)
                .sum(),
            cannot_vote: self.cannot_vote(),
            deaf: others().filter(|peer| is_deaf(*peer)).map(Peer::bit).sum(),
        }
    }
}

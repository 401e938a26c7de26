//! The conclusions that a member draws from a hello.

use std::collections::BTreeSet;

use raft_core::{LogPosition, Membership, NodeId};

use super::handshake::{Handshake, Handshakes};
use crate::files::disk_identity::{DiskId, DiskIdentity, Phase, Roll};
use crate::member::membership::incarnations::{Leaving, Seats};

/// Members that leave before there is an identity stay pinned.
const MAX_PINS: usize = 2 * Membership::MAX_MEMBERS;

/// The facts about the member that hears.
pub(super) struct Own<'a> {
    pub(super) seat: NodeId,
    pub(super) disk_identity: &'a DiskIdentity,
    pub(super) heals: bool,
    pub(super) log: Held,
    pub(super) votes: bool,
}

/// How much of a log a member holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Held {
    Nothing,
    Founders,
    Entries,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Store this standing, and go on.
    Save(DiskIdentity),
    /// Begin a new log with this standing.
    Begin(DiskIdentity),
    /// Another disk has a higher bid for the seat, with this attempt.
    Outbid(u32),
    /// This directory must not vote again, for this reason.
    Lost(&'static str),
    Retired,
    Diverged,
    Removed,
    /// The sender belongs to another founding.
    Stranger,
}

const REPLACED: &str = "another disk has taken its place";
const WIPED: &str = "it is empty, and the cluster knows another disk under its id";
const OLD_COPY: &str = "it lacks entries that it has acknowledged, so it is an old copy";
pub(super) const WENT_BACK: &str = "a peer has seen it in a later state, so it is an old copy";

impl Own<'_> {
    pub(super) fn rejoin_requests(&self) -> bool {
        !self.disk_identity.runs() || self.disk_identity.identity.is_none() && !self.votes
    }

    pub(super) fn judge(&self, from: NodeId, handshake: &Handshake) -> Option<Verdict> {
        let (own, theirs) = (self.disk_identity, &handshake.disk_identity);
        match (own.phase, theirs.phase) {
            (Phase::Blank, Phase::Blank) => Some(self.merge_bids(&theirs.roll)),
            (Phase::Running, Phase::Blank) => self.outbid(&theirs.roll),
            (_, Phase::Blank | Phase::Lost | Phase::Retired | Phase::Diverged)
            | (Phase::Retired | Phase::Diverged, _) => None,
            (Phase::Blank, Phase::Running) => self
                .adopt_founding(from, theirs)
                .or_else(|| self.admitted(handshake))
                .map(Verdict::Begin),
            _ if self.is_superseded(from, theirs) => Some(Verdict::Retired),
            (Phase::Lost, _) if !fits(own, theirs) => Some(Verdict::Stranger),
            (Phase::Lost, _) => self.admitted(handshake).map(Verdict::Begin),
            _ if own.tag() == theirs.tag() && handshake.fenced == Some(own.generation) => {
                Some(Verdict::Lost(OLD_COPY))
            }
            _ if own.identity.is_none() => self.without_identity(from, handshake),
            _ if own.identity == theirs.identity => self.follow_seat(handshake),
            _ if fits(theirs, own) => None,
            // The other founding has committed entries, and this one has none here.
            _ if self.may_start_over() && handshake.seat.is_some() => {
                Some(Verdict::Outbid(own.bid.attempt))
            }
            _ => self.outbid(&theirs.roll).or(Some(Verdict::Stranger)),
        }
    }

    fn merge_bids(&self, theirs: &Roll) -> Verdict {
        let mut merged = self.disk_identity.clone();
        for (seat, bid) in &mut merged.roll.0 {
            *bid = theirs.0.get(seat).copied().unwrap_or_default().max(*bid);
        }
        Verdict::Save(merged)
    }

    fn may_start_over(&self) -> bool {
        self.heals && self.log == Held::Founders && self.disk_identity.identity.is_some()
    }

    fn outbid(&self, theirs: &Roll) -> Option<Verdict> {
        let higher = theirs
            .0
            .get(&self.seat)
            .filter(|bid| **bid > self.disk_identity.bid)?;
        self.may_start_over()
            .then_some(Verdict::Outbid(higher.attempt))
    }

    /// The next step of a blank member. It founds when the disks of all listed seats have sent its present roll.
    pub(super) fn found(
        &self,
        listed: &BTreeSet<NodeId>,
        handshakes: &Handshakes,
    ) -> Option<Verdict> {
        let own = self.disk_identity;
        let mut roll = Roll(
            listed
                .iter()
                .map(|seat| (*seat, own.roll.0.get(seat).copied().unwrap_or_default()))
                .collect(),
        );
        let highest = *roll
            .0
            .entry(self.seat)
            .and_modify(|bid| *bid = own.bid.max(*bid))
            .or_insert(own.bid);
        if roll != own.roll {
            return Some(Verdict::Save(DiskIdentity {
                roll,
                ..own.clone()
            }));
        }
        if highest != own.bid {
            return Some(Verdict::Outbid(highest.attempt));
        }
        let has_sent = |seat: &NodeId| {
            let theirs = handshakes
                .get(seat)
                .map(|(handshake, _)| &handshake.disk_identity);
            *seat == self.seat
                || theirs.is_some_and(|it| {
                    it.phase == Phase::Blank && it.roll == roll && it.is_enrolled(*seat)
                })
        };
        listed.iter().all(has_sent).then(|| {
            Verdict::Begin(DiskIdentity {
                phase: Phase::Running,
                identity: Some(roll.hash()),
                ..own.clone()
            })
        })
    }

    /// A founder may have missed the last roll of a disk that is gone by now.
    fn adopt_founding(&self, from: NodeId, theirs: &DiskIdentity) -> Option<DiskIdentity> {
        let is_trusted = self.disk_identity.roll.disk(from) == Some(theirs.bid.disk);
        self.enrolled(theirs).filter(|_| is_trusted)
    }

    fn enrolled(&self, theirs: &DiskIdentity) -> Option<DiskIdentity> {
        let is_named = theirs.identity.is_some()
            && theirs.roll.disk(self.seat) == Some(self.disk_identity.bid.disk);
        is_named.then(|| self.adopt(theirs, 0, LogPosition::default()))
    }

    fn admitted(&self, handshake: &Handshake) -> Option<DiskIdentity> {
        let seat = handshake
            .seat
            .filter(|seat| seat.admits(self.disk_identity.bid.disk) && seat.leaving.is_none())?;
        // A log from before the change of generation would show this node as its predecessor.
        (self.log == Held::Nothing || seat.generation == 0)
            .then(|| self.adopt(&handshake.disk_identity, seat.generation, seat.since))
    }

    fn adopt(&self, theirs: &DiskIdentity, generation: u32, since: LogPosition) -> DiskIdentity {
        DiskIdentity {
            bid: self.disk_identity.bid,
            generation,
            since,
            ..theirs.clone()
        }
    }

    /// Whether the sender's cluster is a recovery of this member's.
    fn is_superseded(&self, from: NodeId, theirs: &DiskIdentity) -> bool {
        let own = self.disk_identity;
        if theirs.former.is_empty()
            || own.identity == theirs.identity
            || own.former.contains(&theirs.tag())
        {
            return false;
        }
        // The survivor or this member may not have had the identity yet.
        let was_left_out = own.identity.is_none()
            && self.log == Held::Entries
            && theirs.roll.disk(self.seat) == Some(DiskId::NONE);
        let knows_survivor = own.roll.disk(from) == Some(theirs.bid.disk);
        own.identity
            .is_some_and(|identity| theirs.former.contains(&identity))
            || knows_survivor
            || was_left_out
    }

    fn follow_seat(&self, handshake: &Handshake) -> Option<Verdict> {
        let seat = handshake
            .seat
            .filter(|seat| seat.generation >= self.disk_identity.generation)?;
        match seat.leaving {
            Some(Leaving::Removed) => Some(Verdict::Removed),
            None if seat.generation == self.disk_identity.generation => None,
            _ => Some(Verdict::Lost(REPLACED)),
        }
    }

    /// For a member that joins, was founded with `Start::Found`, or comes from a release without hellos.
    fn without_identity(&self, from: NodeId, handshake: &Handshake) -> Option<Verdict> {
        let (own, theirs) = (self.disk_identity, &handshake.disk_identity);
        if let Some(disk_identity) = self.enrolled(theirs).or_else(|| self.admitted(handshake)) {
            return Some(Verdict::Save(disk_identity));
        }
        let is_taken = match handshake.seat {
            Some(seat) => seat.leaving.is_none() && !seat.is_open(),
            None => theirs
                .roll
                .disk(self.seat)
                .is_some_and(|disk| disk != own.bid.disk),
        };
        let is_vacant = handshake
            .seat
            .is_some_and(|seat| seat.leaving == Some(Leaving::Vacated));
        match self.log {
            Held::Nothing | Held::Founders if is_vacant && self.heals => Some(Verdict::Lost(WIPED)),
            // A follower may not know yet that an operator has added this number again.
            Held::Nothing => (is_taken
                && handshake.leader.as_ref().is_some_and(|(id, _)| *id == from))
            .then_some(Verdict::Lost(WIPED)),
            Held::Founders if is_taken => Some(Verdict::Lost(WIPED)),
            _ if !own.roll.agrees(&theirs.roll) => Some(Verdict::Stranger),
            _ if theirs.identity.is_none() => {
                let mut merged = own.clone();
                merged.roll.0.extend(&theirs.roll.0);
                (merged.roll.0.len() <= MAX_PINS).then_some(Verdict::Save(merged))
            }

            _ if handshake
                .seat
                .is_some_and(|seat| seat.leaving == Some(Leaving::Removed)) =>
            {
                Some(Verdict::Removed)
            }
            // It may be the only survivor of another founding, so its files stay until an operator decides.
            _ => self.votes.then_some(Verdict::Stranger),
        }
    }
}

/// Whether a log with these seats is of another founding than the state file. A roll that was never committed is not.
pub(super) fn is_foreign(seats: &Seats, own: &DiskIdentity) -> bool {
    own.identity
        .is_some_and(|identity| identity != seats.identity)
        && !own.former.contains(&seats.identity)
        && seats.roll.0.iter().any(|(seat, bid)| {
            bid.disk != DiskId::NONE
                && own
                    .roll
                    .disk(*seat)
                    .is_some_and(|disk| disk != DiskId::NONE && disk != bid.disk)
        })
}

/// Whether a disk may come to belong to this cluster.
pub(super) fn fits(disk: &DiskIdentity, cluster: &DiskIdentity) -> bool {
    match (disk.identity, cluster.identity) {
        (Some(own), Some(theirs)) => own == theirs,
        _ => disk.phase == Phase::Blank || disk.roll.agrees(&cluster.roll),
    }
}

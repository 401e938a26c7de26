//! Whether this disk belongs to a cluster: it founds one, claims its seat, or learns that it must not vote again.

mod announcer;
pub(super) mod divergence;
pub(super) mod gate;
pub(super) mod handshake;
pub(super) mod header;
mod renewal;
mod restart;
mod rollback;
mod rules;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use raft_core::{LogIndex, LogPosition, Membership, NodeId};
use tracing::{info, warn};

use super::context::Context;
use super::error::Failure;
use super::invariants::{Violation, ensure};
use super::jobs::state_writer::StateWriter;
use super::markers::Marker;
use super::random::Random;
use super::settings::Start;
use crate::files::StoreError;
use crate::files::disk_identity::{DiskIdentity, Phase, Roll};
use crate::files::disk_record::DiskRecord;
use crate::member::membership::directory::Directory;
use crate::member::membership::healer::{RejoinRequest, RejoinRequests};
use announcer::{Greetings, PERIOD};
use divergence::{CommittedTerms, Conflicts};
use handshake::{Handshake, History, listed, names_majority};
use renewal::Renewal;
use restart::Restart;
use rollback::Rollback;
use rules::{Held, Own, Verdict};

pub(crate) struct Admission {
    disk_identity: DiskIdentity,
    path: PathBuf,
    pub(crate) random: Random,
    greetings: Greetings,
    renewal: Option<Renewal>,
    rollback: Rollback,
    /// The last entry that the member knows to be committed, unless it has discarded its state.
    committed: Option<LogPosition>,
    conflicts: Conflicts,
    pub(crate) restart: Restart,
    /// When the member starts over as a new disk, and the attempt that it must beat.
    outbid: Option<(Duration, u32)>,
    /// The member stops with this error when its mark is durable.
    end: Option<StoreError>,
    due: Duration,
    /// The warnings that were logged.
    strangers: BTreeSet<NodeId>,
    has_short_list: bool,
    /// Why the member waits, and since when, until that is logged.
    waiting: (Option<String>, Option<Duration>),
}

/// The member must replace its core by one with an empty log, of these founders or of a node that joins.
#[must_use]
pub(crate) struct NewCore(pub(crate) Option<Membership>);

pub(crate) fn warn_of_loss(node: NodeId, error: &StoreError) {
    warn!(
        event = "disk_lost",
        node = node.0,
        error = error.cause(),
        remedy = "none: the node claims its place as a new disk"
    );
}

fn own<'a>(cx: &Context, disk_identity: &'a DiskIdentity) -> Own<'a> {
    let log = match cx.state().last_log().index {
        _ if cx.is_joining() => Held::Nothing,
        LogIndex(0) => Held::Founders,
        _ => Held::Entries,
    };
    let votes = cx.votes(cx.id) == Some(true);
    Own {
        seat: cx.id,
        disk_identity,
        heals: cx.settings.start == Start::Auto,
        log,
        votes,
    }
}

impl Admission {
    pub(crate) fn new(
        cx: &mut Context,
        (disk_identity, path): (DiskIdentity, PathBuf),
        record: DiskRecord,
        state_writer: &StateWriter,
        seed: u64,
    ) -> Admission {
        cx.gate.follow_identity(cx.id, &disk_identity);
        cx.committed_terms = CommittedTerms::new(record.term_starts.clone());
        let has_run = disk_identity.runs() && cx.state().current_term().0 > 0;
        Admission {
            disk_identity,
            path,
            random: Random::new(seed),
            rollback: Rollback::new(record, state_writer.persisted_state(), seed),
            committed: None,
            conflicts: Conflicts::default(),
            restart: if has_run {
                Restart::Opened
            } else {
                Restart::Over
            },
            greetings: Greetings::default(),
            renewal: None,
            outbid: None,
            end: None,
            due: Duration::ZERO,
            strangers: BTreeSet::new(),
            has_short_list: false,
            waiting: (None, None),
        }
    }

    pub(crate) fn disk_identity(&self) -> &DiskIdentity {
        &self.disk_identity
    }

    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        self.rollback.check()?;
        let is_empty = cx.is_joining() && !cx.leads();
        ensure(
            self.disk_identity.runs() || is_empty,
            "a disk that is not admitted has no log and does not lead",
        )?;
        ensure(
            self.renewal.is_none() || !self.disk_identity.runs(),
            "a running member keeps its files",
        )
    }

    /// When to call [`serve`](Self::serve).
    pub(crate) fn due(&self) -> Duration {
        self.due
    }

    pub(crate) fn is_due(&self, cx: &Context) -> bool {
        self.due <= cx.now
            || cx.committed_terms.awaited_leader.is_some() && self.disk_identity.runs()
    }

    pub(crate) fn wake(&mut self) {
        self.due = Duration::ZERO;
    }

    pub(crate) fn settings_changed(&mut self) {
        self.greetings.identity_changed();
        self.wake();
    }

    pub(crate) fn job_finished(&mut self) {
        self.renewal
            .iter_mut()
            .for_each(|it| it.running = it.running.saturating_sub(1));
        self.wake();
    }

    /// Tells how far the member is. Call it before [`receive`](Self::receive) and [`serve`](Self::serve).
    pub(crate) fn follow_log(&mut self, committed: Option<LogPosition>, applied: LogIndex) {
        self.committed = committed;
        if applied > LogIndex(0) {
            self.rollback.state_loaded();
        }
    }

    pub(crate) fn recorded(&mut self, cx: &Context, written: Option<DiskRecord>) {
        if written.is_none() {
            cx.mark(Marker::DiskRecordNotWritten);
        }
        if self.rollback.recorded(cx, written) {
            self.greetings.counter_changed();
        }
        self.wake();
    }

    /// The core has dropped a leader's message that contradicts a committed entry.
    pub(crate) fn conflict_found(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
    ) -> Option<NewCore> {
        let is_certain = self.conflicts.add(self.committed?);
        let error = StoreError::Diverged(self.path.clone());
        is_certain.then(|| self.stop_for_good(cx, state_writer, Phase::Diverged, error))
    }

    /// Compares the histories of two members of one cluster.
    fn compare_histories(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        handshake: &Handshake,
    ) -> Option<Verdict> {
        let (own, theirs) = (&self.disk_identity, &handshake.disk_identity);
        if !own.runs() || !theirs.runs() || own.tag() != theirs.tag() {
            return None;
        }
        if cx.gate.is_newest(from, theirs.generation) {
            let went_back = handshake
                .history
                .as_ref()
                .is_some_and(|it| self.rollback.went_back(from, &it.counter));
            if went_back {
                cx.mark(Marker::PeerSuspected);
            }
            cx.gate
                .set_suspected(from, went_back.then_some(theirs.generation));
        }
        let history = handshake.history.as_ref()?;
        if let Some(own) = self.committed
            && divergence::has_diverged(cx, own, history)
        {
            return Some(Verdict::Diverged);
        }
        let is_old = self.rollback.counter().is_behind(&history.seen?);
        is_old.then(|| {
            cx.mark(Marker::OldCopyRefused);
            Verdict::Lost(rules::WENT_BACK)
        })
    }

    pub(crate) fn receive(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        directory: &mut Directory,
        from: NodeId,
        bytes: &[u8],
    ) -> Option<NewCore> {
        let Some(handshake) = Handshake::decode(bytes).filter(|_| from != cx.id) else {
            cx.warn_of_drop("malformed", Some(from));
            return None;
        };
        if self.renewal.is_some() || self.end.is_some() {
            return None;
        }
        let verdict = self.compare_histories(cx, from, &handshake);
        let verdict = verdict.or_else(|| own(cx, &self.disk_identity).judge(from, &handshake));
        if handshake.disk_identity.runs() {
            self.note_stranger(cx, from, verdict == Some(Verdict::Stranger));
        }
        if let Some((leader, Some(address))) = &handshake.leader
            && directory.of_peer(*leader).is_none()
            && cx.is_joining()
        {
            directory.hint([(*leader, address.clone())].into());
        }
        if self.disk_identity.identity.is_some()
            && handshake.disk_identity.identity == self.disk_identity.identity
        {
            cx.gate.expect(from, handshake.disk_identity.generation);
        }
        self.greetings.note(cx, from, handshake);
        self.wake();
        self.obey(cx, state_writer, directory, verdict?)
    }

    fn note_stranger(&mut self, cx: &mut Context, peer: NodeId, is_stranger: bool) {
        cx.gate.set_stranger(peer, is_stranger);
        if !is_stranger {
            self.strangers.remove(&peer);
        } else if self.strangers.insert(peer) {
            warn!(
                event = "other_founding",
                node = cx.id.0,
                peer = peer.0,
                remedy = waiting::OTHER_FOUNDING
            );
        }
    }

    /// Takes the next step. Call it only while the state file is not being written, because hellos tell its content.
    pub(crate) fn serve(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        directory: &mut Directory,
    ) -> Result<Option<NewCore>, Failure> {
        if let Some(error) = self.end.take() {
            return Err(Failure::Lost(error));
        }
        self.restart.begin(cx);
        if self.renewal.is_some() {
            return Ok(self.renew(cx, state_writer));
        }
        if let Some((_, attempt)) = self.outbid.take_if(|(at, _)| *at <= cx.now)
            && own(cx, &self.disk_identity).log != Held::Entries
        {
            cx.mark(Marker::BootstrapOutbid);
            let mut blank = DiskIdentity::new(Phase::Blank, self.random.next());
            blank.bid.attempt = attempt.saturating_add(1);
            self.save(cx, state_writer, blank);
            return Ok(Some(NewCore(None)));
        }
        let new = self
            .look_at_itself(cx, directory)
            .and_then(|verdict| self.obey(cx, state_writer, directory, verdict));
        if !state_writer.is_writing() && self.renewal.is_none() {
            directory.follow_members(cx);
            let due = [
                self.send_handshakes(cx, directory),
                self.record(cx, state_writer, directory),
            ];
            self.due = due.into_iter().flatten().min().unwrap_or(Duration::MAX);
            self.warn(cx, directory);
        }
        Ok(new)
    }

    fn send_handshakes(&mut self, cx: &mut Context, directory: &Directory) -> Option<Duration> {
        let history = |cx: &Context, to: NodeId| {
            let theirs = cx
                .handshakes
                .get(&to)
                .and_then(|(handshake, _)| handshake.history.as_ref());
            let index = theirs.map_or(LogIndex(u64::MAX), |it| it.commit);
            History {
                counter: self.rollback.counter(),
                seen: self.rollback.seen(to),
                commit: self.committed.unwrap_or_default().index,
                committed: self
                    .committed
                    .and_then(|own| divergence::committed_at(cx, own, index)),
                leads: cx.leads().then(|| cx.state().current_term()),
                term_starts: cx.committed_terms.starts().to_vec(),
            }
        };
        let own = own(cx, &self.disk_identity);
        self.greetings.send(cx, &own, directory, history)
    }

    fn record(
        &mut self,
        cx: &mut Context,
        state_writer: &StateWriter,
        directory: &Directory,
    ) -> Option<Duration> {
        // The files of a blank or lost member stay as they are.
        if !self.disk_identity.runs() {
            return None;
        }
        let is_peer = |id| directory.of_peer(id).is_some();
        self.rollback
            .serve(cx, state_writer.persisted_state(), is_peer)
    }

    fn look_at_itself(&self, cx: &Context, directory: &Directory) -> Option<Verdict> {
        let (own, disk_identity) = (own(cx, &self.disk_identity), &self.disk_identity);
        if disk_identity.phase == Phase::Blank {
            return own.found(&listed(&cx.settings)?, &cx.handshakes);
        }
        let has_peers = cx.state().membership().peers_of(cx.id).next().is_some();
        if has_peers
            && directory
                .latest_seats()
                .is_some_and(|seats| rules::is_foreign(seats, disk_identity))
        {
            return Some(Verdict::Lost("its log belongs to another founding"));
        }
        if disk_identity.identity.is_some() || own.log == Held::Nothing {
            return None;
        }
        let mut next = disk_identity.clone();
        match directory
            .committed_seats()
            .filter(|seats| seats.roll.disk(cx.id) == Some(disk_identity.bid.disk))
        {
            Some(seats) => (next.identity, next.roll) = (Some(seats.identity), seats.roll.clone()),
            None => _ = next.roll.0.insert(cx.id, disk_identity.bid),
        }
        Some(Verdict::Save(next))
    }

    fn obey(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        directory: &mut Directory,
        verdict: Verdict,
    ) -> Option<NewCore> {
        match verdict {
            Verdict::Save(disk_identity) => self.save(cx, state_writer, disk_identity),
            Verdict::Begin(disk_identity) => {
                let founders = disk_identity.founders(cx.id);
                self.renewal = Some(Renewal::new(
                    disk_identity,
                    founders,
                    self.disk_identity.phase == Phase::Blank,
                ));
                self.outbid = None;
            }
            Verdict::Outbid(attempt) => {
                // Of two living disks, one must keep its bid for long enough.
                let wait = cx.election_timeout() * (16 + (self.random.next() % 48) as u32) / 16;
                let (_, highest) = self.outbid.get_or_insert((cx.now + wait, attempt));
                *highest = attempt.max(*highest);
            }
            Verdict::Lost(reason) => {
                return Some(self.lose(
                    cx,
                    state_writer,
                    directory,
                    StoreError::Unfit(self.path.clone(), cx.id, reason),
                ));
            }
            Verdict::Retired => {
                let error = StoreError::Retired(self.path.clone());
                return Some(self.stop_for_good(cx, state_writer, Phase::Retired, error));
            }
            Verdict::Diverged => {
                let error = StoreError::Diverged(self.path.clone());
                return Some(self.stop_for_good(cx, state_writer, Phase::Diverged, error));
            }
            Verdict::Removed => {
                cx.mark(Marker::RemovalLearnedFromHandshake);
                directory.removed(cx);
            }
            Verdict::Stranger => {}
        }
        None
    }

    /// Marks a directory that may hold writes which the cluster lacks, so that no restart heals it or installs a snapshot over it.
    fn stop_for_good(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        phase: Phase,
        error: StoreError,
    ) -> NewCore {
        // The state file of a damaged directory stays as it is.
        if self.disk_identity.runs() {
            let marked = DiskIdentity {
                phase,
                ..self.disk_identity.clone()
            };
            self.save(cx, state_writer, marked);
        }
        self.end = Some(error);
        NewCore(None)
    }

    /// Marks the directory. A member that heals goes on as a new disk, and any other one stops.
    pub(crate) fn lose(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        directory: &Directory,
        error: StoreError,
    ) -> NewCore {
        cx.mark(Marker::DiskGivenUp);
        let mut lost = self.disk_identity.lost(self.random.next());
        if lost.identity.is_none() && own(cx, &self.disk_identity).log != Held::Entries {
            lost.roll = Roll::default();
        }
        self.save(cx, state_writer, lost);
        self.outbid = None;
        // The callers of a removed member were refused for good, so it needs a restart.
        match cx.settings.start == Start::Auto && !directory.is_removed() {
            true => warn_of_loss(cx.id, &error),
            false => self.end = Some(error),
        }
        NewCore(None)
    }

    fn save(
        &mut self,
        cx: &mut Context,
        state_writer: &mut StateWriter,
        disk_identity: DiskIdentity,
    ) {
        if disk_identity != self.disk_identity {
            state_writer.save(cx, &disk_identity);
            self.assume(cx, disk_identity);
        }
    }

    fn assume(&mut self, cx: &mut Context, disk_identity: DiskIdentity) {
        if !self.disk_identity.runs() {
            cx.gate = Default::default();
        }
        if let Some(identity) = disk_identity.identity.filter(|_| disk_identity.runs()) {
            info!(
                event = "admitted",
                node = cx.id.0,
                identity = format!("{identity:016x}"),
                generation = disk_identity.generation
            );
        }
        cx.gate.follow_identity(cx.id, &disk_identity);
        self.disk_identity = disk_identity;
        self.settings_changed();
    }

    fn renew(&mut self, cx: &mut Context, state_writer: &mut StateWriter) -> Option<NewCore> {
        if self.renewal.as_ref()?.running > 0 {
            self.due = Duration::MAX;
            return None;
        }
        let done = self.renewal.take_if(|it| !it.advance(cx, state_writer))?;
        self.rollback = Rollback::new(
            done.record(),
            state_writer.persisted_state(),
            self.rollback.counter().now.process,
        );
        self.restart = Restart::Over;
        cx.committed_terms = CommittedTerms::default();
        self.assume(cx, done.disk_identity);
        Some(NewCore(done.founders))
    }

    /// The disks that want a seat of this cluster, and answer at its address.
    pub(crate) fn rejoin_requests(&self, cx: &Context) -> RejoinRequests {
        let counts = |handshake: &Handshake, at| {
            handshake.rejoin_requests
                && handshake.echo == self.disk_identity.bid.disk
                && cx.since(at) <= cx.election_timeout()
                && rules::fits(&handshake.disk_identity, &self.disk_identity)
        };
        let claim = |handshake: &Handshake| RejoinRequest {
            disk: handshake.disk_identity.bid.disk,
            heals: handshake.listed.is_some() && !handshake.disk_identity.runs(),
        };
        cx.handshakes
            .iter()
            .filter(|(_, (handshake, at))| counts(handshake, *at))
            .map(|(id, (handshake, _))| (*id, claim(handshake)))
            .collect()
    }

    pub(crate) fn waits_for(&self, cx: &Context, directory: &Directory) -> Option<String> {
        waiting::reason(cx, &self.disk_identity, directory)
    }

    fn warn(&mut self, cx: &Context, directory: &Directory) {
        let reason = self.waits_for(cx, directory);
        if reason != self.waiting.0 {
            self.waiting = (reason, Some(cx.now));
        }
        if let (Some(reason), since) = &mut self.waiting
            && since
                .take_if(|since| cx.since(*since) >= PERIOD * cx.election_timeout())
                .is_some()
        {
            info!(event = "waiting", node = cx.id.0, reason = reason.as_str());
        }
        let is_short = !cx.is_joining()
            && listed(&cx.settings)
                .is_some_and(|listed| !names_majority(&listed, &directory.seat_ids(cx)));
        if !std::mem::replace(&mut self.has_short_list, is_short) && is_short {
            warn!(
                event = "short_peer_list",
                node = cx.id.0,
                remedy = "list all members as peers: the listed nodes would found a second cluster if they lost their disks"
            );
        }
    }
}

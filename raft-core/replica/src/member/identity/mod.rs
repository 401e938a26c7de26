//! Whether this disk belongs to a cluster: it founds one, claims its seat, or learns that it must not vote again.

mod announcer;
mod divergence;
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
use super::jobs::state_writer::Durable;
use super::markers::Marker;
use super::random::Random;
use super::settings::Start;
use crate::files::StoreError;
use crate::files::disk_record::DiskRecord;
use crate::files::standing::{Phase, Roll, Standing};
use crate::member::membership::directory::Directory;
use crate::member::membership::healer::{Claim, Claims};
use announcer::{Greetings, PERIOD};
use divergence::Conflicts;
use handshake::{Hello, History, listed, names_majority};
use renewal::Renewal;
use restart::Restart;
use rollback::Rollback;
use rules::{Held, Own, Verdict};

pub(crate) struct Admission {
    standing: Standing,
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

fn own<'a>(cx: &Context, standing: &'a Standing) -> Own<'a> {
    let log = match cx.state().last_log().index {
        _ if cx.is_joining() => Held::Nothing,
        LogIndex(0) => Held::Founders,
        _ => Held::Entries,
    };
    let votes = cx.votes(cx.id) == Some(true);
    Own {
        seat: cx.id,
        standing,
        heals: cx.settings.start == Start::Auto,
        log,
        votes,
    }
}

impl Admission {
    pub(crate) fn new(
        cx: &mut Context,
        (standing, path): (Standing, PathBuf),
        record: DiskRecord,
        durable: &Durable,
        seed: u64,
    ) -> Admission {
        cx.gate.follow_standing(cx.id, &standing);
        let has_run = standing.runs() && cx.state().current_term().0 > 0;
        Admission {
            standing,
            path,
            random: Random::new(seed),
            rollback: Rollback::new(record, durable.promises(), seed),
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

    pub(crate) fn standing(&self) -> &Standing {
        &self.standing
    }

    pub(crate) fn check(&self, cx: &Context) -> Result<(), Violation> {
        self.rollback.check()?;
        let is_empty = cx.is_joining() && !cx.leads();
        ensure(
            self.standing.runs() || is_empty,
            "a disk that is not admitted has no log and does not lead",
        )?;
        ensure(
            self.renewal.is_none() || !self.standing.runs(),
            "a running member keeps its files",
        )
    }

    /// When to call [`serve`](Self::serve).
    pub(crate) fn due(&self) -> Duration {
        self.due
    }

    pub(crate) fn wake(&mut self) {
        self.due = Duration::ZERO;
    }

    pub(crate) fn settings_changed(&mut self) {
        self.greetings.standing_changed();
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
        durable: &mut Durable,
    ) -> Option<NewCore> {
        let is_certain = self.conflicts.add(self.committed?);
        let error = StoreError::Diverged(self.path.clone());
        is_certain.then(|| self.stop_for_good(cx, durable, Phase::Diverged, error))
    }

    /// Compares the histories of two members of one cluster.
    fn compare_histories(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        hello: &Hello,
    ) -> Option<Verdict> {
        let (own, theirs) = (&self.standing, &hello.standing);
        if !own.runs() || !theirs.runs() || own.tag() != theirs.tag() {
            return None;
        }
        if cx.gate.is_newest(from, theirs.generation) {
            let went_back = hello
                .history
                .is_some_and(|it| self.rollback.went_back(from, &it.counter));
            if went_back {
                cx.mark(Marker::PeerSuspected);
            }
            cx.gate
                .set_suspected(from, went_back.then_some(theirs.generation));
        }
        let history = hello.history?;
        if let (Some(own), Some(theirs)) = (self.committed, history.committed)
            && divergence::is_replaced(cx, own, theirs)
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
        durable: &mut Durable,
        directory: &mut Directory,
        from: NodeId,
        bytes: &[u8],
    ) -> Option<NewCore> {
        let Some(hello) = Hello::decode(bytes).filter(|_| from != cx.id) else {
            cx.warn_of_drop("malformed", Some(from));
            return None;
        };
        if self.renewal.is_some() || self.end.is_some() {
            return None;
        }
        let verdict = self.compare_histories(cx, from, &hello);
        let verdict = verdict.or_else(|| own(cx, &self.standing).judge(from, &hello));
        if hello.standing.runs() {
            self.note_stranger(cx, from, verdict == Some(Verdict::Stranger));
        }
        if let Some((leader, Some(address))) = &hello.leader
            && directory.of_peer(*leader).is_none()
            && cx.is_joining()
        {
            directory.hint([(*leader, address.clone())].into());
        }
        if self.standing.identity.is_some() && hello.standing.identity == self.standing.identity {
            cx.gate.expect(from, hello.standing.generation);
        }
        self.greetings.note(cx, from, hello);
        self.wake();
        self.obey(cx, durable, directory, verdict?)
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
        durable: &mut Durable,
        directory: &mut Directory,
    ) -> Result<Option<NewCore>, Failure> {
        if let Some(error) = self.end.take() {
            return Err(Failure::Lost(error));
        }
        self.restart.begin(cx);
        if self.renewal.is_some() {
            return Ok(self.renew(cx, durable));
        }
        if let Some((_, attempt)) = self.outbid.take_if(|(at, _)| *at <= cx.now)
            && own(cx, &self.standing).log != Held::Entries
        {
            cx.mark(Marker::BootstrapOutbid);
            let mut blank = Standing::new(Phase::Blank, self.random.next());
            blank.bid.attempt = attempt.saturating_add(1);
            self.save(cx, durable, blank);
            return Ok(Some(NewCore(None)));
        }
        let new = self
            .look_at_itself(cx, directory)
            .and_then(|verdict| self.obey(cx, durable, directory, verdict));
        if !durable.is_writing() && self.renewal.is_none() {
            directory.follow_members(cx);
            let due = [
                self.send_handshakes(cx, directory),
                self.record(cx, durable, directory),
            ];
            self.due = due.into_iter().flatten().min().unwrap_or(Duration::MAX);
            self.warn(cx, directory);
        }
        Ok(new)
    }

    fn send_handshakes(&mut self, cx: &mut Context, directory: &Directory) -> Option<Duration> {
        let history = |cx: &Context, to: NodeId| {
            let theirs = cx.hellos.get(&to).and_then(|(hello, _)| hello.history);
            let index = theirs.map_or(LogIndex(u64::MAX), |it| it.commit);
            History {
                counter: self.rollback.counter(),
                seen: self.rollback.seen(to),
                commit: self.committed.unwrap_or_default().index,
                committed: self
                    .committed
                    .and_then(|own| divergence::committed_at(cx, own, index)),
            }
        };
        let own = own(cx, &self.standing);
        self.greetings.send(cx, &own, directory, history)
    }

    fn record(
        &mut self,
        cx: &mut Context,
        durable: &Durable,
        directory: &Directory,
    ) -> Option<Duration> {
        // The files of a blank or lost member stay as they are.
        if !self.standing.runs() {
            return None;
        }
        let is_peer = |id| directory.of_peer(id).is_some();
        self.rollback.serve(cx, durable.promises(), is_peer)
    }

    fn look_at_itself(&self, cx: &Context, directory: &Directory) -> Option<Verdict> {
        let (own, standing) = (own(cx, &self.standing), &self.standing);
        if standing.phase == Phase::Blank {
            return own.found(&listed(&cx.settings)?, &cx.hellos);
        }
        let has_peers = cx.state().membership().peers_of(cx.id).next().is_some();
        if has_peers
            && directory
                .latest_seats()
                .is_some_and(|seats| rules::is_foreign(seats, standing))
        {
            return Some(Verdict::Lost("its log belongs to another founding"));
        }
        if standing.identity.is_some() || own.log == Held::Nothing {
            return None;
        }
        let mut next = standing.clone();
        match directory
            .committed_seats()
            .filter(|seats| seats.roll.disk(cx.id) == Some(standing.bid.disk))
        {
            Some(seats) => (next.identity, next.roll) = (Some(seats.identity), seats.roll.clone()),
            None => _ = next.roll.0.insert(cx.id, standing.bid),
        }
        Some(Verdict::Save(next))
    }

    fn obey(
        &mut self,
        cx: &mut Context,
        durable: &mut Durable,
        directory: &mut Directory,
        verdict: Verdict,
    ) -> Option<NewCore> {
        match verdict {
            Verdict::Save(standing) => self.save(cx, durable, standing),
            Verdict::Begin(standing) => {
                let founders = standing.founders(cx.id);
                self.renewal = Some(Renewal::new(
                    standing,
                    founders,
                    self.standing.phase == Phase::Blank,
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
                    durable,
                    directory,
                    StoreError::Unfit(self.path.clone(), cx.id, reason),
                ));
            }
            Verdict::Retired => {
                let error = StoreError::Retired(self.path.clone());
                return Some(self.stop_for_good(cx, durable, Phase::Retired, error));
            }
            Verdict::Diverged => {
                let error = StoreError::Diverged(self.path.clone());
                return Some(self.stop_for_good(cx, durable, Phase::Diverged, error));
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
        durable: &mut Durable,
        phase: Phase,
        error: StoreError,
    ) -> NewCore {
        // The state file of a damaged directory stays as it is.
        if self.standing.runs() {
            let marked = Standing {
                phase,
                ..self.standing.clone()
            };
            self.save(cx, durable, marked);
        }
        self.end = Some(error);
        NewCore(None)
    }

    /// Marks the directory. A member that heals goes on as a new disk, and any other one stops.
    pub(crate) fn lose(
        &mut self,
        cx: &mut Context,
        durable: &mut Durable,
        directory: &Directory,
        error: StoreError,
    ) -> NewCore {
        cx.mark(Marker::DiskGivenUp);
        let mut lost = self.standing.lost(self.random.next());
        if lost.identity.is_none() && own(cx, &self.standing).log != Held::Entries {
            lost.roll = Roll::default();
        }
        self.save(cx, durable, lost);
        self.outbid = None;
        // The callers of a removed member were refused for good, so it needs a restart.
        match cx.settings.start == Start::Auto && !directory.is_removed() {
            true => warn_of_loss(cx.id, &error),
            false => self.end = Some(error),
        }
        NewCore(None)
    }

    fn save(&mut self, cx: &mut Context, durable: &mut Durable, standing: Standing) {
        if standing != self.standing {
            durable.save(cx, &standing);
            self.assume(cx, standing);
        }
    }

    fn assume(&mut self, cx: &mut Context, standing: Standing) {
        if !self.standing.runs() {
            cx.gate = Default::default();
        }
        if let Some(identity) = standing.identity.filter(|_| standing.runs()) {
            info!(
                event = "admitted",
                node = cx.id.0,
                identity = format!("{identity:016x}"),
                generation = standing.generation
            );
        }
        cx.gate.follow_standing(cx.id, &standing);
        self.standing = standing;
        self.settings_changed();
    }

    fn renew(&mut self, cx: &mut Context, durable: &mut Durable) -> Option<NewCore> {
        if self.renewal.as_ref()?.running > 0 {
            self.due = Duration::MAX;
            return None;
        }
        let done = self.renewal.take_if(|it| !it.advance(cx, durable))?;
        self.rollback = Rollback::new(
            done.record(),
            durable.promises(),
            self.rollback.counter().now.process,
        );
        self.restart = Restart::Over;
        self.assume(cx, done.standing);
        Some(NewCore(done.founders))
    }

    /// The disks that want a seat of this cluster, and answer at its address.
    pub(crate) fn claims(&self, cx: &Context) -> Claims {
        let counts = |hello: &Hello, at| {
            hello.claims
                && hello.echo == self.standing.bid.disk
                && cx.since(at) <= cx.election_timeout()
                && rules::fits(&hello.standing, &self.standing)
        };
        let claim = |hello: &Hello| Claim {
            disk: hello.standing.bid.disk,
            heals: hello.listed.is_some() && !hello.standing.runs(),
        };
        cx.hellos
            .iter()
            .filter(|(_, (hello, at))| counts(hello, *at))
            .map(|(id, (hello, _))| (*id, claim(hello)))
            .collect()
    }

    pub(crate) fn waits_for(&self, cx: &Context, directory: &Directory) -> Option<String> {
        waiting::reason(cx, &self.standing, directory)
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

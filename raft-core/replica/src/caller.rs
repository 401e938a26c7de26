//! The commands of a member's callers: when they are sent, repeated and refused.

use std::time::Duration;

use raft_core::NodeId;

use crate::error::{CommandError, Refusal};
use crate::outcome::{Outcome, SessionId, Ticket};
use crate::replica::Replica;
use crate::request::{Prepared, Request};
use crate::session::{Sent, Session};
use crate::{StateMachine, Storage};

/// The largest command, in bytes.
pub const MAX_COMMAND: usize = 5 << 20;

/// How many requests may be under way at a time. While they are, new commands gather and share the next one.
const WINDOW: usize = 4;

/// The size of the commands without an answer at which there is no more room, in bytes.
const MAX_WAITING: usize = 16 << 20;

/// After this time without a command, the session is renewed. The members forget it after an hour.
const IDLE: Duration = Duration::from_secs(1_800);

/// How long new commands are refused after the news that a disk is full.
const FULL: Duration = Duration::from_secs(1);

/// Large commands are not repeated before a link of this many bytes a second has carried them.
const SLOW_LINK: usize = 256 << 10;

/// How often the wait for an answer doubles at the most.
const MAX_DOUBLINGS: u32 = 5;

/// A member's [`Session`] with its window, retries and limits. `now` is always the time of one monotonic clock.
///
/// After each call that changes it, and at its [`deadline`](Caller::deadline), send every [`request`](Caller::request) to the leader.
///
/// Commands run in the order in which they were submitted, even if requests are lost, repeated or delayed: no request follows another
/// before its answers have arrived. Later commands may overtake only a command that [allows it](Prepared::in_any_order), or that waits
/// for a newer [version](StateMachine::needs).
#[derive(Clone)]
pub struct Caller<S: StateMachine> {
    session: Session<S>,
    member: NodeId,
    patience: Duration,
    under_way: Vec<Sent>,
    /// Since when the oldest answer is awaited, and its command. The session may also await its opening or the next version.
    awaited: Option<(Duration, Option<Ticket>)>,
    /// Each repeat without an answer doubles the wait, so that a slow line is not filled with copies.
    doublings: u32,
    /// Whether all members know a version that no entry has begun yet.
    can_upgrade: bool,
    /// The state's alarm, and its command while that is under way.
    pub(crate) alarm: Option<(Duration, S::Command)>,
    ringing: Option<Ticket>,
    /// When the latest command came.
    used: Duration,
    full_until: Duration,
    /// The commands that have made way for a deletion. Their owners hear of it with its answer.
    displaced: Vec<Ticket>,
    /// Whether the members still keep answers that have arrived here. These take room in memory and in each snapshot.
    holds_answers: bool,
    /// The sessions of this member's earlier processes that have yet to be ended. `None` if the replica must be asked.
    predecessors: Option<Vec<SessionId>>,
    /// Why no command is taken any more.
    end: Option<Refusal>,
}

impl<S: StateMachine> Caller<S> {
    /// The caller of a member that has opened its replica. `nonce` is a random number. After `patience` without an answer, requests are
    /// repeated.
    pub fn new(
        member: NodeId,
        replica: &Replica<S>,
        nonce: u64,
        patience: Duration,
        now: Duration,
    ) -> Self
    where
        S: Storage,
    {
        let mut session = Session::new(Some(member), nonce);
        session.founded = replica.founded();
        session.know(replica.version());
        Caller {
            session,
            member,
            patience,
            under_way: Vec::new(),
            awaited: None,
            doublings: 0,
            can_upgrade: false,
            alarm: None,
            ringing: None,
            used: now,
            full_until: now,
            displaced: Vec::new(),
            holds_answers: false,
            predecessors: None,
            end: None,
        }
    }

    /// Whether less than 16 MiB of commands wait. Without room, submit a command only if its caller waits for it, and
    /// [`withdraw`](Caller::withdraw) it when that caller leaves.
    pub fn has_room(&self) -> bool {
        self.end.is_some() || self.session.waiting_bytes() < MAX_WAITING
    }

    /// Takes a command.
    ///
    /// # Errors
    ///
    /// [`Refusal::TooLarge`], [`Refusal::Full`], or the reason of a [`stop`](Caller::stop).
    pub fn submit(&mut self, command: Prepared<S>, now: Duration) -> Result<Ticket, Refusal> {
        let (size, limit) = (command.size(), MAX_COMMAND);
        match self.end {
            Some(refusal) => return Err(refusal),
            None if now < self.full_until && !command.shrinks => return Err(Refusal::Full),
            None if size > limit => return Err(Refusal::TooLarge { size, limit }),
            None => {}
        }
        if now.saturating_sub(self.used) > IDLE {
            self.session.renew();
        }
        self.used = now;
        Ok(self.session.submit_prepared(Ok(command)))
    }

    /// Submits the command of the state's alarm, if that is still due at this `time` of the cluster.
    pub(crate) fn ring(&mut self, time: Duration, now: Duration) {
        if let (Some((due, command)), None) = (&self.alarm, self.ringing)
            && *due <= time
        {
            // After a refusal, the member rings again.
            self.ringing = Prepared::new(command)
                .and_then(|command| self.submit(command.in_any_order(), now))
                .ok();
        }
    }

    /// The next request for the leader. Call it until it returns None.
    pub fn request(&mut self, now: Duration) -> Option<Vec<u8>> {
        if self.end.is_some() {
            return None;
        }
        if let Some(session) = self.predecessors.as_mut().and_then(Vec::pop) {
            return Some(Request::ending(session));
        }
        if self.release_due().is_some_and(|due| due <= now) {
            self.release_answers();
        }
        self.repeat_if_late(now);
        self.under_way.retain_mut(|sent| self.session.awaits(sent));
        // An earlier request may be lost while this one arrives.
        if self.under_way.len() >= WINDOW || self.under_way.iter().any(|sent| sent.keeps_order) {
            return None;
        }
        let (request, sent) = self.session.next_request()?;
        self.under_way.push(sent);
        Some(request)
    }

    /// Whether the latest request is known to pass [`Replica::can_read`].
    pub(crate) fn has_checked(&self) -> bool {
        self.under_way.last().is_some_and(|sent| !sent.needs_check)
    }

    /// When [`request`](Caller::request) repeats the requests that have no answer, or lets the members forget the last answers. None
    /// if neither will be due.
    pub fn deadline(&self) -> Option<Duration> {
        self.repeat_due().or(self.release_due())
    }

    /// The next command would release the answers, but none may come.
    fn release_due(&self) -> Option<Duration> {
        let is_idle = self.holds_answers && self.end.is_none() && self.session.oldest().is_none();
        is_idle.then(|| self.used.saturating_add(self.patience))
    }

    /// An empty request lets the members forget the answers that have arrived.
    fn release_answers(&mut self) {
        self.session.wants_stamp |= std::mem::take(&mut self.holds_answers);
    }

    fn repeat_due(&self) -> Option<Duration> {
        let (since, _) = self.awaited?;
        let on_the_wire = Duration::from_secs((self.session.waiting_bytes() / SLOW_LINK) as u64);
        Some(
            since
                .saturating_add(self.patience.saturating_mul(1 << self.doublings))
                .saturating_add(on_the_wire),
        )
    }

    fn repeat_if_late(&mut self, now: Duration) {
        let oldest = self.session.oldest();
        if oldest.is_none() && self.session.id().is_some() && !self.can_upgrade {
            (self.awaited, self.doublings) = (None, 0);
        } else if self.awaited.is_none_or(|(_, awaited)| awaited != oldest) {
            (self.awaited, self.doublings) = (Some((now, oldest)), 0);
        } else if self.repeat_due().is_some_and(|due| due <= now) {
            self.awaited = Some((now, oldest));
            self.doublings = MAX_DOUBLINGS.min(self.doublings + 1);
            if now < self.full_until {
                // The link is not the reason.
                self.doublings = 0;
                self.displaced.extend(self.session.make_way());
            }
            self.send_again();
        }
    }

    fn send_again(&mut self) {
        self.under_way.clear();
        self.session.repeat();
        self.session.wants_stamp = self.can_upgrade;
    }

    /// Repeats all that has no answer: another node leads, or a snapshot has replaced the entries with the answers.
    pub fn repeat(&mut self) {
        // The new leader's disk may have room.
        (self.full_until, self.awaited, self.predecessors) = (Duration::ZERO, None, None);
        self.send_again();
    }

    /// Looks at the member's replica after it has applied entries or a snapshot. Once all `members` know a newer version, an empty
    /// request lets the leader begin it, even in an idle cluster.
    pub fn follow(&mut self, replica: &Replica<S>, members: impl IntoIterator<Item = NodeId>)
    where
        S: Storage,
    {
        self.session.know(replica.version());
        self.session.founded = replica.founded();
        let can_upgrade = replica.known_to(members) > replica.version();
        if can_upgrade != self.can_upgrade {
            (self.can_upgrade, self.session.wants_stamp) = (can_upgrade, can_upgrade);
        }
        if let (Some(session), None) = (self.session.id(), &self.predecessors) {
            self.predecessors = Some(replica.agreed().predecessors(self.member, session));
        }
        // A late request of this member's previous program has told another version.
        if self.session.id().is_some() && replica.known_to([self.member]) != S::VERSION {
            self.session.renew();
        }
    }

    /// Takes the outcomes of an entry. Returns the tickets that now have an [`answer`](Caller::answer).
    pub fn receive(&mut self, outcomes: &[Outcome<S::Answer>]) -> Vec<Ticket> {
        let session = self.session.id();
        let mut tickets = self.session.receive(outcomes);
        tickets.append(&mut self.displaced);
        if self.session.id() != session {
            (self.awaited, self.predecessors) = (None, None);
        }
        if !tickets.is_empty() {
            self.holds_answers = true;
            self.doublings = 0;
        }
        if let Some(own) = self.ringing.take_if(|own| tickets.contains(own)) {
            self.session.answer(own);
            tickets.retain(|ticket| *ticket != own);
        }
        tickets
    }

    /// Takes the outcomes in a snapshot that the replica has loaded, and repeats the other commands. To repeat all would not do: a
    /// member that lags may get each repeat in a snapshot too.
    pub(crate) fn reload(&mut self, replica: &Replica<S>) -> Vec<Ticket>
    where
        S: Storage,
    {
        let tickets = self.receive(
            &replica
                .agreed()
                .recall(self.session.id(), self.session.nonce),
        );
        self.repeat();
        tickets
    }

    /// Takes the answer to a command. None if it may still arrive.
    pub fn answer(&mut self, ticket: Ticket) -> Option<Result<S::Answer, CommandError>> {
        let arrived = self.session.answer(ticket);
        arrived.or_else(|| {
            let end = self.end?;
            Some(Err(match self.withdraw(ticket) {
                true => CommandError::Refused(end),
                false => CommandError::Unknown(Some(ticket)),
            }))
        })
    }

    /// Takes a command back unless it was sent. Returns whether it has done so.
    pub fn withdraw(&mut self, ticket: Ticket) -> bool {
        matches!(self.session.give_up(ticket), CommandError::Refused(_))
    }

    /// The answer, for a caller that does not wait any longer.
    ///
    /// # Errors
    ///
    /// That of [`Session::give_up`], if no answer has arrived.
    pub fn give_up(&mut self, ticket: Ticket) -> Result<S::Answer, CommandError> {
        let answer = self.answer(ticket);
        answer.unwrap_or_else(|| Err(self.session.give_up(ticket)))
    }

    /// The answer, for a caller that will not ask again.
    ///
    /// # Errors
    ///
    /// That of [`Session::abandon`], if no answer has arrived.
    pub fn abandon(&mut self, ticket: Ticket) -> Result<S::Answer, CommandError> {
        let answer = self.answer(ticket);
        answer.unwrap_or_else(|| Err(self.session.abandon(ticket)))
    }

    /// The disk of this member or of the leader is full. New commands are refused for a second, or until the leader
    /// changes, unless they [shrink](StateMachine::shrinks) the state.
    pub fn disk_is_full(&mut self, now: Duration) {
        self.full_until = now + FULL;
        self.release_answers();
    }

    /// Refuses all further commands for this reason. Every ticket now has an [`answer`](Caller::answer).
    pub fn stop(&mut self, reason: Refusal) {
        (self.end, self.awaited) = (Some(reason), None);
    }
}

impl<S: StateMachine> std::fmt::Debug for Caller<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Caller")
            .field("member", &self.member)
            .field("session", &self.session.id())
            .finish_non_exhaustive()
    }
}

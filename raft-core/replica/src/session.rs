//! The client's side of exactly-once (thesis section 6.3): commands are numbered, and repeated until their answers arrive.

use std::mem::take;

use raft_core::NodeId;

use crate::StateMachine;
use crate::error::{CommandError, Refusal};
use crate::numbered::Numbered;
use crate::outcome::{Outcome, SessionId, Ticket};
use crate::request::{Prepared, Request, Sender};
use crate::value::MeantFields;

/// How many answers a session keeps for callers that have given up.
const KEPT_ANSWERS: usize = 10_000;

/// The size at which a request takes no further command, in bytes.
const MAX_REQUEST: usize = 1 << 20;

/// The commands of one client. Each of them runs once, however often it is proposed.
///
/// A member has one session for all callers on its host. Send each [`request`](Session::request) to the leader. After a while without
/// answers, or when another node leads, call [`repeat`](Session::repeat): requests or answers may be lost. A
/// [`Caller`](crate::Caller) does that, and keeps the commands in order.
#[derive(Clone, Debug)]
pub struct Session<S: StateMachine> {
    id: Option<SessionId>,
    member: Option<NodeId>,
    pub(crate) nonce: u64,
    /// Whether the next request opens the session.
    opens: bool,
    /// Whether the next request may be empty: a command waits for a newer version, and answers tell the version.
    asks: bool,
    /// Whether a request is due in any case, because its stamp will begin a new version.
    pub(crate) wants_stamp: bool,
    /// The fingerprint of the member's founding state.
    pub(crate) founded: Option<u64>,
    meant: MeantFields,
    /// The version that all members know.
    version: u32,
    next: u64,
    waiting: Numbered<Waiting<S>>,
    /// The commands in `waiting` that were in no request since the last [`Session::repeat`].
    new: Numbered<()>,
    /// The size of all commands in `waiting`.
    bytes: usize,
    answers: Numbered<Result<S::Answer, CommandError>>,
}

#[derive(Clone, Debug)]
struct Waiting<S> {
    command: Prepared<S>,
    /// Whether it was ever in a request.
    may_have_run: bool,
}

/// The commands of a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sent {
    numbers: Vec<u64>,
    /// Whether one of them must run before all later commands.
    pub(crate) keeps_order: bool,
    /// Whether this program might ignore a part of one of them.
    pub(crate) needs_check: bool,
}

impl<S: StateMachine> Session<S> {
    /// A new session. `member` is the member on which it is, or None for a client elsewhere. `nonce` is a random number.
    pub fn new(member: Option<NodeId>, nonce: u64) -> Self {
        Session {
            id: None,
            member,
            nonce,
            opens: true,
            asks: false,
            wants_stamp: false,
            founded: None,
            meant: MeantFields::default(),
            version: 1,
            next: 1,
            waiting: Numbered::new(),
            new: Numbered::new(),
            bytes: 0,
            answers: Numbered::new(),
        }
    }

    /// The identity of the session. None until the members have opened it.
    pub fn id(&self) -> Option<SessionId> {
        self.id
    }

    /// The oldest command without an answer.
    pub fn oldest(&self) -> Option<Ticket> {
        self.waiting.first().map(Ticket)
    }

    /// The size of all commands without an answer, in bytes. A driver limits it.
    pub fn waiting_bytes(&self) -> usize {
        self.bytes
    }

    /// Takes a command for the next [`request`](Session::request). If it would not read back equal, its
    /// [`answer`](Session::answer) is a refusal, at once.
    pub fn submit(&mut self, command: S::Command) -> Ticket {
        self.submit_prepared(Prepared::new(&command))
    }

    pub(crate) fn submit_prepared(&mut self, command: Result<Prepared<S>, Refusal>) -> Ticket {
        if self.answers.len() > KEPT_ANSWERS
            && let Some(oldest) = self.answers.first()
        {
            self.answers.remove(oldest);
        }
        let number = self.next;
        self.next += 1;
        let command = match command {
            Ok(command) => command,
            Err(refusal) => {
                self.answers
                    .insert(number, Err(CommandError::Refused(refusal)));
                return Ticket(number);
            }
        };
        self.meant.learn::<S::Command>(&command.written);
        self.asks |= command.needs > self.version;
        self.bytes += command.size();
        let waiting = Waiting {
            command,
            may_have_run: false,
        };
        self.waiting.insert(number, waiting);
        self.new.insert(number, ());
        Ticket(number)
    }

    /// The next request for the leader, which puts a [`Stamp`](crate::Stamp) on it. None if nothing is new. Commands that wait share
    /// a request, up to about a megabyte.
    ///
    /// The first request opens the session: a command that may be repeated needs a session that remembers its answer. Commands that not
    /// all members know yet wait.
    pub fn request(&mut self) -> Option<Vec<u8>> {
        self.next_request().map(|(request, _)| request)
    }

    pub(crate) fn next_request(&mut self) -> Option<(Vec<u8>, Sent)> {
        let (from, sent, is_due) = match self.id {
            Some(id) => {
                let sent = self.take_new();
                let asks = take(&mut self.asks) && !self.new.is_empty();
                let is_due = take(&mut self.wants_stamp) || asks || !sent.numbers.is_empty();
                (Sender::Session(id), sent, is_due)
            }
            None => {
                let from = Sender::New {
                    nonce: self.nonce,
                    member: self.member,
                    version: S::VERSION,
                    founded: self.founded,
                };
                self.asks = false;
                (from, Sent::default(), take(&mut self.opens))
            }
        };
        if !is_due {
            return None;
        }
        let bytes =
            |number: &u64| Some((*number, &*self.waiting.get(*number)?.command.written.bytes));
        let commands: Vec<_> = sent.numbers.iter().filter_map(bytes).collect();
        let meant = self.meant.names.iter().map(ToString::to_string);
        let request = Request {
            from,
            answered: self.oldest().map_or(self.next, |oldest| oldest.0),
            strict: (!commands.is_empty()).then(|| meant.collect()),
            commands: Vec::new(),
        };
        Some((request.with_commands(&commands), sent))
    }

    /// The oldest new commands that all members know, as far as they fit into a request.
    fn take_new(&mut self) -> Sent {
        let (mut sent, mut size) = (Sent::default(), 0);
        for (number, ()) in self.new.iter() {
            let waiting = self.waiting.get_mut(number);
            let Some(waiting) = waiting.filter(|it| it.command.needs <= self.version) else {
                continue;
            };
            size += waiting.command.size();
            if size > MAX_REQUEST && !sent.numbers.is_empty() {
                break;
            }
            waiting.may_have_run = true;
            sent.keeps_order |= waiting.command.keeps_order;
            sent.needs_check |= !waiting.command.written.is_exact;
            sent.numbers.push(number);
        }
        for number in &sent.numbers {
            self.new.remove(*number);
        }
        sent
    }

    /// Whether a command of a request still waits for its answer.
    pub(crate) fn awaits(&self, sent: &mut Sent) -> bool {
        let has_ended = |number: &mut u64| self.waiting.get(*number).is_none();
        while sent.numbers.pop_if(has_ended).is_some() {}
        !sent.numbers.is_empty()
    }

    /// Ends the commands that a full disk refuses and that hold up a later deletion. Returns their tickets, which have an answer now.
    pub(crate) fn make_way(&mut self) -> Vec<Ticket> {
        if !self
            .waiting
            .iter()
            .any(|(_, waiting)| waiting.command.shrinks)
        {
            return Vec::new();
        }
        let growing = self
            .waiting
            .iter()
            .filter(|(_, waiting)| !waiting.command.shrinks);
        let ended: Vec<_> = growing
            .map(|(number, waiting)| (number, waiting.may_have_run))
            .collect();
        for &(number, may_have_run) in &ended {
            self.forget(number);
            if !may_have_run {
                self.answers
                    .insert(number, Err(CommandError::Refused(Refusal::Full)));
            }
        }
        ended
            .into_iter()
            .map(|(number, _)| Ticket(number))
            .collect()
    }

    /// Puts everything that has no answer into the next request again.
    pub fn repeat(&mut self) {
        self.opens = self.id.is_none();
        self.asks = true;
        self.new = self
            .waiting
            .iter()
            .map(|(number, _)| (number, ()))
            .collect();
    }

    /// Looks for answers to this session among the outcomes of an entry. Returns the tickets that now have one.
    pub fn receive(&mut self, outcomes: &[Outcome<S::Answer>]) -> Vec<Ticket> {
        let mut answered = Vec::new();
        for outcome in outcomes {
            match outcome {
                Outcome::Opened {
                    nonce,
                    session,
                    version,
                } if self.id.is_none() && *nonce == self.nonce => {
                    self.id = Some(*session);
                    self.opens = false;
                    self.know(*version);
                }
                Outcome::Upgraded { version } => self.know(*version),
                Outcome::Answered {
                    session,
                    number,
                    answer,
                } if self.id == Some(*session) => {
                    if self.forget(*number) {
                        self.answers.insert(*number, Ok(answer.clone()));
                        answered.push(Ticket(*number));
                    }
                }
                Outcome::Forgotten { session } if self.id == Some(*session) => {
                    answered.extend(self.begin_anew());
                }
                Outcome::Opened { .. }
                | Outcome::Answered { .. }
                | Outcome::Forgotten { .. }
                | Outcome::FoundersDiffer { .. } => {}
            }
        }
        answered
    }

    /// Begins a new session if no command waits, because the members forget a session that was idle for an hour.
    pub fn renew(&mut self) {
        if self.waiting.is_empty() {
            self.begin_anew();
        }
    }

    /// Learns from an image the version that all members know.
    pub fn know(&mut self, version: u32) {
        self.version = self.version.max(version);
    }

    /// The members have forgotten the session. Commands that were never in a request go on in a new one.
    fn begin_anew(&mut self) -> Vec<Ticket> {
        self.id = None;
        self.opens = true;
        self.nonce = self.nonce.wrapping_add(1);
        let waiting = self.waiting.iter();
        let lost = waiting.filter(|(_, waiting)| waiting.may_have_run);
        let lost: Vec<Ticket> = lost.map(|(number, _)| Ticket(number)).collect();
        for ticket in &lost {
            self.forget(ticket.0);
        }
        lost
    }

    /// Ends the wait for a command. Whether it was waited for.
    fn forget(&mut self, number: u64) -> bool {
        let waiting = self.waiting.remove(number);
        self.bytes -= waiting.as_ref().map_or(0, |waiting| waiting.command.size());
        self.new.remove(number);
        waiting.is_some()
    }

    /// Takes the answer to a command. None if it has not arrived.
    pub fn answer(&mut self, ticket: Ticket) -> Option<Result<S::Answer, CommandError>> {
        if self.waiting.get(ticket.0).is_some() {
            return None;
        }
        let answer = self.answers.remove(ticket.0);
        Some(answer.unwrap_or(Err(CommandError::Unknown(None))))
    }

    /// Tells a caller who does not want to wait any longer what to conclude.
    ///
    /// A command that may have run stays in the session, which repeats it until it has an answer.
    pub fn give_up(&mut self, ticket: Ticket) -> CommandError {
        match self.waiting.get(ticket.0) {
            Some(waiting) if !waiting.may_have_run => {
                let (needs, version) = (waiting.command.needs, self.version);
                self.forget(ticket.0);
                CommandError::Refused(if needs > version {
                    Refusal::TooNew { needs, version }
                } else {
                    Refusal::NoLeader
                })
            }
            _ => CommandError::Unknown(Some(ticket)),
        }
    }

    /// The same for a caller who will not ask again. The command is not repeated any more, so it cannot run long after this, over newer
    /// values.
    pub fn abandon(&mut self, ticket: Ticket) -> CommandError {
        let error = self.give_up(ticket);
        self.forget(ticket.0);
        error
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::tests::Text;

    #[test]
    fn a_command_that_was_sent_is_never_reported_as_refused() {
        let mut session = Session::<Text>::new(None, 7);
        let ticket = session.submit("text".to_owned());
        session.receive(&[Outcome::Opened {
            nonce: 7,
            session: SessionId(raft_core::LogIndex(1)),
            version: 1,
        }]);
        assert!(session.request().is_some());
        session.repeat();
        assert_eq!(session.give_up(ticket), CommandError::Unknown(Some(ticket)));
    }
}

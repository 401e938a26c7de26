//! The member on which a service runs.

use std::time::Duration;

use raft_core::LogIndex;

use crate::kv::command::Command;
use crate::kv::reply::Reply;
use crate::kv::store::Store;
use crate::member::{Inline, Token};
use crate::{CommandError, Prepared, Refusal, Ticket};

pub(super) type Answer = Result<Vec<Reply>, CommandError>;

/// The member on which a [`Service`](super::Service) runs. [`Inline`] is one.
///
/// No method waits. After one has returned `None`, the service needs a [turn](super::Service::turn) once there is a result.
pub trait Host {
    /// A command on its way.
    type Proposal;
    /// A linearizable read on its way. It may be dropped.
    type Read;

    /// Whether the member runs on the thread of the service. That thread then must not sleep after a new proposal or read.
    const SHARES_THREAD: bool = false;

    /// Proposes a command, [in any order](Prepared::in_any_order): each client has only one under way.
    fn propose(&mut self, command: Command, now: Duration) -> Self::Proposal;

    /// Takes the answer if it has arrived. The first call follows in the turn of the proposal.
    fn answer(&mut self, proposal: &mut Self::Proposal) -> Option<Answer>;

    /// Ends the wait for a command, which is not repeated any more.
    ///
    /// # Errors
    ///
    /// Whether the command may have run, unless its answer has arrived.
    fn abandon(&mut self, proposal: Self::Proposal) -> Answer;

    /// Whether a lease shows that the state includes everything that was committed.
    fn is_latest(&self, now: Duration) -> bool;

    /// Begins a read.
    fn begin_read(&mut self, now: Duration) -> Self::Read;

    /// `Ok` once the state includes every command that was answered before the read began.
    fn caught_up(&mut self, read: &mut Self::Read) -> Option<Result<(), Refusal>>;

    /// The last applied entry, if it is after `seen`.
    fn changed(&mut self, seen: LogIndex) -> Option<LogIndex>;

    /// Looks at the state as it is.
    ///
    /// # Errors
    ///
    /// The state machine has panicked.
    fn peek<T>(&self, look: impl FnOnce(&Store) -> T) -> Result<T, Refusal>;

    /// The cluster's time, at least that of the last entry. While it stays the same, the service continues it by its own clock.
    fn time(&self) -> Duration;

    /// The [version](crate::Replica::version) that all members know.
    fn version(&self) -> u32;
}

impl Host for Inline<Store> {
    type Proposal = Result<Ticket, Refusal>;
    type Read = Token;

    const SHARES_THREAD: bool = true;

    fn propose(&mut self, command: Command, now: Duration) -> Self::Proposal {
        self.submit(Prepared::new(&command)?.in_any_order(), now)
    }

    fn answer(&mut self, proposal: &mut Self::Proposal) -> Option<Answer> {
        match *proposal {
            Ok(ticket) => self.take_answer(ticket),
            Err(refusal) => Some(Err(CommandError::Refused(refusal))),
        }
    }

    fn abandon(&mut self, proposal: Self::Proposal) -> Answer {
        Inline::abandon(self, proposal.map_err(CommandError::Refused)?)
    }

    fn is_latest(&self, now: Duration) -> bool {
        Inline::is_latest(self, now)
    }

    fn begin_read(&mut self, now: Duration) -> Token {
        Inline::begin_read(self, now)
    }

    fn caught_up(&mut self, read: &mut Token) -> Option<Result<(), Refusal>> {
        Some(self.read(*read)?.map(drop))
    }

    fn changed(&mut self, seen: LogIndex) -> Option<LogIndex> {
        Some(self.machine().applied()).filter(|applied| *applied > seen)
    }

    fn peek<T>(&self, look: impl FnOnce(&Store) -> T) -> Result<T, Refusal> {
        self.machine().state().map(look)
    }

    fn time(&self) -> Duration {
        self.machine().replica().time()
    }

    fn version(&self) -> u32 {
        self.machine().replica().version()
    }
}

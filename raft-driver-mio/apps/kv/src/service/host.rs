//! The interface between a service and the member that it runs on.

use std::time::Duration;

use raft_core::LogIndex;
use raft_replica::member::{Inline, Token};
use raft_replica::{CommandError, Prepared, Refusal, Ticket};

use crate::command::Command;
use crate::reply::Reply;
use crate::store::Store;

pub(super) type ProposalResult = Result<Vec<Reply>, CommandError>;

/// The member that a [`Service`](super::Service) runs on. [`Inline`] implements this trait.
///
/// No method blocks. After a method has returned `None`, give the service a
/// [turn](super::Service::turn) as soon as the result is available.
pub trait Host {
    /// A handle for a proposed command.
    type Proposal;
    /// A handle for a linearizable read in progress. It may be dropped at any time.
    type Read;

    /// Whether the member runs on the service's thread. If so, that thread must not sleep after
    /// starting a proposal or read.
    const SHARES_THREAD: bool = false;

    /// Proposes a command. Proposals may be applied [in any order](Prepared::in_any_order), because
    /// each client has only one in flight.
    fn propose(&mut self, command: Command, now: Duration) -> Self::Proposal;

    /// Returns the result if it has arrived. The service first calls this in the same turn as
    /// `propose`.
    fn answer(&mut self, proposal: &mut Self::Proposal) -> Option<ProposalResult>;

    /// Stops waiting for a command and retrying it. Returns its result if that has arrived.
    ///
    /// # Errors
    ///
    /// If there is no result yet, the error says whether the command may have been applied.
    fn abandon(&mut self, proposal: Self::Proposal) -> ProposalResult;

    /// Whether a lease guarantees that the local state includes every committed entry.
    fn is_latest(&self, now: Duration) -> bool;

    /// Whether this member knows a leader. While it does not, the service drops the commands of
    /// clients that have closed their connections. With the default, they wait for 30 seconds like
    /// any other.
    fn has_leader(&self) -> bool {
        true
    }

    /// Whether this member is stopping, but a client that reconnects would come back to it. Until
    /// that changes, the service keeps the connections open on which it has refused a command,
    /// because some libraries retry only once.
    fn attracts_retries(&self) -> bool {
        false
    }

    /// Starts a linearizable read.
    fn begin_read(&mut self, now: Duration) -> Self::Read;

    /// Returns `Ok` once the state includes every command that was acknowledged before the read
    /// started.
    fn caught_up(&mut self, read: &mut Self::Read) -> Option<Result<(), Refusal>>;

    /// Returns the index of the last applied entry, if it is greater than `seen`.
    fn changed(&mut self, seen: LogIndex) -> Option<LogIndex>;

    /// Calls `look` with the current local state, which may be stale.
    ///
    /// # Errors
    ///
    /// The state machine has panicked.
    fn peek<T>(&self, look: impl FnOnce(&Store) -> T) -> Result<T, Refusal>;

    /// The cluster time, which is at least the time of the last entry. While the value does not
    /// change, the service extrapolates it with its own clock.
    fn time(&self) -> Duration;

    /// The [version](raft_replica::Replica::version) that all members support.
    fn version(&self) -> u32;
}

impl Host for Inline<Store> {
    type Proposal = Result<Ticket, Refusal>;
    type Read = Token;

    const SHARES_THREAD: bool = true;

    fn propose(&mut self, command: Command, now: Duration) -> Self::Proposal {
        self.submit(Prepared::new(&command)?.in_any_order(), now)
    }

    fn answer(&mut self, proposal: &mut Self::Proposal) -> Option<ProposalResult> {
        match *proposal {
            Ok(ticket) => self.take_answer(ticket),
            Err(refusal) => Some(Err(CommandError::Refused(refusal))),
        }
    }

    fn abandon(&mut self, proposal: Self::Proposal) -> ProposalResult {
        Inline::abandon(self, proposal.map_err(CommandError::Refused)?)
    }

    fn is_latest(&self, now: Duration) -> bool {
        Inline::is_latest(self, now)
    }

    fn has_leader(&self) -> bool {
        self.member().view().leader.is_some()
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
        Inline::time(self)
    }

    fn version(&self) -> u32 {
        self.machine().replica().version()
    }
}

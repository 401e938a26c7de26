//! Membership changes that an application can wait for.

use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{ChangeError, ChangePlan};

use super::nesting::Scope;
use super::oneshot::{OneshotReceiver, OneshotSender, oneshot, wait};
use crate::address::PeerAddress;
use crate::command::{Command, Requests};
use crate::handle::Handle;
use crate::node::Change;

type Outcome = Result<(), ChangeError>;

/// # Membership changes
///
/// Call these on any node that is a member already. Each returns a [`PendingChange`]: await it, or
/// block on it with [`wait`](PendingChange::wait).
/// # Changing the members
impl Handle {
    /// Makes the node `id`, which listens at `address`, a voter. It first catches up as a learner,
    /// so commands do not wait for it.
    ///
    /// Start the new node before or after this call, with an empty data directory,
    /// [`Start::Auto`](crate::Start::Auto), and all voters as its [peers](crate::Settings::peers).
    /// It needs the same cluster name, key and timing as the others.
    ///
    /// With `Start::Auto`, each node's peers must remain a majority of the voters, so a list of
    /// three nodes allows five voters.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use raft_driver_mio::{Handle, NodeId};
    /// # async fn grow(member: &Handle) -> Result<(), Box<dyn std::error::Error>> {
    /// member.add_voter(NodeId(4), "10.0.0.4:7400".parse()?).wait(Duration::from_secs(600))?;
    /// // Or, in async code:
    /// member.add_voter(NodeId(5), "host5.example:7400".parse()?).await?;
    /// # Ok(())
    /// # }
    /// ```
    #[doc(alias = "add_member", alias = "change_membership")]
    pub fn add_voter(&self, id: NodeId, address: PeerAddress) -> PendingChange {
        PendingChange::adding(self, ChangePlan::add_voter(id, address.to_string()))
    }

    /// Like [`add_voter`](Handle::add_voter), but the node stays a learner: it serves reads and
    /// forwards commands, and does not vote. The change is done when the node has caught up.
    #[doc(alias = "learner")]
    pub fn add_read_replica(&self, id: NodeId, address: PeerAddress) -> PendingChange {
        PendingChange::adding(self, ChangePlan::add_read_replica(id, address.to_string()))
    }

    /// Makes a read replica a voter, once it responds and has caught up. With [automatic
    /// scaling](crate::Settings::auto_scale), this also makes an extra node permanent.
    pub fn promote_member(&self, id: NodeId) -> PendingChange {
        PendingChange::new(self, ChangePlan::promote(id))
    }

    /// Removes a member, which may be the leader or this node. Stop that node afterwards.
    ///
    /// The change waits until the remaining voters can commit without it. An id that was never a
    /// member is an error.
    pub fn remove_member(&self, id: NodeId) -> PendingChange {
        PendingChange::new(self, ChangePlan::remove(id))
    }

    /// [Adds](Handle::add_voter) the node `new`, which listens at `address`, and then
    /// [removes](Handle::remove_member) `old`. A read replica is replaced by a read replica.
    ///
    /// A node with [`Start::Auto`](crate::Start::Auto) that has only lost its disk needs no
    /// replacement, because it rejoins by itself.
    pub fn replace_member(&self, old: NodeId, new: NodeId, address: PeerAddress) -> PendingChange {
        PendingChange::adding(self, ChangePlan::replace(old, new, address.to_string()))
    }
}

/// A membership change. Await it on any runtime, or block on it with [`wait`](PendingChange::wait).
/// It begins when it is first polled, and succeeds when a majority has stored the new membership.
/// The changes that one node is asked for run one after another.
///
/// **The future has no timeout:** for example, it waits for ever for a node that is never started.
/// To bound it, pass `&mut change` to your runtime's timeout, and then call
/// [`waits_for`](PendingChange::waits_for) for the reason.
///
/// Dropping the future stops the change, but does not undo the steps that it has taken, which are
/// all safe. To resume it, repeat the call on any member; that also succeeds if the change is
/// complete. To give up an addition, [remove](Handle::remove_member) the new node.
#[must_use = "a change does nothing until you await it or call `wait`"]
pub struct PendingChange {
    /// `None` after the first poll.
    unsent: Option<(Requests, ChangePlan, OneshotSender<Outcome>)>,
    waits_for: Arc<Mutex<String>>,
    result: OneshotReceiver<Outcome>,
    /// The member whose state machine may have to take a snapshot for a new node.
    needs: Option<Scope>,
}

impl PendingChange {
    fn new(node: &Handle, plan: ChangePlan) -> PendingChange {
        let (sender, result) = oneshot();
        let waits_for = Arc::new(Mutex::new(plan.waits_for().to_owned()));
        PendingChange {
            unsent: Some((node.requests().clone(), plan, sender)),
            waits_for,
            result,
            needs: None,
        }
    }

    fn adding(node: &Handle, plan: ChangePlan) -> PendingChange {
        PendingChange {
            needs: Some(Scope::of(node.requests())),
            ..PendingChange::new(node, plan)
        }
    }

    /// Blocks the calling thread until the change is done, for at most `timeout`. Allow enough time
    /// to copy the state to a new node.
    ///
    /// # Errors
    ///
    /// [`ChangeError`] names the cause. [`ChangeError::TimedOut`] says what the change was waiting
    /// for.
    pub fn wait(mut self, timeout: Duration) -> Result<(), ChangeError> {
        if let Some(Err(refusal)) = self.needs.map(Scope::check_outside) {
            return Err(ChangeError::Refused(refusal.to_string()));
        }
        wait(&mut self, timeout).unwrap_or_else(|| Err(ChangeError::TimedOut(self.waits_for())))
    }

    /// What the change is waiting for, as a sentence for an operator.
    #[must_use]
    pub fn waits_for(&self) -> String {
        let waits_for = self.waits_for.lock();
        waits_for.unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Future for PendingChange {
    type Output = Result<(), ChangeError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some((requests, plan, sender)) = self.unsent.take() {
            let change = Change::new(plan, Arc::clone(&self.waits_for), sender);
            // A node that has stopped drops the change, which ends the channel.
            let _ = requests.send(Command::Change(Box::new(change)));
        }
        let result = Pin::new(&mut self.result).poll(context);
        result.map(|result| result.unwrap_or(Err(ChangeError::Stopped)))
    }
}

impl fmt::Debug for PendingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingChange")
            .field("waits_for", &self.waits_for())
            .finish_non_exhaustive()
    }
}

//! The handle through which a program uses its node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use raft_core::{Config, LogPosition, NodeId, Term};
use raft_replica::member::{Admin, Reply, TransferError, Work};

use crate::address::PeerAddress;
use crate::clock::Instant;
use crate::command::{Command, Requests};
use crate::error::{NodeError, ReplaceError, Stopped};
use crate::keys::Keyring;
use crate::shared::Shared;
use crate::status::{Leadership, ProgramStatus, Status};
#[cfg(feature = "replication")]
use raft_replica::member::{MemberChange, Step};

/// A handle of a running node. Clones belong to the same node, and any thread may call any method. The node stops as
/// with [`abort`](Handle::abort) when its last handle is dropped. Methods return [`Stopped`] once the node has stopped.
#[derive(Clone, Debug)]
#[must_use = "the node stops when its last handle is dropped"]
pub struct Handle {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    config: Config,
    local_address: SocketAddr,
    shared: Arc<Shared>,
    requests: Requests,
}

impl Handle {
    pub(crate) fn new(
        config: Config,
        local_address: SocketAddr,
        shared: Arc<Shared>,
        requests: Requests,
    ) -> Handle {
        let inner = Inner {
            config,
            local_address,
            shared,
            requests,
        };
        Handle {
            inner: Arc::new(inner),
        }
    }

    /// The node's id.
    pub fn id(&self) -> NodeId {
        self.inner.config.id()
    }

    /// The node's timing and rules.
    pub fn config(&self) -> &Config {
        &self.inner.config
    }

    /// The address on which the node listens.
    pub fn local_address(&self) -> SocketAddr {
        self.inner.local_address
    }

    /// Whether this node may do a leader's work now: the term, which is the fencing token, and how long the lease lasts
    /// unless it is extended.
    ///
    /// Ask before each piece of work. This reads the clock and never blocks, so it is right even if the node's disk has
    /// stalled, the machine slept or the network is partitioned. Only a pause between asking and acting remains.
    /// Against that, the resource must refuse terms lower than the highest it has seen.
    ///
    /// This is the [`lease`](Handle::lease), but `None` before [`Leadership::may_start`](crate::Leadership::may_start),
    /// while work of an earlier leader may still run.
    #[must_use]
    pub fn active(&self) -> Option<(Term, Duration)> {
        self.inner.shared.active()
    }

    /// As [`active`](Handle::active), but `None` while the program that [`set_program`](Handle::set_program) reported
    /// does not run, and while the host is [idle](Handle::set_idle). The status, the metrics and the commands of
    /// program `raft` call this active.
    #[must_use]
    pub fn serving(&self) -> Option<(Term, Duration)> {
        self.inner.shared.serving()
    }

    /// Reports that the program of this host started or ended. The status shows it, and
    /// [`since_seconds`](ProgramStatus::since_seconds) counts from this call. Never blocks.
    pub fn set_program(&self, program: ProgramStatus) {
        self.inner.shared.set_program(program);
        // Watchers learn of it now. A node that has stopped has no watchers.
        let _ = self.inner.requests.wake();
    }

    /// Reports that this host ends its work as a leader, or begins it. Call it with `true` before the work ends: a job
    /// that asks [`serving`](Handle::serving) then does not start beside the work of a successor. Never blocks.
    pub fn set_idle(&self, idle: bool) {
        self.inner.shared.set_idle(idle);
        let _ = self.inner.requests.wake();
    }

    /// The latest report of the program.
    #[must_use]
    pub fn program(&self) -> Option<ProgramStatus> {
        self.inner.shared.program()
    }

    /// The lease: its term, and how long it lasts unless it is extended. Nobody else leads while it lasts.
    ///
    /// After it ends, nobody else leads for the rest of the election timeout: a fifth of it by default, less clock
    /// drift. That is the time to end the work. Only after a hand-over with [`Work::Ended`] another node may lead at
    /// once.
    #[must_use]
    pub fn lease(&self) -> Option<(Term, Duration)> {
        self.inner.shared.lease()
    }

    /// The term and end of the latest lease, for another process on this machine that must end with it. The lease may
    /// have ended already.
    ///
    /// Waits until they differ from `seen`, at most for `timeout`: the lease was extended, or ended before its time.
    pub fn wait_lease(
        &self,
        seen: Option<(Term, Instant)>,
        timeout: Duration,
    ) -> Option<(Term, Instant)> {
        self.inner.shared.wait_lease(seen, timeout)
    }

    /// The latest election that this node won, until its leadership ends.
    #[must_use]
    pub fn leadership(&self) -> Option<Leadership> {
        self.inner.shared.leadership()
    }

    /// Waits until this node leads and a majority has confirmed it. Then ask [`active`](Handle::active) before each piece of work.
    /// The future suits any runtime, may be dropped at any time, and does not keep the node running.
    pub fn leading(&self) -> impl Future<Output = Result<Leadership, Stopped>> + Send + use<> {
        Arc::clone(&self.inner.shared).until(|status| status.leadership.filter(|it| it.confirmed))
    }

    /// Waits in the same way until this node does not lead in `term`, or has stopped. Its [lease](Handle::lease) may end earlier.
    pub fn leadership_ended(&self, term: Term) -> impl Future<Output = ()> + Send + use<> {
        let has_ended = move |status: &Status| {
            status
                .leadership
                .is_none_or(|it| it.term != term)
                .then_some(())
        };
        let ended = Arc::clone(&self.inner.shared).until(has_ended);
        async { ended.await.unwrap_or(()) }
    }

    /// The latest status, without waiting for the node's thread. Its state is durable. Counters and peers are older:
    /// see [`Status::age_seconds`].
    #[must_use]
    pub fn latest(&self) -> Status {
        self.inner.shared.status()
    }

    #[doc(hidden)]
    #[deprecated(note = "use `latest`")]
    pub fn view(&self) -> Status {
        self.latest()
    }

    /// A subscription to the changes of the node's status. It begins with the latest one.
    pub fn subscribe(&self) -> Subscription {
        Subscription {
            shared: Arc::clone(&self.inner.shared),
            seen: None,
        }
    }

    /// The status of the node. Waits for the node's thread, which may wait for the disk; [`latest`](Handle::latest) does
    /// not.
    pub fn status(&self) -> Result<Status, Stopped> {
        self.request_status()?.recv().map_err(|_| Stopped)
    }

    /// Asks for the status without waiting for it. The node's thread answers, so an answer also shows that its loop
    /// runs.
    pub fn request_status(&self) -> Result<Receiver<Status>, Stopped> {
        let (reply, answer) = sync_channel(1);
        self.send(Command::Status(reply))?;
        Ok(answer)
    }

    /// Hands the leadership to `to`, or with `None` to the voter that answered last. Returns that voter.
    ///
    /// The lease is over when this returns, and this node does not lead in this term again. The successor is asked
    /// after the work had its time to end (see [`lease`](Handle::lease)).
    ///
    /// With a [`stop_timeout`](crate::Settings::stop_timeout) this only sets [`Status::handing_over`]. The leadership
    /// ends when the host calls [`hand_over`](Handle::hand_over), or after that time.
    ///
    /// # Errors
    ///
    /// The transfer did not begin, and nothing changed. That is so if `to` was silent for an election timeout, or would
    /// not campaign.
    pub fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        self.find_successor(Admin::Transfer(to))
    }

    /// Hands the leadership to the voter that answered last: [`transfer`](Handle::transfer) with `None`.
    ///
    /// # Errors
    ///
    /// The transfer did not begin, and nothing changed.
    pub fn step_down(&self) -> Result<NodeId, TransferError> {
        self.transfer(None)
    }

    /// Hands the leadership to `to`, after the host has ended its work, or has tried to. With `None` the successor is
    /// the one that was requested, or the voter that answered last. Returns the successor.
    ///
    /// The lease is over when this returns. With [`Work::Ended`] the successor is asked at once and starts its work at
    /// once.
    ///
    /// # Errors
    ///
    /// The transfer did not begin. A pending request for one is withdrawn: if this node still leads, its work may go
    /// on.
    pub fn hand_over(&self, to: Option<NodeId>, work: Work) -> Result<NodeId, TransferError> {
        self.find_successor(Admin::HandOver(to, work))
    }

    /// Adds or removes a member, on any member: takes the next step, and returns how far the change is. Repeat it until it is
    /// [done](Step::Done). If you stop before, the same call continues later, also on another member.
    ///
    /// A new member is a node that was started with [`Settings::join`](crate::Settings::join). It receives the log first, and then votes.
    #[cfg(feature = "replication")]
    pub fn change_members(&self, change: MemberChange) -> Result<Step, Stopped> {
        match self.ask(|reply| Command::Ask(Admin::ChangeMembers(change), reply))? {
            Reply::Step(step) => Ok(step),
            _ => Err(Stopped),
        }
    }

    /// Lets the node vote without campaigning until [`resume`](Handle::resume) or a restart, for maintenance. A leader
    /// goes on leading; [`step_down`](Handle::step_down) first.
    pub fn pause(&self) -> Result<(), Stopped> {
        self.send(Admin::SetPaused(true).into())
    }

    /// Lets the node campaign again.
    pub fn resume(&self) -> Result<(), Stopped> {
        self.send(Admin::SetPaused(false).into())
    }

    /// Tells whether this host can do the work of a leader. An unfit node votes without campaigning, and no leader
    /// hands over to it. A leader goes on leading; [`transfer`](Handle::transfer) first. A node is fit when it starts,
    /// and [`pause`](Handle::pause) is independent of it.
    pub fn set_fit(&self, fit: bool) -> Result<(), Stopped> {
        self.send(Admin::SetFit(fit).into())
    }

    /// Drops every datagram in and out, or stops doing so, for tests and demonstrations.
    pub fn isolate(&self, on: bool) -> Result<(), Stopped> {
        self.send(Command::Isolate(on))
    }

    /// Reports the last entry of the embedder's log, which must be durable. The voter with the most complete log wins
    /// elections (section 5.4.1 of the Raft paper). The node skips all but the latest report, so frequent calls are
    /// cheap.
    pub fn log_tail_moved(&self, last_log: LogPosition) -> Result<(), Stopped> {
        if self.inner.shared.set_log_tail(last_log)? {
            self.inner.requests.wake()?;
        }
        Ok(())
    }

    /// Replaces the keys. The new ones are in use when this returns. [`Keyring`] tells how to change the key of a
    /// running cluster.
    pub fn replace_keys(&self, keys: Keyring) -> Result<(), Stopped> {
        self.ask(|reply| Command::ReplaceKeys(keys, reply))
    }

    /// Replaces the addresses of all peers. The old address of a peer is in use until its new host name is resolved.
    /// An entry for this node is skipped: its own address changes at a start.
    ///
    /// # Errors
    ///
    /// An address is unusable, or these are not the peers of the node. Nothing changed.
    pub fn replace_addresses(
        &self,
        mut peers: Vec<(NodeId, PeerAddress)>,
    ) -> Result<(), ReplaceError> {
        peers.retain(|(id, _)| *id != self.id());
        self.ask(|reply| Command::ReplaceAddresses(peers, reply))
            .unwrap_or(Err(ReplaceError::Stopped))
    }

    /// Stops the node. A leader gives up its lease at once and hands its leadership over; `work` tells the successor
    /// whether it may start its own work at once. The node waits until it sees the successor lead, at most for the
    /// election timeout. A leader without a possible successor stops at once, as a follower does.
    /// [`join`](Handle::join) waits for the end.
    pub fn shutdown(&self, work: Work) {
        // A node that has stopped needs no command.
        let _ = self.send(Admin::ShutDown(work).into());
    }

    /// Stops the node as a crash would, without a hand-over.
    pub fn abort(&self) {
        let _ = self.send(Admin::Abort.into());
    }

    /// Waits until the node has stopped and released its state and its socket.
    ///
    /// # Errors
    ///
    /// Why the node stopped by itself.
    pub fn join(&self) -> Result<(), Arc<NodeError>> {
        self.inner.shared.join()
    }

    fn find_successor(&self, request: Admin) -> Result<NodeId, TransferError> {
        match self.ask(|reply| Command::Ask(request, reply)) {
            Ok(Reply::Transfer(successor)) => successor,
            _ => Err(TransferError::Stopped),
        }
    }

    #[cfg(feature = "replication")]
    pub(crate) fn shared(&self) -> &Shared {
        &self.inner.shared
    }

    fn send(&self, command: Command) -> Result<(), Stopped> {
        self.inner.requests.send(command)
    }

    #[cfg(feature = "replication")]
    pub(crate) fn requests(&self) -> &Requests {
        &self.inner.requests
    }

    fn ask<T>(&self, command: impl FnOnce(SyncSender<T>) -> Command) -> Result<T, Stopped> {
        let (reply, answer) = sync_channel(1);
        self.send(command(reply))?;
        answer.recv().map_err(|_| Stopped)
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        let _ = self.requests.send(Admin::Abort.into());
    }
}

/// The changes of a node's status in order. It may skip some, but never the latest one.
#[derive(Clone, Debug)]
pub struct Subscription {
    shared: Arc<Shared>,
    seen: Option<u64>,
}

impl Subscription {
    /// Waits for a status with a higher [`seq`](Status::seq) than the last returned one, at most for `timeout`. The first
    /// call returns at once. `None` after the timeout, or when the node has stopped and its last status was returned.
    pub fn wait_changed(&mut self, timeout: Duration) -> Option<Status> {
        let mut latest = self.shared.status();
        if let Some(seen) = self.seen
            && latest.seq <= seen
        {
            if latest.stopped || !self.shared.wait_changed(seen, timeout) {
                return None;
            }
            latest = self.shared.status();
        }
        self.seen = Some(latest.seq);
        Some(latest)
    }

    /// The same as a future without a time limit, for any runtime. If it is dropped, the next call returns the change.
    pub async fn changed(&mut self) -> Option<Status> {
        let is_new = |status: &Status| (Some(status.seq) > self.seen).then_some(());
        Arc::clone(&self.shared).until(is_new).await.ok()?;
        self.wait_changed(Duration::ZERO)
    }

    /// Waits until a status fulfils `condition`, at most for `timeout`. `None` after the timeout, or when the node has
    /// stopped. Skipped changes are not checked.
    pub fn wait_for(
        &mut self,
        timeout: Duration,
        mut condition: impl FnMut(&Status) -> bool,
    ) -> Option<Status> {
        let start = std::time::Instant::now();
        self.seen = None;
        loop {
            let status = self.wait_changed(timeout.saturating_sub(start.elapsed()))?;
            if condition(&status) {
                return Some(status);
            }
        }
    }
}

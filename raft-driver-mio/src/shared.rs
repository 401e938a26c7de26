//! The state that the node's thread publishes to other threads.
//!
//! No lock in this module is held across a blocking system call, because a slow disk must not
//! extend a lease.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::mem::DropGuard;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};
use std::time::{Duration, Instant as StdInstant};

use raft_core::{LogPosition, Term};
use raft_replica::member::{Condition, DriverHealth, ProgramState, View};
use tracing::error;

use crate::clock::Instant;
use crate::error::{NodeError, Stopped};
use crate::health::{HealthState, ProgramHealth};
use crate::status::{Leadership, ProgramStatus, Status};

/// A running event loop refreshes the status within a heartbeat interval and this time.
pub(crate) const MAX_STATUS_AGE: Duration = Duration::from_secs(2);
/// A status is stale once it is this many election timeouts older than that. A slow write of the
/// vote, for which the loop waits, must not count.
const STALE_TIMEOUTS: u32 = 3;

#[derive(Debug)]
struct Watched {
    /// Shows only state that is already durable.
    status: Status,
    /// When the node's thread last refreshed `status`.
    written: StdInstant,
    /// The application's child process, and when it was reported.
    program: Option<(StdInstant, ProgramStatus)>,
    program_health: Option<ProgramHealth>,
    description: serde_json::Value,
    /// The conditions that the member cannot know.
    conditions: BTreeSet<Condition>,
    /// Whether the application has stopped its work, or is stopping it.
    idle: bool,
    /// The call in which the state machine has been busy for seconds, as a sentence.
    slow_call: Option<String>,
    /// What to do about a peer with another key, if this node uses the key of its user.
    key_remedy: Option<String>,
    /// The latest log position that the node has not seen yet.
    log_tail: Option<LogPosition>,
    /// The error that stops the node. It is set before any waiter is released, and so before
    /// `status.stopped`.
    failure: Option<Arc<NodeError>>,
    /// The tasks that are waiting for a change, keyed by a unique number.
    tasks: BTreeMap<u64, Waker>,
    last_wait: u64,
}

/// The node's thread writes, other threads read.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The end of the first lease after a lapse, in nanoseconds. The keeper has probably signalled
    /// the child meanwhile, but if this process was suspended, the lease can return before the
    /// supervisor has learned that. So the child does not count until it is reported again.
    doubted_until: AtomicU64,
    view: Mutex<View>,
    /// Notified when the lease is extended or revoked.
    lease_changed: Condvar,
    /// Whether any thread has ever waited on `lease_changed`. Otherwise notifying would waste a
    /// system call per heartbeat.
    is_lease_watched: AtomicBool,
    /// Whether the node was asked to stop. Its thread may not have ended the lease yet.
    is_stopping: AtomicBool,
    /// The cluster id, or 0 while the member has none.
    cluster_id: AtomicU64,
    watched: Mutex<Watched>,
    changed: Condvar,
    /// The age at which a status is stale.
    stale_after: Duration,
}

/// Ignores poison: the locks guard plain data.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Shared {
    pub(crate) fn new(election_timeout: Duration) -> Shared {
        Shared {
            stale_after: MAX_STATUS_AGE + election_timeout * STALE_TIMEOUTS,
            view: Mutex::default(),
            lease_changed: Condvar::new(),
            is_lease_watched: false.into(),
            is_stopping: false.into(),
            cluster_id: 0.into(),
            watched: Mutex::new(Watched {
                status: Status::default(),
                written: StdInstant::now(),
                program: None,
                program_health: None,
                description: serde_json::Value::Null,
                conditions: BTreeSet::new(),
                idle: false,
                slow_call: None,
                key_remedy: None,
                log_tail: None,
                failure: None,
                tasks: BTreeMap::new(),
                last_wait: 0,
            }),
            changed: Condvar::new(),
            doubted_until: AtomicU64::new(0),
        }
    }

    /// Publishes a view to other threads. Returns whether the status must be refreshed.
    pub(crate) fn publish(&self, view: View) -> bool {
        let mut current = lock(&self.view);
        if let Some((_, end)) = view.lease.filter(|_| view.lease != current.lease)
            && current.lease_at(Instant::now().since_start()).is_none()
        {
            self.doubted_until
                .store(end.as_nanos() as u64, Ordering::SeqCst);
        }
        let before = std::mem::replace(&mut *current, view);
        drop(current);
        if before.lease != view.lease && self.is_lease_watched.load(Ordering::SeqCst) {
            self.lease_changed.notify_all();
        }
        if before.permit != view.permit {
            self.announce(lock(&self.watched));
        }
        let watched_fields = |view: View| {
            (
                view.role,
                view.term,
                view.leader,
                view.tenure,
                view.handing_over,
            )
        };
        watched_fields(before) != watched_fields(view)
    }

    /// Evaluates `f` on the latest view. The clock is read after locking, so that waiting for the
    /// lock cannot extend the lease.
    pub(crate) fn with_view<T>(&self, f: impl FnOnce(&View, Duration) -> T) -> T {
        let view = lock(&self.view);
        f(&view, Instant::now().since_start())
    }

    pub(crate) fn lease(&self) -> Option<(Term, Duration)> {
        self.with_view(View::lease_at)
    }

    pub(crate) fn active(&self) -> Option<(Term, Duration)> {
        let is_stopping = self.is_stopping();
        self.with_view(View::active_at).filter(|_| !is_stopping)
    }

    pub(crate) fn set_cluster_id(&self, cluster_id: Option<u64>) {
        self.cluster_id
            .store(cluster_id.unwrap_or(0), Ordering::SeqCst);
    }

    pub(crate) fn cluster_id(&self) -> Option<u64> {
        Some(self.cluster_id.load(Ordering::SeqCst)).filter(|id| *id != 0)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    pub(crate) fn set_stopping(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    /// Like [`active`](Shared::active), but `None` while the application is idle or its child
    /// process is not running.
    pub(crate) fn serving(&self) -> Option<(Term, Duration)> {
        self.serving_with(self.program().as_ref())
    }

    fn serving_with(&self, program: Option<&ProgramStatus>) -> Option<(Term, Duration)> {
        // The lease is read first, because its return sets the doubt.
        let active = self.active();
        let runs = program.is_none_or(|program| program.pid.is_some() && !self.is_doubted());
        let works = runs && !lock(&self.watched).idle;
        active.filter(|_| works)
    }

    fn is_doubted(&self) -> bool {
        let until = Duration::from_nanos(self.doubted_until.load(Ordering::SeqCst));
        Instant::now().since_start() < until
    }

    pub(crate) fn set_idle(&self, idle: bool) {
        lock(&self.watched).idle = idle;
    }

    pub(crate) fn set_slow_call(&self, call: Option<String>) {
        self.set_condition(Condition::StateMachineBusy, call.is_some());
        lock(&self.watched).slow_call = call;
    }

    pub(crate) fn slow_call(&self) -> Option<String> {
        lock(&self.watched).slow_call.clone()
    }

    pub(crate) fn set_key_remedy(&self, remedy: Option<String>) {
        lock(&self.watched).key_remedy = remedy;
    }

    pub(crate) fn key_remedy(&self) -> Option<String> {
        lock(&self.watched).key_remedy.clone()
    }

    pub(crate) fn set_program(&self, program: ProgramStatus) {
        lock(&self.watched).program = Some((StdInstant::now(), program));
        self.doubted_until.store(0, Ordering::SeqCst);
    }

    pub(crate) fn set_program_health(&self, health: ProgramHealth) {
        lock(&self.watched).program_health = Some(health);
    }

    pub(crate) fn description(&self) -> serde_json::Value {
        lock(&self.watched).description.clone()
    }

    pub(crate) fn set_description(&self, description: serde_json::Value) {
        lock(&self.watched).description = description;
    }

    pub(crate) fn set_restoring(&self, restoring: bool) {
        self.set_condition(Condition::Restoring, restoring);
        lock(&self.watched).status.restoring = restoring;
    }

    pub(crate) fn set_condition(&self, condition: Condition, holds: bool) {
        let conditions = &mut lock(&self.watched).conditions;
        if holds {
            conditions.insert(condition);
        } else {
            conditions.remove(&condition);
        };
    }

    pub(crate) fn health(&self) -> DriverHealth {
        let watched = lock(&self.watched);
        let check = watched.program_health.as_ref().map(|health| health.state);
        let program = watched
            .program
            .as_ref()
            .map(|(_, program)| match (program.pid, check) {
                (None, _) => ProgramState::Idle,
                (Some(_), None | Some(HealthState::Healthy)) => ProgramState::Working,
                (Some(_), Some(_)) => ProgramState::Starting,
            });
        DriverHealth {
            conditions: watched.conditions.clone(),
            program,
        }
    }

    pub(crate) fn program(&self) -> Option<ProgramStatus> {
        let (at, program) = lock(&self.watched).program.clone()?;
        Some(ProgramStatus {
            since_seconds: at.elapsed().as_secs_f64(),
            ..program
        })
    }

    /// Waits at most `timeout` until the lease's term or expiry differs from `seen`. The returned
    /// lease may have expired.
    pub(crate) fn wait_lease(
        &self,
        seen: Option<(Term, Instant)>,
        timeout: Duration,
    ) -> Option<(Term, Instant)> {
        self.is_lease_watched.store(true, Ordering::SeqCst);
        let lease = |view: &View| view.lease.map(|(term, end)| (term, Instant::at(end)));
        let woken = self
            .lease_changed
            .wait_timeout_while(lock(&self.view), timeout, |view| lease(view) == seen);
        lease(&woken.unwrap_or_else(PoisonError::into_inner).0)
    }

    pub(crate) fn leadership(&self) -> Option<Leadership> {
        lock(&self.watched).status.leadership
    }

    /// Replaces the status, and wakes subscribers if a field that they watch has changed.
    pub(crate) fn write(&self, latest: Status) {
        let watched_fields = |status: &Status| {
            let state = (status.role, status.term, status.leader);
            (
                state,
                status.leadership,
                status.handing_over,
                status.is_ready(),
                status.log.as_ref().and_then(|log| log.rehearsal_hold),
            )
        };
        let mut watched = lock(&self.watched);
        // A subscriber may have seen the status as stale, and be waiting for it to become ready
        // again.
        watched.status.is_stale = watched.written.elapsed() > self.stale_after;
        let before = watched_fields(&watched.status);
        watched.status = Status {
            seq: watched.status.seq,
            restoring: watched.status.restoring,
            ..latest
        };
        watched.written = StdInstant::now();
        if watched_fields(&watched.status) != before {
            self.announce(watched);
        }
    }

    /// Increments the sequence number, and wakes all waiting threads and tasks.
    fn announce(&self, mut watched: MutexGuard<'_, Watched>) {
        watched.status.seq += 1;
        let tasks = std::mem::take(&mut watched.tasks);
        drop(watched);
        self.changed.notify_all();
        tasks.into_values().for_each(Waker::wake);
    }

    /// Waits until `find` has a result for the latest status.
    pub(crate) async fn until<T>(
        self: Arc<Self>,
        find: impl Fn(&Status) -> Option<T>,
    ) -> Result<T, Stopped> {
        let id = {
            let mut watched = lock(&self.watched);
            watched.last_wait += 1;
            watched.last_wait
        };
        let _unregister = DropGuard::new(id, |id| {
            // Drop the waker outside the lock: it may own a task whose own drop takes the lock.
            let _waker = lock(&self.watched).tasks.remove(&id);
        });
        poll_fn(|context| {
            let mut watched = lock(&self.watched);
            let found = find(&watched.status);
            if found.is_some() || watched.status.stopped {
                return Poll::Ready(found.ok_or(Stopped));
            }
            let _earlier = watched.tasks.insert(id, context.waker().clone());
            drop(watched);
            Poll::Pending
        })
        .await
    }

    /// Stores the latest log position. Returns true if the node must be woken, because it has
    /// already consumed the previous one.
    pub(crate) fn set_log_tail(&self, last_log: LogPosition) -> Result<bool, Stopped> {
        let mut watched = lock(&self.watched);
        if watched.status.stopped {
            return Err(Stopped);
        }
        Ok(watched.log_tail.replace(last_log).is_none())
    }

    pub(crate) fn take_log_tail(&self) -> Option<LogPosition> {
        lock(&self.watched).log_tail.take()
    }

    /// Logs and stores the error that stops the node. Most programs never call `join`, so the log
    /// may be its only trace.
    pub(crate) fn fail(&self, error: NodeError) {
        let node = lock(&self.watched).status.node_id.0;
        let remedy = "fix the cause in the error, and restart the node";
        error!(event = "node_failed", node, %error, remedy);
        lock(&self.watched).failure.get_or_insert(Arc::new(error));
    }

    pub(crate) fn failure(&self) -> Option<Arc<NodeError>> {
        lock(&self.watched).failure.clone()
    }

    /// Marks the node as stopped, revokes the lease, and releases all waiters.
    pub(crate) fn end(&self) {
        lock(&self.view).lease = None;
        self.lease_changed.notify_all();
        let mut watched = lock(&self.watched);
        watched.status.leadership = None;
        watched.status.handing_over = false;
        watched.status.stopped = true;
        self.announce(watched);
    }

    /// The latest status, with the lease and the child process evaluated at the time of the call.
    pub(crate) fn status(&self) -> Status {
        let watched = lock(&self.watched);
        // The age is taken under the lock, so that the next write also finds a stale status stale.
        let status = watched.status.clone();
        let age = watched.written.elapsed();
        let program_health = watched.program_health.clone();
        drop(watched);
        // The lease may belong to another term if leadership changed after the status was copied.
        let is_same = |(term, _): &(Term, Duration)| *term == status.term;
        let lease = self.lease().filter(is_same);
        // It is read once, so that a process that ends meanwhile does not leave `active` set
        // without a pid.
        let program = self.program();
        let serving = self.serving_with(program.as_ref());
        Status {
            active: serving.filter(is_same).is_some(),
            lease_remaining_seconds: lease.map_or(0.0, |(_, left)| left.as_secs_f64()),
            uptime_seconds: status.uptime_seconds + age.as_secs_f64(),
            age_seconds: age.as_secs_f64(),
            is_stale: age > self.stale_after,
            program,
            program_health,
            ..status
        }
    }

    /// Waits at most `timeout` for a status newer than `seen`. Returns false on timeout.
    pub(crate) fn wait_changed(&self, seen: u64, timeout: Duration) -> bool {
        let is_old = |watched: &mut Watched| watched.status.seq <= seen;
        let woken = self
            .changed
            .wait_timeout_while(lock(&self.watched), timeout, is_old);
        let woken = woken.unwrap_or_else(PoisonError::into_inner);
        !woken.1.timed_out()
    }

    /// Waits until the node has stopped.
    pub(crate) fn join(&self) -> Result<(), Arc<NodeError>> {
        let runs = |watched: &mut Watched| !watched.status.stopped;
        let woken = self.changed.wait_while(lock(&self.watched), runs);
        let watched = woken.unwrap_or_else(PoisonError::into_inner);
        watched.failure.clone().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::NodeId;

    use super::*;

    #[test]
    fn a_stale_status_is_not_ready_and_its_refresh_wakes_subscribers() {
        let shared = Shared::new(Duration::from_secs(10));
        let ready = Status {
            leader: Some(NodeId(1)),
            ..Status::default()
        };
        shared.write(ready.clone());
        assert!(shared.status().is_ready());
        lock(&shared.watched).written -= shared.stale_after + Duration::from_secs(1);
        let stale = shared.status();
        assert!(!stale.is_ready());
        shared.write(ready);
        assert!(shared.wait_changed(stale.seq, Duration::ZERO));
        assert!(shared.status().is_ready());
    }

    #[test]
    fn a_child_does_not_count_after_a_lapse_of_the_lease_until_it_is_reported_again() {
        let shared = Shared::new(Duration::from_secs(10));
        let lease_until = |hours: u64| {
            let mut view = View::default();
            let end = Instant::now().since_start() + Duration::from_secs(3600 * hours);
            view.lease = Some((Term(1), end));
            shared.publish(view);
            !shared.is_doubted()
        };
        let start = |pid| {
            let pid = Some(pid);
            shared.set_program(ProgramStatus {
                pid,
                ..ProgramStatus::default()
            });
        };
        lease_until(1);
        start(7);
        assert!(lease_until(2));
        lease_until(0);
        assert!(!lease_until(1));
        start(8);
        assert!(lease_until(2));
    }
}

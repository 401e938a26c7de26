//! Keeps a busy child from costing its own lease in a container with a CPU quota.
//!
//! The child shares the quota with the supervisor and the keeper. Once it is used up, the kernel
//! suspends all of them until the next period, in which they compete again. With many busy threads
//! in the child, the supervisor misses enough periods to lose the lease.
//!
//! A lease cannot be stretched, so the child is made to yield instead. Where that is not enough, a
//! warning names the cause.
//!
//! | quota | the child runs | because |
//! |---|---|---|
//! | any, on the node's own control group | at the lowest priority | the supervisor then goes first in each period. If other services share the quota, the child keeps its priority, so that it does not yield to them too |
//! | at most one CPU | on a single CPU | it uses up the quota more slowly, and the supervisor finds another CPU free |

use std::io;
use std::sync::mpsc::{RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use raft_driver_mio::Handle;
use rustix::process::setpriority_process;
use rustix::thread::{CpuSet, sched_getcpu, sched_setaffinity};
use tracing::{info, warn};

use super::cgroup::Quota;

/// The lowest priority.
const CHILD_NICENESS: i32 = 19;

/// Throttling explains a lost lease if it happened within one or two such intervals before. They
/// are counted in election timeouts.
const SAMPLE_TIMEOUTS: u32 = 2;

/// Whether the child gets a lower priority. Under a quota that other services share, it would yield
/// to them too.
fn lowers_priority(quota: &Quota) -> bool {
    quota.is_own
}

/// Whether the child is bound to one CPU. It then burns the quota more slowly, and the supervisor
/// finds another CPU free. With a larger quota, that would cost the child throughput.
fn binds_to_one_cpu(quota: &Quota) -> bool {
    quota.cpus <= 1.0
}

/// Restricts the calling thread, which is about to become the child. Errors are ignored, because
/// safety does not depend on this.
pub(super) fn restrict(quota: &Quota) {
    if lowers_priority(quota) {
        let _ = setpriority_process(None, CHILD_NICENESS);
    }
    // Stay on the CPU that the kernel has chosen, so that the containers of a host do not all take
    // the same one.
    let cpu = sched_getcpu();
    if binds_to_one_cpu(quota) && cpu < CpuSet::MAX_CPU {
        let mut cpus = CpuSet::new();
        cpus.set(cpu);
        let _ = sched_setaffinity(None, &cpus);
    }
}

/// Finds out whether the quota explains a lost lease. It reads files, so it has its own thread,
/// which cannot delay the supervisor.
pub(super) struct Monitor(SyncSender<()>);

impl Monitor {
    pub(super) fn start(quota: Quota, handle: &Handle) -> io::Result<Monitor> {
        let node = handle.id().0;
        let cpus = quota.cpus;
        let low_priority = lowers_priority(&quota);
        let one_cpu = binds_to_one_cpu(&quota);
        info!(event = "cpu_quota", node, cpus, low_priority, one_cpu);
        let interval = handle.config().election_timeout() * SAMPLE_TIMEOUTS;
        let report = move |periods| {
            let remedy = "raise the CPU limit, or increase --election-timeout on all members";
            warn!(event = "cpu_throttled", node, cpus, periods, remedy);
        };
        Monitor::spawn(interval, move || quota.throttled_periods(), report)
    }

    fn spawn(
        interval: Duration,
        mut throttled_periods: impl FnMut() -> Option<u64> + Send + 'static,
        report: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Monitor> {
        let (sender, losses) = sync_channel(1);
        let mut newer = throttled_periods();
        let mut older = newer;
        let watch = move || loop {
            match losses.recv_timeout(interval) {
                Err(RecvTimeoutError::Timeout) => {
                    older = std::mem::replace(&mut newer, throttled_periods())
                }
                Err(RecvTimeoutError::Disconnected) => return,
                Ok(()) => {
                    newer = throttled_periods();
                    if let Some((before, now)) =
                        older.zip(newer).filter(|(before, now)| before < now)
                    {
                        report(now - before);
                    }
                    older = newer;
                }
            }
        };
        thread::Builder::new()
            .name("raft-throttling".to_owned())
            .spawn(watch)?;
        Ok(Monitor(sender))
    }

    pub(super) fn lease_lost(&self) {
        // This fails if a report is already pending.
        let _ = self.0.try_send(());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use rustix::process::getpriority_process;
    use rustix::thread::sched_getaffinity;

    use super::*;

    /// The priority and the number of CPUs of a new thread.
    fn restricted(quota: Option<(f64, bool)>) -> (i32, u32) {
        let run = move || {
            if let Some((cpus, is_own)) = quota {
                let dir = "/".into();
                restrict(&Quota { dir, cpus, is_own });
            }
            let cpus = sched_getaffinity(None).expect("an affinity");
            (getpriority_process(None).expect("a priority"), cpus.count())
        };
        thread::spawn(run).join().expect("no panic")
    }

    #[test]
    fn a_child_is_restricted_only_where_that_costs_it_little() {
        let (priority, cpus) = restricted(None);
        assert_eq!(restricted(Some((0.25, true))), (19, 1));
        assert_eq!(restricted(Some((1.5, true))), (19, cpus));
        assert_eq!(restricted(Some((1.0, false))), (priority, 1));
    }

    #[test]
    fn a_lost_lease_is_reported_only_after_new_throttling() {
        let mut counts = [5, 5, 8, 8].into_iter();
        let (sender, reports) = channel();
        let report = move |periods| sender.send(periods).expect("a receiver");
        let monitor =
            Monitor::spawn(Duration::MAX, move || counts.next(), report).expect("a thread");
        (0..3).for_each(|_| monitor.0.send(()).expect("a thread"));
        drop(monitor);
        assert_eq!(reports.iter().collect::<Vec<_>>(), [3]);
    }
}

//! Reports a state machine that has been busy in one call for seconds.
//!
//! Heartbeats do not wait for the state machine, so its member looks healthy while every command
//! and read on it times out. The call may never return, so it must be reported from another thread
//! while it is still running.

use std::sync::Arc;
use std::time::Duration;

use raft_core::NodeId;
use tracing::{info, warn};

use super::io::Input;
use super::jobs::machine::Machine;
use super::times::MIN_SLOW_TIME;
use crate::StateMachine;
use crate::activity::Activity;

/// The kind of call that is reported while the state machine waits for its lock.
const READ: &str = "read";

/// For drivers: watches a [`Machine`] from another thread.
#[derive(Debug)]
pub struct Watchdog {
    node: NodeId,
    activity: Arc<Activity>,
    /// The number of calls of `apply` that was last reported.
    commands: u64,
    watched: Option<Watched>,
}

#[derive(Debug)]
struct Watched {
    /// The kind of the call, and its number.
    call: (&'static str, u64),
    since: Duration,
    is_reported: bool,
}

impl Watchdog {
    /// Watches this state machine.
    pub fn of<S: StateMachine>(machine: &Machine<S>) -> Watchdog {
        Watchdog {
            node: machine.id,
            activity: Arc::clone(&machine.replica.activity),
            commands: 0,
            watched: None,
        }
    }

    /// Call this regularly too. Returns an input for the member if the state machine has begun
    /// another command since the last call.
    pub fn progress(&mut self) -> Option<Input> {
        let commands = self.activity.commands();
        (std::mem::replace(&mut self.commands, commands) != commands).then_some(Input::Applying)
    }

    /// Call this regularly. While a job waits for the application's readers, `blocked_job` is a
    /// number that identifies it.
    ///
    /// Logs a slow call once. Returns a sentence with the cause and the remedy for as long as that
    /// call runs.
    pub fn check(&mut self, now: Duration, blocked_job: Option<u64>) -> Option<String> {
        let node = self.node.0;
        let running = self.activity.running();
        let call = running.or(blocked_job.map(|job| (READ, job)));
        let ended = self.watched.take_if(|watched| Some(watched.call) != call);
        if let Some(ended) = ended.filter(|watched| watched.is_reported) {
            let seconds = now.saturating_sub(ended.since).as_secs();
            info!(
                event = "state_machine_resumed",
                node,
                call = ended.call.0,
                seconds
            );
        }
        let watched = self.watched.get_or_insert(Watched {
            call: call?,
            since: now,
            is_reported: false,
        });
        let time = now.saturating_sub(watched.since);
        if time < MIN_SLOW_TIME {
            return None;
        }
        let call = watched.call.0;
        let entry = self.activity.entry().0;
        let seconds = time.as_secs();
        let (cause, remedy) = match call {
            READ => (
                "waiting for a closure of `read` or `peek`".to_owned(),
                "keep such closures short, and clone what slow work needs",
            ),
            method => (
                format!("busy in `{method}`"),
                "look for slow work, an endless loop or a blocking call in that method",
            ),
        };
        if !std::mem::replace(&mut watched.is_reported, true) {
            warn!(
                event = "state_machine_busy",
                node, call, entry, seconds, remedy
            );
        }
        Some(format!(
            "the state machine has been {cause} for {seconds} s, at entry {entry}: {remedy}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use raft_core::LogIndex;

    use super::*;
    use crate::activity::Method;

    fn watchdog() -> (Watchdog, Arc<Activity>) {
        let activity = Arc::<Activity>::default();
        let watchdog = Watchdog {
            node: NodeId(1),
            activity: Arc::clone(&activity),
            commands: 0,
            watched: None,
        };
        (watchdog, activity)
    }

    #[test]
    fn only_a_new_command_is_progress() {
        let (mut watchdog, activity) = watchdog();
        activity.during(Method::Save, LogIndex(7), || ());
        assert!(watchdog.progress().is_none());
        activity.during(Method::Apply, LogIndex(7), || {
            assert_matches!(watchdog.progress(), Some(Input::Applying));
            assert!(watchdog.progress().is_none());
        });
    }

    #[test]
    fn one_long_call_is_reported_until_it_returns() {
        let (mut watchdog, activity) = watchdog();
        activity.during(Method::Apply, LogIndex(7), || {
            assert_eq!(watchdog.check(Duration::ZERO, None), None);
            assert_eq!(watchdog.check(MIN_SLOW_TIME / 2, None), None);
            for seconds in [3, 60] {
                let text = watchdog.check(Duration::from_secs(seconds), None);
                let expected = format!("busy in `apply` for {seconds} s, at entry 7");
                assert!(text.unwrap().contains(&expected));
            }
        });
        assert_eq!(watchdog.check(Duration::from_secs(61), None), None);
    }

    #[test]
    fn many_short_calls_or_waits_are_not_reported() {
        let (mut watchdog, activity) = watchdog();
        for step in 0..3 {
            let check = || watchdog.check(MIN_SLOW_TIME * step, None);
            assert_eq!(activity.during(Method::Apply, LogIndex(7), check), None);
        }
        for step in 3..6 {
            assert_eq!(
                watchdog.check(MIN_SLOW_TIME * step, Some(step.into())),
                None
            );
        }
    }

    #[test]
    fn a_job_that_waits_for_readers_is_reported() {
        let (mut watchdog, _) = watchdog();
        assert_eq!(watchdog.check(Duration::ZERO, Some(1)), None);
        let text = watchdog.check(MIN_SLOW_TIME, Some(1));
        assert!(text.unwrap().contains("a closure of `read` or `peek`"));
    }
}

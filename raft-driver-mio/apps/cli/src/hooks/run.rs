//! Runs one hook.
//!
//! A hook that outlived its node would overlap with the hooks of the restarted one, and could undo
//! their work. So a running hook dies with the node. What it has started is left alone once it has
//! exited, because that may be the service itself.

use std::io;
use std::process::ExitStatus;

/// The exit statuses of the shim, and of a shell.
const NOT_EXECUTABLE: i32 = 126;
const NOT_FOUND: i32 = 127;

#[derive(Debug)]
pub(crate) enum Outcome {
    Succeeded,
    Failed(String),
    /// It was killed, because the state that it was started for has passed.
    Outdated,
}

/// A process that is about to execute a hook, and its process group. A test replaces it by a model.
pub(super) trait Group {
    /// From now on, the group dies with this process.
    fn arm(&mut self) -> io::Result<()>;
    /// Lets the hook begin.
    fn release(&mut self);
    /// Waits for a moment, and returns the hook's status if it has exited.
    fn poll(&mut self) -> io::Result<Option<ExitStatus>>;
    fn disarm(&mut self);
    /// Kills the group, and waits for the hook for a limited time.
    fn kill(&mut self);
}

/// Runs a hook until it exits, or until `reason_to_kill` returns an outcome.
pub(super) fn run(
    group: &mut impl Group,
    reason_to_kill: impl FnMut() -> Option<Outcome>,
) -> Outcome {
    let code = wait(group, reason_to_kill).and_then(|status| {
        // A hook that was killed has not finished, so its workers would overlap with the next
        // attempt.
        status
            .code()
            .ok_or_else(|| Outcome::Failed(format!("it was killed by a signal: {status}")))
    });
    match code {
        Ok(code) => {
            group.disarm();
            match code {
                0 => Outcome::Succeeded,
                NOT_EXECUTABLE => Outcome::Failed(format!(
                    "it exited with status {code}: it, or a command in it, cannot be executed"
                )),
                NOT_FOUND => Outcome::Failed(format!(
                    "it exited with status {code}: it, or a command in it, was not found"
                )),
                _ => Outcome::Failed(format!("it exited with status {code}")),
            }
        }
        Err(outcome) => {
            group.kill();
            outcome
        }
    }
}

fn wait(
    group: &mut impl Group,
    mut reason_to_kill: impl FnMut() -> Option<Outcome>,
) -> Result<ExitStatus, Outcome> {
    let failed = |error: io::Error| Outcome::Failed(error.to_string());
    group.arm().map_err(failed)?;
    group.release();
    loop {
        if let Some(status) = group.poll().map_err(failed)? {
            return Ok(status);
        }
        if let Some(outcome) = reason_to_kill() {
            return Err(outcome);
        }
    }
}

//! Runs one hook.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

/// The environment variables that a hook inherits. Others may contain secrets.
const INHERITED: [&str; 10] = [
    "PATH",
    "HOME",
    "USER",
    "LOGNAME",
    "SHELL",
    "LANG",
    "LC_ALL",
    "TZ",
    "TMPDIR",
    "XDG_RUNTIME_DIR",
];
/// The interval at which a running hook is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Debug)]
pub(crate) enum Outcome {
    Succeeded,
    Failed(String),
    /// It was killed, because the state that it was started for has passed.
    Outdated,
}

/// Runs a hook until it exits. Kills its process group after `timeout`, or when `outdated` returns true.
pub(crate) fn run(
    program: &Path,
    environment: Vec<(String, String)>,
    input: &str,
    timeout: Duration,
    mut outdated: impl FnMut() -> bool,
) -> Outcome {
    let began = Instant::now();
    let mut child = match spawn(program, environment, input) {
        Ok(child) => child,
        Err(error) => return Outcome::Failed(error.to_string()),
    };
    loop {
        match child.try_wait() {
            Ok(Some(status)) if status.success() => return Outcome::Succeeded,
            Ok(Some(status)) => return Outcome::Failed(describe(status)),
            Ok(None) => {}
            Err(error) => return Outcome::Failed(error.to_string()),
        }
        if outdated() {
            kill(&mut child);
            return Outcome::Outdated;
        }
        if began.elapsed() >= timeout {
            kill(&mut child);
            return Outcome::Failed(format!("it took longer than {timeout:?}"));
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn spawn(program: &Path, environment: Vec<(String, String)>, input: &str) -> io::Result<Child> {
    let inherited = INHERITED
        .iter()
        .filter_map(|name| Some((*name, std::env::var_os(name)?)));
    let mut hook = Command::new(program);
    hook.env_clear()
        .envs(inherited)
        .envs(environment)
        .stdin(Stdio::piped())
        .process_group(0);
    let mut child = crate::allocator::with_inherited_setting(|| hook.spawn())?;
    if let Some(mut stdin) = child.stdin.take() {
        // The line fits into the pipe's buffer, so this does not block if the hook never reads it.
        let _ = stdin.write_all(input.as_bytes());
    }
    Ok(child)
}

fn kill(child: &mut Child) {
    // The process has not been reaped, so its pid cannot have been reused.
    let _ = kill_process_group(Pid::from_child(child), Signal::KILL);
    let _ = child.wait();
}

fn describe(status: ExitStatus) -> String {
    match status.code() {
        Some(code) => format!("it exited with status {code}"),
        None => format!("it was killed by a signal: {status}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(600);

    fn shell(script: &str, timeout: Duration, outdated: bool) -> Outcome {
        let dir = tempfile::tempdir().expect("a directory");
        let program = dir.path().join("hook");
        // Write the script from another process, because a file that this process has open for writing cannot be executed.
        let write = "printf '#!/bin/sh\\n%s\\n' \"$1\" > \"$0\" && chmod 700 \"$0\"";
        let written = Command::new("sh")
            .args(["-c", write])
            .args([program.as_os_str(), script.as_ref()])
            .status();
        assert!(written.expect("a shell").success());
        let environment = vec![("RAFT_TERM".to_owned(), "7".to_owned())];
        run(&program, environment, "{}\n", timeout, || outdated)
    }

    #[test]
    fn a_hook_has_a_clean_environment_and_a_line_of_input() {
        let script = "read line && test \"$line\" = '{}' && test $RAFT_TERM = 7 && test -n \"$PATH\" \
                      && test -z \"$CARGO_MANIFEST_DIR\"";
        let outcome = shell(script, TEST_TIMEOUT, false);
        assert!(matches!(outcome, Outcome::Succeeded), "{outcome:?}");
    }

    #[test]
    fn a_hook_that_times_out_is_killed_with_its_children() {
        let dir = tempfile::tempdir().expect("a directory");
        let lock = dir.path().join("lock");
        let file = std::fs::File::create(&lock).expect("a file");
        // The child inherits the lock, and holds it for as long as it lives.
        let script = format!("exec 9>{lock:?}; flock 9; sleep 100 >&- 2>&- & wait");
        let outcome = shell(&script, Duration::from_secs(1), false);
        assert!(matches!(outcome, Outcome::Failed(_)), "{outcome:?}");
        let mut attempts = (0..3_000).inspect(|_| std::thread::sleep(Duration::from_millis(10)));
        assert!(attempts.any(|_| file.try_lock().is_ok()));
    }

    #[test]
    fn failures_timeouts_and_outdated_hooks_are_distinguished() {
        let failed = |outcome| match outcome {
            Outcome::Failed(reason) => reason,
            outcome => panic!("{outcome:?}"),
        };
        assert!(failed(shell("exit 3", TEST_TIMEOUT, false)).contains("status 3"));
        assert!(failed(shell("kill -9 $$", TEST_TIMEOUT, false)).contains("signal"));
        let hangs = shell("sleep 10000 & wait", Duration::from_millis(20), false);
        assert!(failed(hangs).contains("longer"));
        let outcome = shell("sleep 10000", TEST_TIMEOUT, true);
        assert!(matches!(outcome, Outcome::Outdated), "{outcome:?}");
        let missing = run(
            Path::new("/no/such/hook"),
            Vec::new(),
            "",
            TEST_TIMEOUT,
            || false,
        );
        assert!(failed(missing).contains("No such file"));
    }
}

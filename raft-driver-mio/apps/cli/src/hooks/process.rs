//! The process of a hook. Only Linux has a tripwire, so on other systems a hook can outlive its
//! node.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

use super::run::Group;
#[cfg(target_os = "linux")]
use crate::tripwire::{self, Tripwire};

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
/// The interval at which a running hook is polled. Its thread must also notice a timeout or a
/// change of the leadership, so it cannot block on the process. Starting a script takes about as
/// long.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long to wait for a killed hook. SIGKILL cannot end a process that is blocked on a device,
/// and does not reach one of another user.
const KILL_TIME: Duration = Duration::from_secs(1);

pub(super) struct Process {
    child: Child,
    input: String,
    #[cfg(target_os = "linux")]
    tripwire: Option<Tripwire>,
}

impl Process {
    pub(super) fn spawn(
        program: &Path,
        environment: Vec<(String, String)>,
        input: String,
    ) -> Result<Process, String> {
        // Only the shim touches the hook's file, which may be on a share that hangs.
        let inherited = INHERITED
            .iter()
            .filter_map(|name| Some((*name, std::env::var_os(name)?)));
        let mut hook = command(program);
        hook.env_clear()
            .envs(inherited)
            .envs(environment)
            .stdin(Stdio::piped())
            .process_group(0);
        let child = crate::allocator::with_inherited_setting(|| hook.spawn());
        Ok(Process {
            child: child.map_err(|error| error.to_string())?,
            input,
            #[cfg(target_os = "linux")]
            tripwire: None,
        })
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Reaps the hook if it has exited.
    pub(super) fn is_alive(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }
}

#[cfg(target_os = "linux")]
fn command(program: &Path) -> Command {
    super::shim::command(program)
}

#[cfg(not(target_os = "linux"))]
fn command(program: &Path) -> Command {
    Command::new(program)
}

impl Group for Process {
    fn arm(&mut self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        {
            self.tripwire = Some(Tripwire::arm(Pid::from_child(&self.child))?);
        }
        Ok(())
    }

    fn release(&mut self) {
        if let Some(mut stdin) = self.child.stdin.take() {
            #[cfg(target_os = "linux")]
            tripwire::release(&mut stdin);
            // The line fits into the pipe's buffer, so this does not block if the hook never reads
            // it.
            let _ = stdin.write_all(self.input.as_bytes());
        }
    }

    fn poll(&mut self) -> io::Result<Option<ExitStatus>> {
        thread::sleep(POLL_INTERVAL);
        self.child.try_wait()
    }

    fn disarm(&mut self) {
        #[cfg(target_os = "linux")]
        self.tripwire.take().into_iter().for_each(Tripwire::disarm);
    }

    fn kill(&mut self) {
        // The id cannot be reused while the group has a process, and the hook was reaped at most a
        // moment ago.
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let deadline = Instant::now() + KILL_TIME;
        while self.is_alive() && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
    }
}

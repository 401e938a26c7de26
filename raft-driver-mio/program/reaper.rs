//! PID 1 in a container inherits all orphans, and must reap them.
//!
//! A member cannot do that itself: it would consume the exit statuses of its own hooks, and `raft exec` would mistake the orphans for
//! descendants of its child and kill them. So PID 1 only reaps, and runs the member as its child.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::{env, io};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;

/// Runs this command again as a child, forwards signals to it, and returns its exit status.
pub(crate) fn run(subcommand: &str, failure: u8) -> ExitCode {
    reap().unwrap_or_else(|error| {
        let remedy = "start it under an init process, for example with docker run --init";
        crate::output::print_last_error(
            subcommand,
            format!("cannot start the member from PID 1: {error}: {remedy}"),
        );
        ExitCode::from(failure)
    })
}

fn reap() -> io::Result<ExitCode> {
    let mut signals = Signals::new([SIGCHLD, SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2])?;
    let child = spawn()?;
    loop {
        while let Some((ended, status)) = wait(WaitOptions::NOHANG)? {
            if ended == child {
                let killed = status.terminating_signal().map(|signal| 128 + signal);
                return Ok(ExitCode::from(
                    status.exit_status().or(killed).unwrap_or(1) as u8
                ));
            }
        }
        let received = signals.wait().filter(|signal| *signal != SIGCHLD);
        for signal in received.filter_map(Signal::from_named_raw) {
            kill_process(child, signal)?;
        }
    }
}

fn spawn() -> io::Result<Pid> {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    // There may be no /proc.
    let mut command = Command::new(env::current_exe().unwrap_or_else(|_| name.clone().into()));
    // In this process's group, the member would receive Ctrl-C twice, and so exit without transferring leadership.
    command.arg0(name).args(arguments).process_group(0);
    if env::var_os("WATCHDOG_PID").is_some_and(|pid| pid == "1") {
        command.env_remove("WATCHDOG_PID");
    }
    command.spawn().map(|child| Pid::from_child(&child))
}

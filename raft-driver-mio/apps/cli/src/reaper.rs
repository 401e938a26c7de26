//! PID 1 in a container is special in two ways: the kernel drops the signals for which it has no
//! handler, and it inherits all orphans, which it must reap.
//!
//! A member cannot reap them itself: it would consume the exit statuses of its own hooks, and
//! `raft exec` would mistake the orphans for descendants of its child and kill them. So PID 1 only
//! reaps, and runs the member as its child.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::{env, io};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::Signals;

/// The signals that an operator sends, each of which terminates an ordinary process by default.
const TERMINATING: [i32; 6] = [SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2];

/// The process group of the child.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Group {
    /// In this process's group, a member would receive Ctrl-C twice, and so exit without
    /// transferring leadership.
    Own,
    /// Only the foreground group may read from the terminal.
    Shared,
}

/// For a command without children: a signal makes it exit with the status that a shell would report
/// for an ordinary process.
pub(crate) fn exit_on_signals() {
    for signal in TERMINATING {
        let always = Arc::new(true.into());
        // Without the handler, the command still does its work.
        let _ = signal_hook::flag::register_conditional_shutdown(signal, 128 + signal, always);
    }
}

/// Runs this command again as a child, forwards signals to it, and returns its exit status.
pub(crate) fn run(subcommand: &str, group: Group, failure: u8) -> ExitCode {
    reap(group).unwrap_or_else(|error| {
        let remedy = "start it under an init process, for example with docker run --init";
        crate::output::print_last_error(
            subcommand,
            format!("cannot start a child process from PID 1: {error}: {remedy}"),
        );
        ExitCode::from(failure)
    })
}

fn reap(group: Group) -> io::Result<ExitCode> {
    let mut signals = Signals::new(TERMINATING.iter().chain(&[SIGCHLD]))?;
    let child = spawn(group)?;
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

fn spawn(group: Group) -> io::Result<Pid> {
    let mut arguments = env::args_os();
    let name = arguments.next().unwrap_or_default();
    // There may be no /proc.
    let mut command = Command::new(env::current_exe().unwrap_or_else(|_| name.clone().into()));
    command.arg0(name).args(arguments);
    if group == Group::Own {
        command.process_group(0);
    }
    if env::var_os("WATCHDOG_PID").is_some_and(|pid| pid == "1") {
        command.env_remove("WATCHDOG_PID");
    }
    crate::allocator::with_inherited_setting(|| command.spawn())
        .map(|child| Pid::from_child(&child))
}

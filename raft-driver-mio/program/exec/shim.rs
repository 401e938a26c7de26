//! The shim arranges to be killed when its parent dies, and then executes the command.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

use super::cgroup::Quota;
use super::exit::FAILED;
use super::throttling;
use crate::executable::ExecError;
use crate::system_call::failed;

/// Executes a command that is killed when its parent dies.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The keeper's process id
    parent: i32,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(crate) fn run(args: Args) -> ExitCode {
    if let Err(error) = set_parent_process_death_signal(Some(Signal::KILL)) {
        let explain = failed(
            "prctl(PR_SET_PDEATHSIG)",
            "kill the child if the keeper dies",
        );
        crate::output::print_last_error("exec", explain(error));
        return ExitCode::from(FAILED);
    }
    // The keeper may have died before the death signal was set.
    if getppid() != Pid::from_raw(args.parent) {
        return ExitCode::from(FAILED);
    }
    let Some((program, arguments)) = args.command.split_first() else {
        return ExitCode::from(FAILED);
    };
    if let Some(quota) = Quota::find() {
        throttling::restrict(&quota);
    }
    let exec = || Command::new(program).args(arguments).exec();
    let error = ExecError::new(program, crate::allocator::with_inherited_setting(exec));
    crate::output::print_last_error("exec", &error);
    ExitCode::from(error.status())
}

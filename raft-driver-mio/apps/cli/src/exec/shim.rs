//! The shim arranges to be killed when its parent dies, waits until the keeper has armed its
//! [tripwire](crate::tripwire), and then executes the command.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};

use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};
use rustix::thread::set_no_new_privs;

use super::cgroup::Quota;
use super::exit::FAILED;
use super::{privileges, throttling};
use crate::executable::ExecError;
use crate::system_call::failed;

/// Executes a command that is killed when its parent dies.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The keeper's process id
    parent: i32,
    /// Keep the command from gaining privileges
    #[arg(long)]
    no_new_privs: bool,
    /// The command and its arguments
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

pub(crate) fn run(args: Args) -> ExitCode {
    if let Err(error) = restrict(&args) {
        crate::output::print_last_error("exec", error);
        return ExitCode::from(FAILED);
    }
    // The keeper may have died before the death signal was set.
    if getppid() != Pid::from_raw(args.parent) || !crate::tripwire::wait_until_armed() {
        return ExitCode::from(FAILED);
    }
    let Some((program, arguments)) = args.command.split_first() else {
        return ExitCode::from(FAILED);
    };
    if let Some(quota) = Quota::find() {
        throttling::restrict(&quota);
    }
    let mut command = Command::new(program);
    let exec = || command.args(arguments).stdin(Stdio::null()).exec();
    let error = ExecError::new(program, crate::allocator::with_inherited_setting(exec));
    crate::output::print_last_error("exec", &error);
    ExitCode::from(error.status())
}

fn restrict(args: &Args) -> std::io::Result<()> {
    // Unlike the tripwire, this follows a command that moves into another process group.
    set_parent_process_death_signal(Some(Signal::KILL)).map_err(failed(
        "prctl(PR_SET_PDEATHSIG)",
        "kill the child if the keeper dies",
    ))?;
    if args.no_new_privs {
        set_no_new_privs(true)
            .map_err(failed("prctl(PR_SET_NO_NEW_PRIVS)", privileges::PURPOSE))?;
    }
    Ok(())
}

//! The shim executes a hook once the node has armed its [tripwire](crate::tripwire).
//!
//! The node could do without it by forking, but copying the page tables of a large store would
//! stall it.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

use crate::exec::CURRENT_EXE;
use crate::executable::ExecError;

/// Executes a hook for the node that is connected to standard input.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The hook's executable
    #[arg(last = true, required = true)]
    program: OsString,
}

pub(super) fn command(program: &Path) -> Command {
    // `raft node` also runs without /proc.
    let name = std::env::args_os().next();
    let name = name.filter(|_| !Path::new(CURRENT_EXE).exists());
    let mut shim = Command::new(name.unwrap_or(CURRENT_EXE.into()));
    shim.arg0("raft").args(["node-hook", "--"]).arg(program);
    shim
}

pub(crate) fn run(args: Args) -> ExitCode {
    if !crate::tripwire::wait_until_armed() {
        return ExitCode::FAILURE;
    }
    let exec = || Command::new(&args.program).exec();
    let error = ExecError::new(
        &args.program,
        crate::allocator::with_inherited_setting(exec),
    );
    crate::output::print_last_error("node", &error);
    ExitCode::from(error.status())
}

//! The `raft` binary: runs a cluster member, and provides the commands that operate a cluster.

mod allocator;
mod ask;
mod backoff;
mod check_config;
mod definition;
mod demo;
#[cfg(target_os = "linux")]
mod exec;
mod executable;
#[cfg(target_os = "linux")]
mod failover;
mod fence;
mod help;
mod hold;
mod hooks;
mod input;
mod keygen;
mod kv;
mod man;
mod member;
mod node;
mod notification;
mod output;
mod polling;
mod reaper;
mod recover;
mod reload;
#[cfg(target_os = "linux")]
mod sys;
mod system_call;
mod tls;
#[cfg(target_os = "linux")]
mod tripwire;
mod verify;
mod wording;

use std::io::IsTerminal;
use std::process::ExitCode;

use ask::{compare, confirm_copy, leader, members, pause, status, transfer, watch};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use definition::{command, parser};
use reaper::Group;

/// Run a Raft cluster that keeps a command running on exactly one host, and serves a replicated
/// key/value store
#[derive(Debug, Parser)]
#[command(name = "raft", version, propagate_version = true, max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Node(Box<node::Args>),
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    NodeHook(hooks::shim::Args),
    #[cfg(target_os = "linux")]
    Exec(Box<exec::Args>),
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    ExecKeeper(exec::KeeperArgs),
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    ExecProgram(exec::ProgramArgs),
    #[cfg(target_os = "linux")]
    #[command(hide = true)]
    SendTransfer(failover::unit::Args),
    Keygen(keygen::Args),
    CheckConfig(Box<check_config::Args>),
    Status(status::Args),
    Leader(leader::LeaderArgs),
    IsLeader(leader::IsLeaderArgs),
    Watch(watch::WatchArgs),
    Wait(watch::WaitArgs),
    Members(members::MembersArgs),
    Add(members::AddArgs),
    Promote(members::PromoteArgs),
    Remove(members::RemoveArgs),
    Replace(members::ReplaceArgs),
    Recover(recover::Args),
    ConfirmCopy(confirm_copy::Args),
    Transfer(transfer::TransferArgs),
    StepDown(transfer::StepDownArgs),
    Pause(pause::PauseArgs),
    Resume(pause::ResumeArgs),
    Reload(reload::Args),
    Fence(fence::Args),
    Kv(kv::Args),
    Backup(kv::backup::BackupArgs),
    Restore(kv::backup::RestoreArgs),
    Verify(verify::Args),
    Compare(compare::Args),
    Demo(demo::Args),
    Man(man::ManArgs),
    Completions(man::CompletionsArgs),
}

fn main() -> ExitCode {
    allocator::configure();
    #[cfg(target_os = "linux")]
    raft_driver_mio::driver::TransferSender::run_if_spawned();
    definition::set(Cli::command);
    let parsed = parser().try_get_matches();
    let subcommand = match parsed.and_then(|matches| Cli::from_arg_matches(&matches)) {
        Ok(cli) => cli.command,
        Err(error) => return print_help_or_error(&error),
    };
    match std::process::id() {
        1 => run_as_process_1(subcommand),
        _ => run(subcommand),
    }
}

fn run_as_process_1(subcommand: Command) -> ExitCode {
    match subcommand {
        Command::Node(_) => reaper::run("node", Group::Own, 1),
        #[cfg(target_os = "linux")]
        Command::Exec(_) => reaper::run("exec", Group::Own, 125),
        // CMD replaces the process, which removes its signal handlers.
        Command::Fence(_) => reaper::run("fence", Group::Shared, 125),
        // It handles signals itself, and stops its nodes first.
        Command::Demo(_) => run(subcommand),
        _ => {
            reaper::exit_on_signals();
            run(subcommand)
        }
    }
}

fn run(subcommand: Command) -> ExitCode {
    match subcommand {
        Command::Node(_) => node::run(),
        #[cfg(target_os = "linux")]
        Command::NodeHook(args) => hooks::shim::run(args),
        #[cfg(target_os = "linux")]
        Command::Exec(args) => exec::run(*args),
        #[cfg(target_os = "linux")]
        Command::ExecKeeper(args) => exec::keep(args),
        #[cfg(target_os = "linux")]
        Command::ExecProgram(args) => exec::become_program(args),
        #[cfg(target_os = "linux")]
        Command::SendTransfer(_) => failover::unit::run(),
        Command::Keygen(args) => keygen::run(args),
        Command::CheckConfig(args) => check_config::run(*args),
        Command::Status(args) => status::run(args),
        Command::Leader(args) => leader::leader(args),
        Command::IsLeader(args) => leader::is_leader(args),
        Command::Watch(args) => watch::watch(args),
        Command::Wait(args) => watch::wait(args),
        Command::Members(args) => members::members(args),
        Command::Add(args) => members::add(args),
        Command::Promote(args) => members::promote(args),
        Command::Remove(args) => members::remove(args),
        Command::Replace(args) => members::replace(args),
        Command::Recover(args) => recover::run(args),
        Command::Transfer(args) => transfer::transfer(args),
        Command::StepDown(args) => transfer::step_down(args),
        Command::Pause(args) => pause::pause(args),
        Command::Resume(args) => pause::resume(args),
        Command::ConfirmCopy(args) => confirm_copy::run(args),
        Command::Reload(args) => reload::run(args),
        Command::Fence(args) => fence::run(args),
        Command::Kv(args) => kv::run(args),
        Command::Backup(args) => kv::backup::backup(args),
        Command::Restore(args) => kv::backup::restore(args),
        Command::Verify(args) => verify::run(args),
        Command::Compare(args) => compare::run(args),
        Command::Demo(args) => demo::run(args),
        Command::Man(args) => man::man(args, command()),
        Command::Completions(args) => man::completions(args, command()),
    }
}

/// Prints the help or a usage error. An error exits with status 2, or with 125 for subcommands that
/// pass through the status of another command.
fn print_help_or_error(error: &clap::Error) -> ExitCode {
    let subcommand = std::env::args_os().nth(1);
    let is_member = subcommand
        .as_ref()
        .is_some_and(|name| name == "node" || name == "exec");
    if is_member && error.use_stderr() && !std::io::stderr().is_terminal() {
        output::print_or_give_up(&error.to_string());
    } else {
        // This fails if the output is closed.
        let _ = error.print();
    }
    match subcommand {
        _ if !error.use_stderr() => ExitCode::SUCCESS,
        Some(subcommand) if subcommand == "exec" || subcommand == "fence" => ExitCode::from(125),
        Some(_) | None => ExitCode::from(2),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_defined_without_conflicts() {
        command().debug_assert();
    }

    /// The rest of the help is wrapped by clap.
    #[test]
    fn the_notes_in_the_help_fit_into_80_columns() {
        let cli = command();
        for command in cli.get_subcommands().chain([&cli]) {
            let notes = command
                .get_after_long_help()
                .or(command.get_after_help())
                .map(ToString::to_string);
            for line in notes.unwrap_or_default().lines() {
                assert!(line.chars().count() <= 80, "{}: {line}", command.get_name());
            }
        }
    }

    #[test]
    fn variables_of_options_and_of_hooks_are_known() {
        for (variable, known) in [
            ("RAFT_PEER", true),
            ("RAFT_ONCE", true),
            ("RAFT_HOOK", true),
            ("RAFT_PEERS", false),
            ("RAFT_INIT", false),
        ] {
            assert_eq!(definition::is_known_variable(variable), known, "{variable}");
        }
    }
}

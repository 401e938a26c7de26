//! The definition of the whole command line. Each subcommand needs the options of all others,
//! because they share one configuration file and one environment.

use std::sync::OnceLock;

use clap::{Arg, ArgAction, Command};

use crate::notification::VARIABLES;
use crate::{help, input};

static SUBCOMMANDS: OnceLock<fn() -> Command> = OnceLock::new();

/// Receives the definition from `main`, so that no subcommand has to import the others.
pub(crate) fn set(subcommands: fn() -> Command) {
    SUBCOMMANDS.get_or_init(|| subcommands);
}

/// The definition of the command line.
pub(crate) fn command() -> Command {
    let adjust = |option: Arg| match option.get_action() {
        ArgAction::SetTrue => option.hide_env_values(true).value_parser(input::switch),
        _ => option.hide_env_values(true),
    };
    #[cfg(test)]
    set(<crate::Cli as clap::CommandFactory>::command);
    let subcommands = SUBCOMMANDS.get().expect("main defines them first");
    help::grouped(
        subcommands().mut_subcommands(|command| help::shortened(command.mut_args(adjust))),
    )
}

/// The command line definition, ignoring environment variables that are empty, as they are in an
/// unfilled template.
pub(crate) fn parser() -> Command {
    let adjust = |option: Arg| match option.get_env().and_then(std::env::var_os) {
        // An empty fencing token is an error, which `raft fence` reports.
        Some(value)
            if value.as_encoded_bytes().trim_ascii().is_empty() && option.get_id() != "term" =>
        {
            option.env(None)
        }
        _ => option,
    };
    command().mut_subcommands(|command| command.mut_args(adjust))
}

/// Whether this environment variable belongs to an option, or is passed to hooks.
pub(crate) fn is_known_variable(variable: &str) -> bool {
    let cli = command();
    let mut options = cli.get_subcommands().flat_map(Command::get_arguments);
    VARIABLES.contains(&variable)
        || options.any(|option| option.get_env().is_some_and(|env| env == variable))
}

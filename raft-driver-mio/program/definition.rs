//! The options of all subcommands. Each subcommand needs them, because all share one file and one environment.

use std::sync::OnceLock;

use clap::{Arg, ArgAction, Command};

use crate::input;
use crate::notification::VARIABLES;

static SUBCOMMANDS: OnceLock<fn() -> Command> = OnceLock::new();

/// Takes the subcommands from `main`, so that none of them imports the others.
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
    subcommands().mut_subcommands(|command| command.mut_args(adjust))
}

/// The command line without the variables that are empty, as in a template that was not filled in.
pub(crate) fn parser() -> Command {
    let adjust = |option: Arg| match option.get_env().and_then(std::env::var_os) {
        // An empty fencing token is a mistake, and raft fence names it.
        Some(value)
            if value.as_encoded_bytes().trim_ascii().is_empty() && option.get_id() != "term" =>
        {
            option.env(None)
        }
        _ => option,
    };
    command().mut_subcommands(|command| command.mut_args(adjust))
}

/// Whether an option or a hook has this variable.
pub(crate) fn knows_variable(variable: &str) -> bool {
    let cli = command();
    let mut options = cli.get_subcommands().flat_map(Command::get_arguments);
    VARIABLES.contains(&variable)
        || options.any(|option| option.get_env().is_some_and(|env| env == variable))
}

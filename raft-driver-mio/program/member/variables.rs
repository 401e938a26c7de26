//! Warns of misspelt variables of the environment: the option that they should set would silently keep its default.

use clap::Command;
use raft_core::NodeId;
use tracing::warn;

use crate::notification::VARIABLES;

pub(crate) fn warn_of_unknown(node: NodeId) {
    for (name, _) in std::env::vars_os() {
        let variable = &*name.to_string_lossy();
        if variable.starts_with("RAFT_") && !is_known(variable) {
            let remedy = "correct the name, or remove the variable: see raft help node";
            warn!(event = "unknown_variable", node = node.0, variable, remedy);
        }
    }
}

fn is_known(variable: &str) -> bool {
    let cli = crate::command();
    let mut options = cli.get_subcommands().flat_map(Command::get_arguments);
    VARIABLES.contains(&variable)
        || options.any(|option| option.get_env().is_some_and(|env| env == variable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_options_and_of_hooks_are_known() {
        for (variable, known) in [
            ("RAFT_PEER", true),
            ("RAFT_ONCE", true),
            ("RAFT_HOOK", true),
            ("RAFT_PEERS", false),
            ("RAFT_INIT", false),
        ] {
            assert_eq!(is_known(variable), known, "{variable}");
        }
    }
}

//! Warns about misspelled environment variables, whose options would otherwise silently keep their
//! defaults.

use raft_core::NodeId;
use tracing::warn;

use crate::definition::is_known_variable;

pub(crate) fn warn_about_unknown(node: NodeId) {
    for (name, _) in std::env::vars_os() {
        let variable = &*name.to_string_lossy();
        if variable.starts_with("RAFT_") && !is_known_variable(variable) {
            let remedy =
                "correct the name, or remove the variable: see raft help node and raft help exec";
            warn!(event = "unknown_variable", node = node.0, variable, remedy);
        }
    }
}

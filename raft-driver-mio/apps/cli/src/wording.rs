//! Rewords the remedies of a running node for an operator.
//!
//! A remedy in the library names a setting or a method, because a program that embeds it has
//! neither our options nor our commands. Such remedies reach this binary as text, also from other
//! processes: in the status of an embedded node, and in the responses of other members. So the
//! names are replaced just before the text is printed. `tests/messages.rs` checks that every name
//! is covered.
//!
//! The commands work on any node, but an embedded one has no options. So its settings keep their
//! names.

use raft_driver_mio::Status;
use raft_driver_mio::error::Setting;

/// The program that runs the node which a text is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Runner {
    Binary,
    Application,
}

impl Runner {
    pub(crate) fn of(status: &Status) -> Runner {
        if status.embedded {
            Runner::Application
        } else {
            Runner::Binary
        }
    }
}

/// What is no [`Setting`], and the option or command that does the same. A name comes before any
/// other that it starts with.
const COMMANDS: [(&str, &str); 16] = [
    ("Start::Found", "--init"),
    ("Start::Join", "--join"),
    ("Handle::add_read_replica", "raft add --learner"),
    ("Handle::add_voter", "raft add"),
    ("Handle::confirm_copy", "raft confirm-copy"),
    ("Handle::failure", "its log"),
    ("Handle::promote_member", "raft promote"),
    ("Handle::remove_member", "raft remove"),
    ("Handle::replace_member", "raft replace"),
    ("Handle::status", "raft status"),
    ("Handle::unpause", "raft resume"),
    ("Keyring::write_new_with_id", "raft keygen --id N"),
    ("Keyring::write_new", "raft keygen"),
    ("LogStatus::members", "raft members"),
    ("Replicated::compare", "raft compare"),
    ("raft_driver_mio::recover", "raft recover"),
];

/// Each name of the library, and its replacement.
pub(crate) fn names() -> impl Iterator<Item = (String, String)> {
    // Only an application with a state machine of its own has these two.
    let settings = Setting::ALL
        .iter()
        .filter(|setting| !matches!(setting, Setting::MaxVersion | Setting::Dropped));
    let options = settings.map(|setting| (setting.to_string(), format!("--{}", setting.option())));
    options.chain(COMMANDS.map(|(name, command)| (name.to_owned(), command.to_owned())))
}

/// Replaces the library's names in `text`, which may be JSON, for a node of this binary.
pub(crate) fn for_operator(text: impl Into<String>) -> String {
    for_node(text.into(), Runner::Binary)
}

/// The same for any node.
pub(crate) fn for_node(mut text: String, runner: Runner) -> String {
    if has_names(&text) {
        for (name, replacement) in names() {
            if runner == Runner::Binary || !replacement.starts_with("--") {
                text = text.replace(&name, &replacement);
            }
        }
    }
    text
}

pub(crate) fn has_names(text: &str) -> bool {
    text.contains("::")
}

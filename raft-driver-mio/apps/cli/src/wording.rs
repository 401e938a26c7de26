//! Rewords the library's messages for an operator.
//!
//! A remedy in the library names a setting or a method, because a program that embeds it has neither our options nor our commands. Such
//! messages reach this binary as text: in errors, log events, the status and the responses of other nodes. So the names are replaced in
//! the text, just before it is printed or sent on the control socket.
//! `tests/messages.rs` checks that the table covers every name.

/// The name in the library, and the option or command that does the same. A name comes before any other that it starts with.
pub(crate) const NAMES: [(&str, &str); 28] = [
    ("Start::Auto", "--auto"),
    ("Start::Found", "--init"),
    ("Start::Join", "--join"),
    ("Settings::alone", "--alone"),
    ("Settings::auto_scale", "--auto-scale"),
    ("Settings::insecure", "--insecure"),
    ("Settings::keys", "--key-file"),
    ("Settings::kill_delay", "--kill-delay"),
    ("Settings::learners", "--learners"),
    ("Settings::peers", "--peer"),
    ("Settings::prefer", "--prefer"),
    ("Settings::take_back", "--take-back"),
    ("Settings::tcp", "--tcp"),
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
    ("Options::election_timeout", "--election-timeout"),
    ("Replicated::compare", "raft compare"),
    ("raft_driver_mio::recover", "raft recover"),
];

/// Replaces the library's names in `text`, which may be JSON.
pub(crate) fn for_operator(text: impl Into<String>) -> String {
    let mut text = text.into();
    if text.contains("::") {
        for (name, replacement) in NAMES {
            text = text.replace(name, replacement);
        }
    }
    text
}

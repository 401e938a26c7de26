//! Printing that, unlike `println!`, does not panic if the output is closed.

use std::fmt::Display;
use std::io::Write;

/// Prints `text` to standard output. Returns false if that is closed, as after `| head`.
pub(crate) fn print(text: impl AsRef<[u8]>) -> bool {
    let mut out = std::io::stdout();
    let written = out.write_all(text.as_ref());
    written.and_then(|()| out.flush()).is_ok()
}

/// Prints an error to standard error, unless that is closed.
pub(crate) fn print_error(subcommand: &str, error: impl Display) {
    let _ = writeln!(std::io::stderr(), "raft {subcommand}: {error}");
}

//! Output that may have no reader.

use std::fmt::Display;
use std::io::Write;

/// Prints `text` on standard output. False if nobody reads it any more, as after `| head`.
pub(crate) fn print(text: impl AsRef<[u8]>) -> bool {
    let mut out = std::io::stdout();
    let written = out.write_all(text.as_ref());
    written.and_then(|()| out.flush()).is_ok()
}

/// Prints an error on standard error, if anybody still reads it.
pub(crate) fn complain(subcommand: &str, error: impl Display) {
    let _ = writeln!(std::io::stderr(), "raft {subcommand}: {error}");
}

//! Reports a test that cannot run on this machine.

use std::io::Write;

/// Says that the current test, or a part of it, is skipped. `.ci/skips` checks for itself whether
/// `need` is missing, and must know it.
pub fn skip(need: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    // Unlike `eprintln`, this is shown for a test that passes. A single write keeps the line whole.
    let _ = std::io::stderr().write_all(format!("SKIPPED: {test} needs {need}\n").as_bytes());
}

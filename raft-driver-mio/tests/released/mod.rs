//! Data and programs of earlier releases keep working.

mod bytes;
mod directories;
mod moved;
mod names;

use std::path::{Path, PathBuf};

/// A file that release c35adea wrote. Never write it again: a test that fails on it has found a break.
fn frozen(name: &str) -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    tests.join("released/c35adea").join(name)
}

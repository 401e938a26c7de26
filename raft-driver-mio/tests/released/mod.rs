//! Data and code written for earlier releases keep working.

mod bytes;
mod directories;
mod moved;
mod names;
mod pages;
mod storage;

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// A release, by the name of the folder with its files.
#[derive(Clone, Copy, PartialEq)]
struct Release(&'static str);

const V0_1_0: Release = Release("c35adea");
const V0_1_1: Release = Release("53c85e9");

impl Release {
    /// A file that this release wrote. Never regenerate it: a test that fails on it has found an incompatibility.
    fn file(self, name: &str) -> PathBuf {
        let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        released.join(self.0).join(name)
    }
}

fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).expect("a copy");
        return;
    }
    let made = DirBuilder::new().mode(0o700).create(to);
    made.expect("a directory");
    for entry in from.read_dir().expect("a directory") {
        let name = entry.expect("an entry").file_name();
        copy(&from.join(&name), &to.join(&name));
    }
}

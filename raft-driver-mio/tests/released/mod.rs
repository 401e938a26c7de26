//! Data and code written for earlier releases keep working.

mod bytes;
mod database;
mod directories;
mod marks;
mod moved;
mod names;
mod packets;
mod pages;
mod start;
mod steps;
mod storage;
mod tables;

use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// A release, by the name of the folder with its files.
#[derive(Clone, Copy, PartialEq)]
struct Release(&'static str);

const V0_1_0: Release = Release("c35adea");
const V0_1_1: Release = Release("53c85e9");
const V0_1_2: Release = Release("4854c0a");
const V0_1_3: Release = Release("aba3093a");
const V0_1_4: Release = Release("894b54cf");

impl Release {
    /// A file that this release wrote. Never regenerate it: a test that fails on it has found an incompatibility.
    fn file(self, name: &str) -> PathBuf {
        let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released");
        released.join(self.0).join(name)
    }
}

/// Copies a stored file or directory. A file `NAME+N` becomes `NAME`, and gets back the N zeros that `.ci/freeze` cut from its end.
pub(crate) fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        let name = to.file_name().and_then(OsStr::to_str).expect("a name");
        let (name, zeros) = name.split_once('+').unwrap_or((name, "0"));
        let mut content = fs::read(from).expect("a file");
        content.extend(vec![0; zeros.parse().expect("a number")]);
        fs::write(to.with_file_name(name), content).expect("a copy");
        return;
    }
    let made = DirBuilder::new().mode(0o700).create(to);
    made.expect("a directory");
    for entry in from.read_dir().expect("a directory") {
        let name = entry.expect("an entry").file_name();
        copy(&from.join(&name), &to.join(&name));
    }
}

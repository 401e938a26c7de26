//! The files that each release wrote, from the archives in `raft-driver-mio/tests/released/`.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use crate::archive;

/// A release, with the files that it wrote in `VERSION.tar`.
#[derive(Clone, Copy, PartialEq)]
pub struct Release(pub &'static str);

pub const V0_1_0: Release = Release("0.1.0");
pub const V0_1_1: Release = Release("0.1.1");
pub const V0_1_2: Release = Release("0.1.2");
pub const V0_1_3: Release = Release("0.1.3");
pub const V0_1_4: Release = Release("0.1.4");
pub const V0_1_5: Release = Release("0.1.5");
pub const V0_1_6: Release = Release("0.1.6");
pub const V0_1_7: Release = Release("0.1.7");
pub const V0_1_8: Release = Release("0.1.8");
pub const V0_2_0: Release = Release("0.2.0");
pub const ALL: [Release; 10] = [
    V0_1_0, V0_1_1, V0_1_2, V0_1_3, V0_1_4, V0_1_5, V0_1_6, V0_1_7, V0_1_8, V0_2_0,
];

/// This release and all later ones.
pub fn since(first: Release) -> impl Iterator<Item = Release> {
    ALL.into_iter().skip_while(move |release| *release != first)
}

impl Release {
    /// Never regenerate an archive: a test that fails on it has found an incompatibility.
    pub fn archive(self) -> Vec<u8> {
        let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
        fs::read(released.join(format!("{}.tar", self.0))).expect("an archive")
    }

    pub fn files(self, folder: &str) -> Vec<(PathBuf, Vec<u8>)> {
        archive::files(&self.archive(), folder)
    }

    pub fn read(self, name: &str) -> Vec<u8> {
        archive::read(&self.archive(), name)
    }

    pub fn text(self, name: &str) -> String {
        String::from_utf8(self.read(name)).expect("a text")
    }

    pub fn unpack_file(self, name: &str, to: &Path) {
        fs::write(to, self.read(name)).expect("a copy");
    }

    /// Creates the directory `to`, with the contents of a stored folder.
    pub fn unpack(self, folder: &str, to: &Path) {
        let files = self.files(folder);
        assert!(!files.is_empty(), "{} has no folder {folder}", self.0);
        let mut builder = DirBuilder::new();
        builder.mode(0o700).create(to).expect("a new directory");
        for (path, content) in files {
            let path = to.join(path);
            let parent = path.parent().expect("a parent");
            builder.recursive(true).create(parent).expect("a directory");
            fs::write(path, content).expect("a copy");
        }
    }
}

/// Unpacks each release into a folder of its own in `directory`.
pub fn unpack_all(directory: &Path) {
    for release in ALL {
        release.unpack("", &directory.join(release.0));
    }
}

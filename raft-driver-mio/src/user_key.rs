//! The key of a node that was given none.
//!
//! Every user of a host can send to a port on loopback, and could so take the place of a member
//! that is down. All nodes of one user therefore share a private key file, which the first of them
//! creates. Nodes often start at the same moment, so that file appears complete or not at all, and
//! is never replaced.

use std::env;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::error::SettingsError;
use crate::keys::Keyring;
use crate::system;

/// The folder for the state of a user's programs, by the XDG Base Directory Specification.
const FOLDER_VARIABLE: &str = "XDG_STATE_HOME";
const NAME_IN_FOLDER: &str = "raft-key";
const NAME_IN_HOME: &str = ".raft-key";

/// The key file of the user who runs this process.
#[derive(Debug)]
pub(crate) struct UserKey {
    path: PathBuf,
    pub(crate) keys: Keyring,
}

impl UserKey {
    /// Reads the file, after creating it if there is none.
    pub(crate) fn load() -> Result<UserKey, SettingsError> {
        let path = locate().map_err(SettingsError::UserKey)?;
        let keys = read_or_create(&path).map_err(SettingsError::UserKey)?;
        Ok(UserKey { path, keys })
    }

    /// What to do about a peer that does not have this key.
    pub(crate) fn remedy(&self) -> String {
        format!(
            "this node was given no key, so it uses {}. Run all nodes with this release, as the \
             same user and with the same HOME and {FOLDER_VARIABLE}, or create a key with \
             Keyring::write_new and give it to every node with Settings::keys",
            self.path.display()
        )
    }
}

/// A relative path would give each working directory a key of its own, so it counts as none.
fn locate() -> Result<PathBuf, String> {
    let folder = env::var_os(FOLDER_VARIABLE).map(PathBuf::from);
    if let Some(folder) = folder.filter(|folder| folder.is_absolute()) {
        let path = folder.join(NAME_IN_FOLDER);
        return match system::create_private_folder(&folder) {
            Ok(()) => Ok(path),
            Err(error) => Err(cannot_create(&path, &error)),
        };
    }
    match env::home_dir().filter(|home| home.is_absolute()) {
        Some(home) => Ok(home.join(NAME_IN_HOME)),
        None => Err(format!("this user has no home for ~/{NAME_IN_HOME}")),
    }
}

fn read_or_create(path: &Path) -> Result<Keyring, String> {
    if fs::symlink_metadata(path).is_err() {
        Keyring::write_unless_present(path).map_err(|error| cannot_create(path, &error))?;
    }
    if system::is_planted(path) {
        return Err(format!("{} belongs to another user", path.display()));
    }
    Keyring::read(path).map_err(|error| error.to_string())
}

fn cannot_create(path: &Path, error: &io::Error) -> String {
    format!("{} cannot be created: {error}", path.display())
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::thread;

    use super::*;

    #[test]
    fn nodes_that_start_together_get_the_same_key() {
        const NODES: usize = 8;
        for _ in 0..20 {
            let home = testkit::directory();
            let path = home.path().join(NAME_IN_HOME);
            let barrier = Barrier::new(NODES);
            let start = || {
                barrier.wait();
                read_or_create(&path).expect("a key")
            };
            let keys = thread::scope(|scope| {
                let nodes = [(); NODES].map(|()| scope.spawn(start));
                nodes.map(|node| node.join().expect("no panic"))
            });
            let stored = Keyring::read(&path).expect("a private file");
            assert!(keys.iter().all(|key| *key == stored));
            assert_eq!(testkit::files(home.path()).len(), 1);
        }
    }

    #[test]
    fn an_invalid_file_is_reported_and_kept() {
        let home = testkit::directory();
        let path = home.path().join(NAME_IN_HOME);
        Keyring::write_new_password(&path).expect("a private file");
        let before = testkit::files(home.path());
        let error = read_or_create(&path).expect_err("no key");
        assert!(error.contains(NAME_IN_HOME), "{error}");
        assert_eq!(testkit::files(home.path()), before);
    }
}

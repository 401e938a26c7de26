//! Finds the originals of systemd credentials.
//!
//! `LoadCredential=` copies a file once, when the service starts, so reading the copy again never
//! shows a change. systemd does not say where a copy came from. A file counts as its original if it
//! has the same name in the unit's `ConfigurationDirectory=`, and had the same content at the
//! start.

use std::collections::BTreeMap;
use std::env::{split_paths, var_os};
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::input::file;

#[derive(Default)]
pub(super) struct Credentials {
    directory: Option<PathBuf>,
    /// By the path of the copy.
    originals: BTreeMap<PathBuf, PathBuf>,
}

impl Credentials {
    pub(super) fn of_service() -> Credentials {
        let directory = var_os("CREDENTIALS_DIRECTORY").filter(|directory| !directory.is_empty());
        let Some(directory) = directory.map(PathBuf::from) else {
            return Credentials::default();
        };
        let configuration = var_os("CONFIGURATION_DIRECTORY").unwrap_or_default();
        let text = |path: &Path| {
            path.is_file()
                .then(|| file::read_bytes(path).ok().map(Zeroizing::new))?
        };
        let copies = directory.read_dir().into_iter().flatten().flatten();
        let originals = copies.filter_map(|copy| {
            let candidates = split_paths(&configuration).filter(|path| path.is_absolute());
            let mut candidates = candidates.map(|path| path.join(copy.file_name()));
            let original = candidates.find(|path| {
                text(path).is_some_and(|content| Some(content) == text(&copy.path()))
            })?;
            Some((copy.path(), original))
        });
        Credentials {
            originals: originals.collect(),
            directory: Some(directory),
        }
    }

    /// The original of a credential, or else `path` itself.
    pub(super) fn original(&self, path: PathBuf) -> PathBuf {
        self.originals.get(&path).cloned().unwrap_or(path)
    }

    /// The error for a reload, if `path` is a copy.
    pub(super) fn stale(&self, path: &Path) -> Option<String> {
        let name = path.strip_prefix(self.directory.as_ref()?).ok()?.display();
        Some(format!(
            "the credential `{name}` cannot be reloaded, because systemd copies it only at the start: restart the node. To avoid that \
             next time, first let the service read the original in its ConfigurationDirectory=, for the packaged unit with \
             `chgrp raft /etc/raft/{name} && chmod 640 /etc/raft/{name}`"
        ))
    }
}

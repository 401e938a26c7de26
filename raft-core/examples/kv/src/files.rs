//! The real data directory. The checker cannot see these calls, so they contain no logic.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use kv_example::Result;
use kv_example::storage::Directory;

#[derive(Clone)]
pub(crate) struct Files(pub(crate) PathBuf);

/// Keeps a second process out of the directory, until the returned file is closed.
pub(crate) fn lock(directory: &Path) -> Result<File> {
    let path = directory.join("lock");
    let file = File::create(&path)
        .map_err(|error| format!("cannot create {}: {error}", path.display()))?;
    file.try_lock().map_err(|error| {
        format!(
            "cannot lock {}, which another node may be using: {error}",
            path.display()
        )
    })?;
    Ok(file)
}

impl Directory for Files {
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.0.join(name))
    }

    fn create(&self, name: &str) -> io::Result<()> {
        File::create(self.0.join(name)).map(drop)
    }

    fn append_durably(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut file = File::options().append(true).open(self.0.join(name))?;
        file.write_all(bytes)?;
        file.sync_data()
    }

    fn rename_durably(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.0.join(from), self.0.join(to))?;
        let mut options = File::options();
        // Windows needs write access and FILE_FLAG_BACKUP_SEMANTICS to sync a directory.
        #[cfg(windows)]
        std::os::windows::fs::OpenOptionsExt::custom_flags(options.write(true), 0x0200_0000);
        options.read(true).open(&self.0)?.sync_all()
    }
}

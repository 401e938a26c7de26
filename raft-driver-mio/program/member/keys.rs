//! Reads the file of `--key-file`.

use std::path::Path;

use raft_driver_mio::Keyring;

const DIRECTORY: &str = "CREDENTIALS_DIRECTORY";

/// Reads a key file, which may be a systemd credential.
pub(crate) fn read(path: &Path) -> Result<Keyring, String> {
    let path = crate::input::path::expand("key-file", path)?;
    let directory = std::env::var_os(DIRECTORY);
    let is_credential = directory.is_some_and(|directory| path.starts_with(directory));
    let keys = if is_credential {
        Keyring::read_credential(&path)
    } else {
        Keyring::read(&path)
    };
    keys.map_err(|error| error.to_string())
}

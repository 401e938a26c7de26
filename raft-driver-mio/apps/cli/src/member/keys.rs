//! Reads the file of `--key-file`.

use std::path::Path;

use raft_driver_mio::{Keyring, input};

pub(crate) fn read(path: &Path) -> Result<Keyring, String> {
    input::read_keys(&crate::input::path::expand("key-file", path)?)
}

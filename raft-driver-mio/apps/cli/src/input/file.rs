//! Reads small text files, such as the configuration and the password.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use rustix::fs::OFlags;

const MAX_LENGTH: usize = 1 << 20;
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// Caches the content of pipes, which can be read only once, because a process parses its options
/// several times.
static PIPES: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

static REFUSES_NEW_PIPES: AtomicBool = AtomicBool::new(false);

/// From now on, [`read`] never waits. A pipe without a writer would otherwise block all later
/// reloads.
pub(crate) fn refuse_new_pipes() {
    REFUSES_NEW_PIPES.store(true, Ordering::Relaxed);
}

fn open(path: &Path) -> io::Result<File> {
    if !REFUSES_NEW_PIPES.load(Ordering::Relaxed) {
        return File::open(path);
    }
    let flags = OFlags::NONBLOCK.bits().cast_signed();
    let file = File::options().read(true).custom_flags(flags).open(path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::other(
            "a running node reads only regular files: replace it with one",
        ))
    }
}

/// Reads a file or a pipe as text, and removes any byte order mark.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    String::from_utf8(read_bytes(path)?).map_err(|_| io::Error::other("the file is not UTF-8 text"))
}

/// Like [`read`], for any content.
pub(crate) fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut pipes = PIPES.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bytes) = pipes.get(path) {
        return Ok(bytes.clone());
    }
    let file = open(path)?;
    let mut bytes = Vec::new();
    (&file)
        .take(MAX_LENGTH as u64 + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() > MAX_LENGTH {
        return Err(io::Error::other("the file is longer than 1 MiB"));
    }
    while bytes.starts_with(BYTE_ORDER_MARK) {
        bytes.drain(..BYTE_ORDER_MARK.len());
    }
    if !file.metadata()?.is_file() {
        pipes.insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

/// Reads a file in `/proc`. It may show any name of a mount or a process, and those need not be
/// UTF-8.
pub(crate) fn read_proc(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&std::fs::read(path)?).into_owned())
}

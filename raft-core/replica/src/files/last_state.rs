//! The file `last-state`, with a recent image of a small state. Its progress names the disk id.
//!
//! The snapshots and the log do not depend on it, so without it a start replays the log. A file
//! with a wrong checksum is therefore ignored. An outdated one is still true of its entry.

use std::io::{self, ErrorKind};

use super::dir::{Dir, File, length, read_part};
use super::error::StoreError;
use crate::image::check_image;

pub(crate) const NAME: &str = "last-state";
/// A stop does not wait for the write of a running member, so each has its own temporary file.
const TEMPORARY_AT_STOP: &str = "last-state.tmp";
const TEMPORARY_WHILE_RUNNING: &str = "last-state.new";
const ALL_NAMES: [&str; 3] = [NAME, TEMPORARY_AT_STOP, TEMPORARY_WHILE_RUNNING];

/// The longest plain form of a state that is stored. A larger one would delay a stop noticeably.
pub(crate) const MAX_STATE: u64 = 4 << 20;
/// The progress and the tree form make an image longer than the plain form of its state.
const MAX_LENGTH: u64 = 64 << 20;

pub(crate) fn read(dir: &dyn Dir) -> Result<Option<Vec<u8>>, StoreError> {
    match dir
        .open(NAME)
        .and_then(|file| read_part(file, 0, MAX_LENGTH))
    {
        Ok(image) => Ok(check_image(&*image).is_ok().then_some(image)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::Io(dir.path(NAME), "read", error)),
    }
}

/// Does not sync the file, which would delay the stop.
pub(crate) fn write_at_stop(dir: &dyn Dir, image: &[u8], floor: u64) -> io::Result<()> {
    replace(dir, TEMPORARY_AT_STOP, image, floor, &|_| Ok(()))
}

/// Syncs the file, so that a power cut leaves either this state or the previous one. It gives up
/// once the member `has_stopped`, because the stop stores a later state.
pub(crate) fn write_while_running(
    dir: &dyn Dir,
    image: &[u8],
    floor: u64,
    has_stopped: &dyn Fn() -> bool,
) -> io::Result<()> {
    let finish = |file: &dyn File| {
        file.sync()?;
        if has_stopped() {
            return Err(ErrorKind::Interrupted.into());
        }
        Ok(())
    };
    replace(dir, TEMPORARY_WHILE_RUNNING, image, floor, &finish)
}

/// Keeps the previous file unless `floor` bytes stay free, and `finish` succeeds.
fn replace(
    dir: &dyn Dir,
    temporary: &str,
    image: &[u8],
    floor: u64,
    finish: &dyn Fn(&dyn File) -> io::Result<()>,
) -> io::Result<()> {
    let length = image.len() as u64;
    if length > MAX_LENGTH || dir.free()? < floor + length {
        return Err(ErrorKind::StorageFull.into());
    }
    let write = || {
        let file = dir.create(temporary)?;
        file.write_at(0, image)?;
        finish(&*file)?;
        drop(file);
        dir.rename(temporary, NAME)
    };
    write().inspect_err(|_| drop(dir.remove(temporary)))
}

/// The space that [`remove`] would free.
pub(super) fn size(dir: &dyn Dir) -> u64 {
    ALL_NAMES.into_iter().map(|name| length(dir, name)).sum()
}

/// Frees the space of the file, if there is one.
pub(crate) fn remove(dir: &dyn Dir) {
    for name in ALL_NAMES {
        let _ = dir.remove(name);
    }
}

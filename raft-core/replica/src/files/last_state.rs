//! The file `last-state`, with an image of the state at the latest orderly stop. Its progress names the disk id.
//!
//! The snapshots and the log do not depend on it, so without it a start replays the log. It is therefore not synced, which would delay the
//! stop, and a file with a wrong checksum is ignored. An outdated one is still true of its entry.

use std::io::{self, ErrorKind};

use super::dir::{Dir, read_part};
use super::error::StoreError;
use crate::image::check_image;

pub(crate) const NAME: &str = "last-state";
const TEMPORARY: &str = "last-state.tmp";
/// The progress and the tree form make an image longer than the plain form of its state.
const MAX_LENGTH: u64 = 64 << 20;

pub(crate) fn read(dir: &dyn Dir) -> Result<Option<Vec<u8>>, StoreError> {
    match dir.open(NAME).and_then(|it| read_part(it, 0, MAX_LENGTH)) {
        Ok(image) => Ok(check_image(&*image).is_ok().then_some(image)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(StoreError::Io(dir.path(NAME), "read", error)),
    }
}

/// Keeps the previous file unless `floor` bytes stay free.
pub(crate) fn write(dir: &dyn Dir, image: &[u8], floor: u64) -> io::Result<()> {
    let length = image.len() as u64;
    if length > MAX_LENGTH || dir.free()? < floor + length {
        return Err(ErrorKind::StorageFull.into());
    }
    let written = dir.create(TEMPORARY)?.write_at(0, image);
    (written.and_then(|()| dir.rename(TEMPORARY, NAME)))
        .inspect_err(|_| drop(dir.remove(TEMPORARY)))
}

/// Frees the space of the file, if there is one.
pub(crate) fn remove(dir: &dyn Dir) {
    let _ = dir.remove(NAME);
    let _ = dir.remove(TEMPORARY);
}

//! The file `founding`, which holds the initial state of the cluster. Until the first snapshot,
//! each start applies the log to that state.

use std::io::{self, BufReader, ErrorKind, Read};

use super::dir::{Dir, Reader};
use super::draft;
use super::error::StoreError;
use crate::image::check_image;
use crate::medium::StoreImage;

pub(crate) const NAME: &str = "founding";
const TEMPORARY: &str = "founding.tmp";

/// The file appears when its content is durable and reads back. Sync the directory before there is
/// a log.
pub(crate) fn write(dir: &dyn Dir, image: StoreImage) -> io::Result<()> {
    let write = || {
        let writer = draft::store(dir, TEMPORARY, &[], image, &|file| file)?;
        writer.file.sync()?;
        dir.rename(TEMPORARY, NAME)
    };
    write().inspect_err(|_| drop(dir.remove(TEMPORARY)))
}

/// The image, if there is one: older releases wrote none.
pub(crate) fn read(dir: &dyn Dir) -> Result<Option<impl Read + use<>>, StoreError> {
    // A damaged file has another remedy than a state of another type.
    let checked = open(dir).and_then(check_image).and_then(|()| open(dir));
    checked.map(Some).or_else(|error| match error.kind() {
        ErrorKind::NotFound => Ok(None),
        ErrorKind::InvalidData => Err(StoreError::SnapshotDamaged(
            dir.path(NAME),
            "its checksum is wrong".to_owned(),
        )),
        _ => Err(StoreError::Io(dir.path(NAME), "read", error)),
    })
}

/// The image, without a check of its checksums.
pub(crate) fn open(dir: &dyn Dir) -> io::Result<impl Read + use<>> {
    Ok(BufReader::new(Reader {
        file: dir.open(NAME)?,
        offset: 0,
    }))
}

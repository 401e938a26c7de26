//! The temporary file of an image, which gets its final name only after it has been verified,
//! because the next start would depend on it.

use std::io::{self, BufWriter, Read, Write};

use super::dir::{Dir, Reader, Writer};
use crate::image::IMAGE_CHUNK;
use crate::medium::{Medium, StoreImage, WriteContent};

struct Draft<'a> {
    dir: &'a dyn Dir,
    name: &'a str,
    header: &'a [u8],
    limit: &'a dyn Fn(Writer) -> Writer,
    written: Option<Writer>,
}

/// Stores a header and an image, and returns the file, which has yet to be synced. `limit` may
/// restrict the space that it takes.
pub(super) fn store(
    dir: &dyn Dir,
    name: &str,
    header: &[u8],
    image: StoreImage,
    limit: &dyn Fn(Writer) -> Writer,
) -> io::Result<Writer> {
    let mut draft = Draft {
        dir,
        name,
        header,
        limit,
        written: None,
    };
    image(&mut draft)?;
    draft
        .written
        .ok_or_else(|| io::Error::other("no image was written"))
}

impl Medium for Draft<'_> {
    fn replace(&mut self, image: WriteContent<'_>) -> io::Result<()> {
        // An open file would keep its space.
        self.written = None;
        let file = (self.limit)(Writer::new(self.dir.create(self.name)?, 0));
        let mut file = BufWriter::with_capacity(IMAGE_CHUNK, file);
        file.write_all(self.header)?;
        image(&mut file).map_err(|error| file.get_mut().error.take().unwrap_or(error))?;
        self.written = Some(file.into_inner().map_err(io::IntoInnerError::into_error)?);
        Ok(())
    }

    fn content(&self) -> io::Result<Box<dyn Read + '_>> {
        let mut reader = Reader {
            file: self.dir.open(self.name)?,
            offset: 0,
        };
        let mut header = vec![0; self.header.len()];
        reader.read_exact(&mut header)?;
        if header == self.header {
            Ok(Box::new(reader))
        } else {
            Err(io::Error::other("its header has changed"))
        }
    }
}

//! Lets the writer of an image verify it where it is stored.
//!
//! Only decoding an image shows whether a state needs the [tree form](crate::value). An image can
//! be many times larger than its state, so that test reads the file instead of a copy in memory,
//! and starts the file over if it fails.

use std::io::{self, Read, Write};

use crate::image::{ChunkReader, ChunkWriter, WriteImage, empty_image};

/// A temporary place for an image. Not a stable interface.
pub trait Medium {
    /// Replaces the content with what the function writes.
    fn replace(&mut self, content: WriteContent<'_>) -> io::Result<()>;

    /// Reads the content from its start, independently of any other reader.
    fn content(&self) -> io::Result<Box<dyn Read + '_>>;
}

/// Writes the content of a [`Medium`]. Not a stable interface.
pub type WriteContent<'a> = Box<dyn FnOnce(&mut dyn Write) -> io::Result<()> + 'a>;

/// Writes an image, and verifies that it can be restored. After an error, the content must be
/// discarded. Not a stable interface.
pub type StoreImage = Box<dyn FnOnce(&mut dyn Medium) -> io::Result<()> + Send>;

/// Checks that the state machine can restore an image.
pub(crate) type CheckImage = fn(&mut dyn Read) -> io::Result<()>;

/// Stores an image that has only one form.
pub(crate) fn checked(image: WriteImage, check: CheckImage) -> StoreImage {
    Box::new(move |medium| {
        medium.replace(image)?;
        check(&mut medium.content()?)
    })
}

/// Stores the image of a snapshot that has only a header.
pub(crate) fn empty() -> StoreImage {
    checked(empty_image(), |_| Ok(()))
}

impl Medium for Vec<u8> {
    fn replace(&mut self, content: WriteContent<'_>) -> io::Result<()> {
        self.clear();
        content(self)
    }

    fn content(&self) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(&self[..]))
    }
}

/// The place of the state in the image of a replica: inside the chunks, and after the progress.
pub(crate) struct AfterProgress<'a> {
    pub(crate) medium: &'a mut dyn Medium,
    pub(crate) progress: &'a [u8],
}

pub(crate) fn write_chunks(
    to: &mut dyn Write,
    progress: &[u8],
    state: WriteContent<'_>,
) -> io::Result<()> {
    let mut chunks = ChunkWriter::new(to)?;
    chunks.write_all(progress)?;
    state(&mut chunks)?;
    chunks.finish()
}

impl Medium for AfterProgress<'_> {
    fn replace(&mut self, state: WriteContent<'_>) -> io::Result<()> {
        self.medium
            .replace(Box::new(|to| write_chunks(to, self.progress, state)))
    }

    fn content(&self) -> io::Result<Box<dyn Read + '_>> {
        let mut chunks = ChunkReader::new(self.medium.content()?)?;
        // The progress was decoded when it was written, so its checksums are enough.
        let mut progress = chunks.by_ref().take(self.progress.len() as u64);
        io::copy(&mut progress, &mut io::sink())?;
        Ok(Box::new(chunks))
    }
}

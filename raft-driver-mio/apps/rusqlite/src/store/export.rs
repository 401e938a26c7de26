//! Writes the pages of a pinned state, which is faster than its rows, and preserves rowids. Unlike
//! SQLite's backup API, this needs no further copy on disk.
//!
//! No checkpoint passes a read transaction. So the file has every page of that state, except those
//! in the frames of the write-ahead log that were not moved yet. If there are such frames, the
//! transaction also keeps that log from starting over.

use std::io::{self, Read, Seek, SeekFrom};
use std::sync::{Arc, mpsc};
use std::{collections::BTreeMap, fs::File, ops::Range, thread, time::Duration};

use raft_driver_mio::WriteImage;

use super::{Readers, damage, number, pool::FRAME_HEADER, pool::OpenFile, upkeep::checkpoint};
use crate::Procedure;

/// The page at this offset has no data, and Windows cannot read it because SQLite locks it.
const LOCK_PAGE: u64 = 1 << 30;
/// A multiple of every page size, and a divisor of [`LOCK_PAGE`].
const CHUNK: u64 = 256 << 10;
/// The state is checked first, but an export that writes nothing counts as hanging. So a chunk
/// waits no longer than this for the check.
const CHUNK_DELAY: Duration = Duration::from_secs(1);

pub(super) fn export<P: Procedure>(
    file: &OpenFile<P>,
    readers: &Readers<P>,
) -> io::Result<WriteImage> {
    // No commit may come between the pin and the count of the frames, and the upkeep commits on
    // this connection.
    let spare = file.spare();
    let pin = readers.take()?;
    let wal = checkpoint(&spare, "NOOP")?;
    let size = number(pin.db(), "PRAGMA page_count")? * file.page_size;
    Ok(Box::new(move |to| {
        let mut pin = pin;
        let (sender, verdict) = mpsc::channel();
        let file = Arc::clone(&pin.file);
        let interrupt = pin.db().get_interrupt_handle();
        thread::scope(|scope| {
            let pin = &mut pin;
            let thread = thread::Builder::new().name("raft-check".into());
            let check = thread.spawn_scoped(scope, move || _ = sender.send(pin.verify()))?;
            let written = write(&file, size, wal.moved..wal.frames, |chunk| {
                verdict.recv_timeout(CHUNK_DELAY).unwrap_or(Ok(()))?;
                to.write_all(chunk)
            });
            // A member that has given the export up, or is stopping, must not wait for the check.
            while written.is_err() && !check.is_finished() {
                interrupt.interrupt();
                thread::sleep(damage::INTERRUPT_INTERVAL);
            }
            written.and_then(|()| verdict.recv().unwrap_or(Ok(())))
        })
    }))
}

fn write<P>(
    from: &OpenFile<P>,
    size: u64,
    frames: Range<u64>,
    mut send: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let page_size = from.page_size;
    let read = |mut file: &File, offset, buffer: &mut [u8]| {
        let _cursor = from.cursor.lock();
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(buffer)
    };
    // From the offset of a page in the file to that of its newest frame.
    let mut newer = BTreeMap::new();
    for offset in frames.map(|frames| from.wal_size(frames)) {
        let mut number = [0; 4];
        read(&from.wal, offset, &mut number)?;
        let index = u32::from_be_bytes(number)
            .checked_sub(1)
            .ok_or(io::ErrorKind::InvalidData)?;
        newer.insert(u64::from(index) * page_size, offset + FRAME_HEADER);
    }
    // The newest pages lie beyond the end of the file.
    let stored = from.database.metadata()?.len().min(size);
    for start in (0..size).step_by(CHUNK as usize) {
        let end = size.min(start + CHUNK);
        let mut chunk = vec![0; (end - start) as usize];
        let within = |from: u64, to: u64| (from - start) as usize..(to - start) as usize;
        let first = if start == LOCK_PAGE {
            start + page_size
        } else {
            start
        };
        read(
            &from.database,
            first,
            &mut chunk[within(first, stored.clamp(first, end))],
        )?;
        for (page, frame) in newer.range(start..end) {
            read(
                &from.wal,
                *frame,
                &mut chunk[within(*page, page + page_size)],
            )?;
        }
        send(&chunk)?;
    }
    Ok(())
}

//! The spare files on a disk that another program has filled.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "two lanes run at the same time"
)]

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use super::Memory;
use crate::files::quota::{Margins, QuotaDir};
use crate::files::{Dir, File};

const MARGINS: Margins = Margins {
    ample: 32_000,
    spare: 4_000,
    floor: 400,
};

/// A disk of limited size.
#[derive(Clone, Default)]
struct Disk {
    memory: Memory,
    capacity: Arc<AtomicU64>,
    /// Runs before the next truncation.
    interruption: Arc<Mutex<Option<Interruption>>>,
}

type Interruption = Box<dyn FnOnce() + Send>;

impl std::fmt::Debug for Disk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.memory.fmt(f)
    }
}

impl Disk {
    fn used(&self, prefix: &str) -> u64 {
        let files = self.memory.files().into_iter();
        let files = files.filter(|(name, _)| name.starts_with(prefix));
        files.map(|(_, content)| content.len() as u64).sum()
    }

    fn spare(&self) -> u64 {
        self.used("reserve/") - self.used("reserve/vote")
    }

    fn leave_free(&self, bytes: u64) {
        self.capacity.store(self.used("") + bytes, SeqCst);
    }

    fn start(&self) -> QuotaDir {
        QuotaDir::new(Arc::new(self.clone()), MARGINS)
    }

    /// A process that has filled its spare files, before the disk became full.
    fn filled(&self) -> QuotaDir {
        self.leave_free(2 * MARGINS.ample);
        let dir = self.start();
        dir.restock();
        self.leave_free(0);
        dir
    }
}

impl Dir for Disk {
    fn path(&self, name: &str) -> PathBuf {
        self.memory.path(name)
    }
    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new((self.clone(), self.memory.open(name)?)))
    }
    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new((self.clone(), self.memory.create(name)?)))
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.memory.rename(from, to)
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.memory.remove(name)
    }
    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        self.memory.list(folder)
    }
    fn create_folder(&self, folder: &str) -> io::Result<()> {
        self.memory.create_folder(folder)
    }
    fn sync(&self, folder: &str) -> io::Result<()> {
        Dir::sync(&self.memory, folder)
    }
    fn free(&self) -> io::Result<u64> {
        Ok(self.capacity.load(SeqCst).saturating_sub(self.used("")))
    }
}

impl File for (Disk, Box<dyn File>) {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.read_at(offset, buffer)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if offset + bytes.len() as u64 <= self.1.length()? + self.0.free()? {
            self.1.write_at(offset, bytes)
        } else {
            Err(ErrorKind::StorageFull.into())
        }
    }
    fn length(&self) -> io::Result<u64> {
        self.1.length()
    }
    fn truncate(&self, length: u64) -> io::Result<()> {
        let interruption = self.0.interruption.lock().unwrap().take();
        interruption.into_iter().for_each(|run| run());
        self.1.truncate(length)
    }
    fn sync(&self) -> io::Result<()> {
        self.1.sync()
    }
    fn drop_cache(&self) -> io::Result<()> {
        self.1.drop_cache()
    }
}

fn write(dir: &QuotaDir, name: &str, length: usize) -> io::Result<()> {
    dir.create(name)?.write_at(0, &vec![1; length])
}

/// The last of ten restarts finds that the files are used up.
#[test]
fn what_restarts_on_a_full_disk_have_borrowed_is_put_back() {
    for restarts in [1, 3, 10] {
        let disk = Disk::default();
        disk.filled();
        for start in 0..restarts {
            let dir = disk.start();
            let before = disk.spare();
            let is_written = write(&dir, &start.to_string(), 100).is_ok();
            assert_eq!(is_written, before >= 500);
            assert_eq!(disk.spare(), before.saturating_sub(500));
            disk.leave_free(0);
            dir.restock();
        }
        let dir = disk.start();
        dir.restock();
        disk.leave_free(2 * (MARGINS.spare - disk.spare()));
        dir.restock();
        assert_eq!(disk.spare(), MARGINS.spare, "after {restarts} restarts");
    }
}

#[test]
fn empty_files_do_not_take_the_last_free_bytes() {
    let disk = Disk::default();
    disk.leave_free(2 * MARGINS.spare - 1);
    for _ in 0..2 {
        let dir = disk.start();
        dir.restock();
        dir.restock();
    }
    assert_eq!(disk.spare(), 0);
}

#[test]
fn a_lane_that_finds_another_one_resizing_the_files_releases_no_more_than_it_needs() {
    for restocks in [false, true] {
        let disk = Disk::default();
        let dir = disk.filled();
        let (begin, begun) = mpsc::channel();
        let (finish, finished) = mpsc::channel();
        *disk.interruption.lock().unwrap() = Some(Box::new(move || {
            begin.send(()).unwrap();
            // The other lane has to wait for this one, so it finishes here only if it does not.
            let _ = finished.recv_timeout(Duration::from_millis(100));
        }));
        let other = dir.clone();
        let other = std::thread::spawn(move || {
            begun.recv().unwrap();
            if restocks {
                other.restock();
            }
            write(&other, "log", 1_000).unwrap();
            let _ = finish.send(());
        });
        write(&dir, "snapshot", 100).unwrap();
        other.join().unwrap();
        let spare = disk.spare();
        let needed = 100 + 1_000 + 2 * MARGINS.floor;
        assert!(spare >= MARGINS.spare - needed, "{spare}");
        assert!(!dir.has_limit());
        assert_eq!(dir.free().unwrap(), disk.free().unwrap() + spare);
    }
}

//! Tells whether a process has written to a file and not closed it yet. A writer that stalls, such
//! as `ssh host cat key > key`, leaves a file that is both stable and incomplete.
//!
//! This needs inotify, and sees only processes on the same host. Writes from before a file was
//! watched show only in `/proc`, which hides the processes of other users and containers. Where
//! both fail, no file counts as being written.

#[cfg(target_os = "linux")]
pub(super) use linux::Writers;

#[cfg(not(target_os = "linux"))]
#[derive(Default)]
pub(super) struct Writers {}

#[cfg(not(target_os = "linux"))]
impl Writers {
    pub(super) fn is_writing(&mut self, _: &std::path::Path) -> bool {
        false
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::collections::{BTreeMap, BTreeSet};
    use std::mem::MaybeUninit;
    use std::os::fd::OwnedFd;
    use std::os::unix::ffi::OsStrExt;
    use std::path::{Path, PathBuf};

    use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

    /// A watch descriptor, and the file's name if the watch is on its directory.
    type Watch = (i32, Option<Vec<u8>>);

    #[derive(Default)]
    pub(in super::super) struct Writers {
        /// Created on demand, because each user has few of them.
        inotify: Option<OwnedFd>,
        /// Only a watch on the file sees writes through another mount. Only one on the directory
        /// sees the first writes to a new file.
        watches: BTreeMap<PathBuf, Vec<Watch>>,
        open: BTreeSet<Watch>,
    }

    impl Writers {
        /// Writes are noticed from the first call for `path` onwards.
        pub(in super::super) fn is_writing(&mut self, path: &Path) -> bool {
            if self.inotify.is_none() {
                self.inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK).ok();
            }
            self.watch(path);
            self.read_events();
            let mut watches = self.watches.get(path).into_iter().flatten();
            watches.any(|watch| self.open.contains(watch))
        }

        /// Watches what `path` now leads to, instead of what it led to before.
        fn watch(&mut self, path: &Path) -> Option<()> {
            let inotify = self.inotify.as_ref()?;
            let target = path.canonicalize().ok().filter(|path| path.is_file())?;
            let events = WatchFlags::MODIFY | WatchFlags::CLOSE_WRITE | WatchFlags::MOVED_TO;
            let name = target.file_name()?.as_bytes().to_vec();
            let places = [(&*target, None), (target.parent()?, Some(name))];
            let new = places.into_iter().filter_map(|(place, name)| {
                let watch = inotify::add_watch(inotify, place, events | WatchFlags::EXCL_UNLINK);
                Some((watch.ok()?, name))
            });
            let new: Vec<Watch> = new.collect();
            let before = self.watches.insert(path.to_owned(), new.clone())?;
            // The watch comes first, so that it sees the close.
            if new != before && has_writer(&target) {
                self.open.extend(new.into_iter().next());
            }
            for old in before {
                let current = || self.watches.values().flatten();
                if !current().any(|watch| *watch == old) {
                    self.open.remove(&old);
                }
                if !current().any(|watch| watch.0 == old.0) {
                    // The kernel has already removed the watch of a deleted file.
                    let _ = inotify::remove_watch(inotify, old.0);
                }
            }
            Some(())
        }

        fn read_events(&mut self) {
            let Some(inotify) = &self.inotify else { return };
            let mut buffer = [MaybeUninit::uninit(); 4096];
            let mut events = inotify::Reader::new(inotify, &mut buffer);
            while let Ok(event) = events.next() {
                let watch = (
                    event.wd(),
                    event.file_name().map(|name| name.to_bytes().to_vec()),
                );
                if event.events().contains(ReadFlags::QUEUE_OVERFLOW) {
                    // A close may be among the lost events, and would block the file for good.
                    self.open.clear();
                } else if !event.events().contains(ReadFlags::MODIFY) {
                    self.open.remove(&watch);
                } else if self.watches.values().flatten().any(|other| *other == watch) {
                    self.open.insert(watch);
                }
            }
        }
    }

    /// Whether a visible process has the file open for writing.
    fn has_writer(target: &Path) -> bool {
        let list = |directory: PathBuf| directory.read_dir().into_iter().flatten().flatten();
        let mut descriptors = list("/proc".into()).flat_map(|entry| list(entry.path().join("fd")));
        // The mode of such a link is that with which the file was opened. Following it could hang
        // on an unrelated file system.
        descriptors.any(|link| {
            link.path().read_link().is_ok_and(|path| path == target)
                && link
                    .metadata()
                    .is_ok_and(|metadata| !metadata.permissions().readonly())
        })
    }

    #[cfg(test)]
    mod tests {
        use std::fs::{self, File};
        use std::io::Write;

        use super::*;

        fn begin(path: &Path) -> File {
            let mut file = File::create(path).expect("a file");
            file.write_all(b"half").expect("written");
            file
        }

        #[test]
        fn a_file_is_being_written_until_it_is_closed_or_replaced() {
            let dir = tempfile::tempdir().expect("a directory");
            let elsewhere = tempfile::tempdir().expect("a directory");
            let path = dir.path().join("key");
            let other = dir.path().join("other");
            fs::write(&path, "whole").expect("a file");
            let mut writers = Writers::default();
            assert!(!writers.is_writing(&path));
            let _neighbour = begin(&other);
            assert!(!writers.is_writing(&path));

            // Like a bind mount, a hard link hides the writes from the watch on the directory.
            let link = elsewhere.path().join("link");
            fs::hard_link(&path, &link).expect("a link");
            let file = begin(&link);
            assert!(writers.is_writing(&path) && writers.is_writing(&path));
            drop(file);
            // A child that another test has just forked may hold the descriptor for a moment.
            let is_closed = |_| {
                std::thread::sleep(std::time::Duration::from_millis(1));
                !writers.is_writing(&path)
            };
            assert!((0..60_000).any(is_closed));

            fs::remove_file(&path).expect("a file");
            let _file = begin(&path);
            assert!(writers.is_writing(&path), "a new file");
            fs::rename(&other, &path).expect("a file");
            assert!(writers.is_writing(&path), "renamed while it is open");
            let _reader = File::open(&link).expect("a file");
            fs::rename(&link, &path).expect("a file");
            assert!(!writers.is_writing(&path));
        }
    }
}

//! A directory in memory whose files have a cache.
#![allow(clippy::disallowed_types, reason = "a Dir is shared between lanes")]

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::files::{Dir, File};

#[derive(Clone, Debug, Default)]
pub(crate) struct Memory(Arc<Mutex<Content>>);

#[derive(Debug, Default)]
pub(crate) struct Content {
    /// The names in the cache and on the disk, with the numbers of their files.
    names: [BTreeMap<String, usize>; 2],
    files: Vec<Cached>,
    /// A write takes only this many bytes, and fails.
    pub(crate) free_space: Option<usize>,
    pub(crate) sync_fails: bool,
    /// The process is killed at this sync, counted from now: it fails, and so do all later ones.
    pub(crate) syncs_left: Option<usize>,
}

#[derive(Debug, Default)]
struct Cached {
    cache: Vec<u8>,
    disk: Vec<u8>,
    is_dirty: bool,
}

impl Content {
    fn count_sync(&mut self) -> io::Result<()> {
        self.syncs_left = self
            .syncs_left
            .map(|left| left.checked_sub(1).ok_or(ErrorKind::Other))
            .transpose()?;
        Ok(())
    }
}

fn folder_of(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(folder, _)| folder)
}

impl Memory {
    pub(crate) fn content(&self) -> MutexGuard<'_, Content> {
        self.0.lock().unwrap()
    }

    pub(crate) fn dir(&self) -> Arc<dyn Dir> {
        Arc::new(self.clone())
    }

    /// All files, as a reader sees them.
    pub(crate) fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let content = self.content();
        content.names[0]
            .iter()
            .map(|(name, file)| (name.clone(), content.files[*file].cache.clone()))
            .collect()
    }

    /// All files, as a power cut would leave them.
    pub(crate) fn durable(&self) -> BTreeMap<String, Vec<u8>> {
        let content = self.content();
        let names = &content.names[1];
        let reachable = names.iter().filter(|(name, _)| {
            name.match_indices('/')
                .all(|(end, _)| names.contains_key(&name[..end]))
        });
        reachable
            .map(|(name, file)| (name.clone(), content.files[*file].disk.clone()))
            .collect()
    }

    /// Writes a file without a sync.
    pub(crate) fn put(&self, name: &str, bytes: &[u8]) {
        self.create(name).unwrap().write_at(0, bytes).unwrap();
    }

    pub(crate) fn with(files: BTreeMap<String, Vec<u8>>) -> Memory {
        let memory = Memory::default();
        files
            .iter()
            .for_each(|(name, bytes)| memory.put(name, bytes));
        memory
    }
}

impl Dir for Memory {
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        Ok(Box::new((
            self.clone(),
            *self.content().names[0]
                .get(name)
                .ok_or(ErrorKind::NotFound)?,
        )))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        let mut content = self.content();
        let file = content.files.len();
        content.files.push(Cached::default());
        content.names[0].insert(name.to_owned(), file);
        Ok(Box::new((self.clone(), file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let names = &mut self.content().names[0];
        let file = names.remove(from).ok_or(ErrorKind::NotFound)?;
        names.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.content().names[0]
            .remove(name)
            .map(drop)
            .ok_or(ErrorKind::NotFound.into())
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let content = self.content();
        let inside = content.names[0]
            .keys()
            .filter(|name| folder_of(name) == folder);
        Ok(inside
            .map(|name| name.rsplit('/').next().unwrap().to_owned())
            .collect())
    }

    fn create_folder(&self, folder: &str) -> io::Result<()> {
        self.open(folder).or_else(|_| self.create(folder)).map(drop)
    }

    fn sync(&self, folder: &str) -> io::Result<()> {
        let mut content = self.content();
        content.count_sync()?;
        let [cache, disk] = &mut content.names;
        // A move between folders is atomic.
        for (to, file) in &*cache {
            let has_left = |from: &String| {
                let folders = [folder_of(from), folder_of(to)];
                folders[0] != folders[1] && folders.contains(&folder)
            };
            let count = disk.len();
            disk.retain(|from, inode| inode != file || !has_left(from));
            if disk.len() < count {
                disk.insert(to.clone(), *file);
            }
        }
        disk.retain(|name, _| folder_of(name) != folder);
        disk.extend(
            cache
                .clone()
                .into_iter()
                .filter(|(name, _)| folder_of(name) == folder),
        );
        Ok(())
    }

    fn free(&self) -> io::Result<u64> {
        Ok(self
            .content()
            .free_space
            .map_or(u64::MAX, |free_space| free_space as u64))
    }
}

impl File for (Memory, usize) {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        io::Read::read(
            &mut self.0.content().files[self.1]
                .cache
                .get(offset as usize..)
                .unwrap_or_default(),
            buffer,
        )
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut content = self.0.content();
        let taken = content.free_space.unwrap_or(usize::MAX).min(bytes.len());
        let file = &mut content.files[self.1];
        let begin = offset as usize;
        let end = offset as usize + taken;
        assert!(begin <= file.cache.len(), "no file has a hole");
        file.cache.resize(file.cache.len().max(end), 0);
        file.cache[begin..end].copy_from_slice(&bytes[..taken]);
        file.is_dirty = true;
        if taken < bytes.len() {
            Err(ErrorKind::StorageFull.into())
        } else {
            Ok(())
        }
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.content().files[self.1].cache.len() as u64)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        let file = &mut self.0.content().files[self.1];
        file.cache.truncate(length as usize);
        file.is_dirty = true;
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut content = self.0.content();
        content.count_sync()?;
        let fails = content.sync_fails;
        let file = &mut content.files[self.1];
        if std::mem::take(&mut file.is_dirty) {
            if fails {
                return Err(ErrorKind::StorageFull.into());
            }
            file.disk.clone_from(&file.cache);
        }
        Ok(())
    }

    fn drop_cache(&self) -> io::Result<()> {
        let file = &mut self.0.content().files[self.1];
        if !file.is_dirty {
            file.cache.clone_from(&file.disk);
        }
        Ok(())
    }
}

//! The file system calls of a member, on a simulated disk.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use raft_replica::files::{Dir, File};

use super::SimDir;
use super::volume::{Renaming, split};

impl SimDir {
    fn handle(&self, number: u64) -> Box<dyn File> {
        self.volume().content(number).users += 1;
        Box::new(Handle(self.clone(), number))
    }
}

impl Dir for SimDir {
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn File>> {
        let number = self.volume().find(name)?;
        Ok(self.handle(number))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn File>> {
        let number = self.volume().create(name)?;
        Ok(self.handle(number))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut volume = self.volume();
        let number = volume.find(from)?;
        if volume.fails_snapshots && from.starts_with("snapshots/") && from.ends_with(".tmp") {
            return Err(io::Error::other(super::INJECTED));
        }
        volume.rename(Some(from), Some((to, number)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut volume = self.volume();
        volume.find(name)?;
        volume.rename(Some(name), None)
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let volume = self.volume();
        let names = volume.names.keys().map(|name| split(name));
        Ok(names
            .filter(|path| path.0 == folder)
            .map(|path| path.1.to_owned())
            .collect())
    }

    fn create_folder(&self, folder: &str) -> io::Result<()> {
        let mut volume = self.volume();
        let number = volume.find(folder).or_else(|_| volume.create(folder))?;
        // A folder is modelled as an empty file.
        match volume.content(number).length() {
            0 => Ok(()),
            _ => Err(io::ErrorKind::NotADirectory.into()),
        }
    }

    fn sync(&self, folder: &str) -> io::Result<()> {
        let volume = &mut *self.volume();
        volume.syncs += 1;
        volume.begin_call()?;
        // Syncing a move between folders also makes the earlier changes to both of its names
        // durable.
        let mut due: Vec<Renaming> = Vec::new();
        for index in (0..volume.unsynced.len()).rev() {
            let is_due = |name: &String| {
                split(name).0 == folder
                    || due
                        .iter()
                        .flat_map(Renaming::names)
                        .any(|renamed| renamed == name)
            };
            if volume.unsynced[index].names().any(is_due) {
                due.push(volume.unsynced.remove(index));
            }
        }
        for renaming in due.iter().rev() {
            renaming.apply(&mut volume.stable_names);
        }
        volume.sweep();
        Ok(())
    }

    fn free(&self) -> io::Result<u64> {
        Ok(self.volume().reported_free())
    }

    fn birth_time(&self, name: &str) -> Option<Duration> {
        let volume = self.volume();
        let number = volume.find(name).ok()?;
        Some(Duration::from_secs(volume.copies? << 20) + Duration::from_micros(number))
    }
}

#[derive(Debug)]
struct Handle(SimDir, u64);

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.volume().content(self.1).users -= 1;
    }
}

impl File for Handle {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut volume = self.0.volume();
        let rest = volume.content(self.1).bytes().get(offset as usize..);
        io::Read::read(&mut rest.unwrap_or_default(), buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut volume = self.0.volume();
        let was_dead = volume.is_dead();
        let mut result = volume.begin_call();
        let mut count = match result {
            Ok(()) => bytes.len() as u64,
            Err(_) if was_dead => return result,
            Err(_) => volume.random.below(bytes.len() as u64),
        };
        let length = volume.content(self.1).length();
        let available = volume.free().saturating_add(length).saturating_sub(offset);
        if count > available {
            count = available;
            result = Err(volume.overflow());
        }
        let growth = (offset + count).saturating_sub(length);
        volume.spare = volume.spare.map(|spare| spare.saturating_sub(growth));
        volume
            .content(self.1)
            .write(offset as usize, &bytes[..count as usize]);
        result
    }

    fn length(&self) -> io::Result<u64> {
        Ok(self.0.volume().content(self.1).length())
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        let mut volume = self.0.volume();
        volume.begin_call()?;
        volume.content(self.1).truncate(length as usize);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut volume = self.0.volume();
        volume.syncs += 1;
        let result = volume.begin_call();
        match result {
            Ok(()) => volume.content(self.1).sync(),
            Err(_) if volume.is_dead() => {}
            Err(_) => volume.content(self.1).fail_sync(),
        }
        result
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        let mut volume = self.0.volume();
        if volume.is_dead() {
            return volume.begin_call();
        }
        let growth = length.saturating_sub(volume.content(self.1).length());
        if growth > volume.free() {
            return Err(volume.overflow());
        }
        volume.spare = volume.spare.map(|spare| spare - growth);
        let content = volume.content(self.1);
        content.allocated = content.allocated.max(length);
        Ok(())
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.0.volume().content(self.1).drop_cache();
        Ok(())
    }
}

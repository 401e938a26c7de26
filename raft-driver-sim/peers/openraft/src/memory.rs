//! A member's files in memory.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Result};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use raft_replica::files::{Dir, File};

#[derive(Debug, Default)]
pub(crate) struct Memory(Mutex<BTreeMap<String, Content>>);

#[derive(Clone, Debug, Default)]
struct Content(Arc<Mutex<Vec<u8>>>);

impl Dir for Memory {
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }

    fn open(&self, name: &str) -> Result<Box<dyn File>> {
        let file = self.0.lock().unwrap().get(name).cloned();
        Ok(Box::new(file.ok_or(ErrorKind::NotFound)?))
    }

    fn create(&self, name: &str) -> Result<Box<dyn File>> {
        self.0
            .lock()
            .unwrap()
            .insert(name.into(), Content::default());
        self.open(name)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        let mut files = self.0.lock().unwrap();
        let file = files.remove(from).ok_or(ErrorKind::NotFound)?;
        files.insert(to.into(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<()> {
        let file = self.0.lock().unwrap().remove(name);
        file.map(drop).ok_or(ErrorKind::NotFound.into())
    }

    fn list(&self, folder: &str) -> Result<Vec<String>> {
        let files = self.0.lock().unwrap();
        let names = files
            .keys()
            .map(|path| path.rsplit_once('/').unwrap_or(("", path)));
        Ok(names
            .filter(|path| path.0 == folder)
            .map(|path| path.1.into())
            .collect())
    }

    fn create_folder(&self, _: &str) -> Result<()> {
        Ok(())
    }

    fn sync(&self, _: &str) -> Result<()> {
        Ok(())
    }

    fn free(&self) -> Result<u64> {
        Ok(u64::MAX)
    }
}

impl File for Content {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize> {
        let content = self.0.lock().unwrap();
        content
            .get(offset as usize..)
            .unwrap_or_default()
            .read(buffer)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let mut content = self.0.lock().unwrap();
        let end = offset as usize + bytes.len();
        if content.len() < end {
            content.resize(end, 0);
        }
        content[offset as usize..end].copy_from_slice(bytes);
        Ok(())
    }

    fn length(&self) -> Result<u64> {
        Ok(self.0.lock().unwrap().len() as u64)
    }

    fn truncate(&self, length: u64) -> Result<()> {
        self.0.lock().unwrap().truncate(length as usize);
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn drop_cache(&self) -> Result<()> {
        Ok(())
    }
}

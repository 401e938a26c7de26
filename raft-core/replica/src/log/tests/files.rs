//! A disk that crashes or becomes full at a chosen operation.

use std::io;

use crate::log::{Files, MemoryFiles};

#[derive(Clone, Debug, Default)]
pub(super) struct Faulty {
    pub(super) memory: MemoryFiles,
    /// The number of changes until the machine crashes, and how many bytes of the last one are
    /// left.
    pub(super) crash: Option<(u32, u64)>,
    /// The number of changes until the disk is full.
    pub(super) full: Option<u32>,
}

impl Faulty {
    /// What the next process finds.
    pub(super) fn after_crash(&self) -> Faulty {
        Faulty {
            memory: self.memory.clone(),
            ..Faulty::default()
        }
    }

    pub(super) fn file(&mut self, number: u64) -> &mut Vec<u8> {
        self.memory.files.get_mut(&number).expect("a file")
    }

    fn change(
        &mut self,
        change: impl FnOnce(&mut MemoryFiles) -> io::Result<()>,
    ) -> io::Result<()> {
        match &mut self.full {
            Some(0) => return Err(io::ErrorKind::StorageFull.into()),
            Some(changes) => *changes -= 1,
            None => {}
        }
        match &mut self.crash {
            Some((0, _)) => return Err(io::Error::other("the machine has crashed")),
            Some((changes, left)) => {
                *changes -= 1;
                if *changes == 0 {
                    if *left > 0 {
                        change(&mut self.memory)?;
                    }
                    self.memory.crash(*left);
                    return Err(io::Error::other("the machine crashes"));
                }
            }
            None => {}
        }
        change(&mut self.memory)?;
        self.memory.synced();
        Ok(())
    }
}

impl Files for Faulty {
    fn numbers(&mut self) -> io::Result<Vec<u64>> {
        self.memory.numbers()
    }

    fn read(&mut self, number: u64) -> io::Result<Vec<u8>> {
        self.memory.read(number)
    }

    fn create(&mut self, number: u64, content: &[u8]) -> io::Result<()> {
        self.change(|memory| memory.create(number, content))
    }

    fn append(&mut self, number: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let length = self.file(number).len() as u64;
        assert_eq!(length, offset, "only the end of a file is written");
        self.change(|memory| memory.append(number, offset, bytes))
    }

    fn truncate(&mut self, number: u64, length: u64) -> io::Result<()> {
        self.change(|memory| memory.truncate(number, length))
    }

    fn remove(&mut self, number: u64) -> io::Result<()> {
        self.change(|memory| memory.remove(number))
    }

    fn has_room(&self) -> io::Result<bool> {
        self.memory.has_room()
    }

    fn salt(&mut self) -> io::Result<u32> {
        self.memory.salt()
    }
}

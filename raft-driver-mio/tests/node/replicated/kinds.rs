//! Backups, restores, restarts and compactions keep every acknowledged command, for each kind of
//! state.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::{Arc, Mutex, MutexGuard};

use raft_driver_mio::raft_replica::{At, Database, OnDisk, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Replicated, replicate, restore};
use serde::{Deserialize, Serialize};

use crate::common::cluster::{Cluster, when_free};

#[derive(Clone, Default, Serialize, Deserialize)]
struct InMemory(u64);

impl StateMachine for InMemory {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64, _: &At) -> u64 {
        self.0 += amount;
        self.0
    }
}

/// What survives a restart: the sum, and the records of the progress.
type Disk = Arc<Mutex<(u64, Records)>>;
type Records = BTreeMap<u64, Vec<u8>>;

/// A sum whose images and exports hold only what was saved.
struct Stored(u64, Disk);

impl Stored {
    fn open(disk: &Disk) -> Stored {
        Stored(disk.lock().expect("no panic").0, Arc::clone(disk))
    }

    fn disk(&self) -> MutexGuard<'_, (u64, Records)> {
        self.1.lock().expect("no panic")
    }

    fn copy(&self) -> io::Result<WriteImage> {
        let sum = self.disk().0;
        Ok(Box::new(move |to| to.write_all(&sum.to_le_bytes())))
    }

    fn load(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut bytes = [0; 8];
        from.read_exact(&mut bytes)?;
        self.0 = u64::from_le_bytes(bytes);
        Ok(())
    }
}

impl StateMachine for Stored {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64, _: &At) -> u64 {
        self.0 += amount;
        self.0
    }
}

impl Storage for Stored {
    fn image(&self) -> io::Result<WriteImage> {
        self.copy()
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        self.load(image)
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        *self.disk() = (self.0, [(0, progress.to_vec())].into());
        Ok(true)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.disk().1.get(&0).cloned())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(self.0 != 0))
    }
}

impl Database for Stored {
    type Command = u64;
    type Answer = u64;

    fn apply(&mut self, amount: u64, at: &At) -> io::Result<u64> {
        Ok(StateMachine::apply(self, amount, at))
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        let mut disk = self.disk();
        disk.0 = self.0;
        for (key, record) in progress.clone() {
            match record {
                Some(record) => disk.1.insert(key, record),
                None => disk.1.remove(&key),
            };
        }
        Ok(())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(self.0 != 0))
    }

    fn rollback(&mut self) -> io::Result<()> {
        *self = Stored::open(&self.1);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn progress(&self) -> io::Result<Records> {
        Ok(self.disk().1.clone())
    }

    fn export(&self) -> io::Result<WriteImage> {
        self.copy()
    }

    fn import(&mut self, export: &mut dyn Read, progress: &Records) -> io::Result<()> {
        self.load(export)?;
        *self.disk() = (self.0, progress.clone());
        Ok(())
    }
}

fn keeps_all_commands<S>(open: impl Fn(&Disk) -> S)
where
    S: Storage<Command = u64, Answer = u64> + Send + Sync + 'static,
{
    let [first, second] = [(); 2].map(|()| Cluster::bind(1, "127.0.0.1").expect("the loopback"));
    let mut disk = Disk::default();
    let mut sum = 0;
    let mut count = |member: &Replicated<S>| {
        for _ in 0..5 {
            sum += 1;
            assert_eq!(member.propose(1), Ok(sum));
        }
    };
    let backup = first.members[0].state_dir.with_file_name("backup");
    let mut member = replicate(first.members[0].settings(true), open(&disk)).expect("a member");
    for cluster in [&first, &second] {
        for compacts in [false, true] {
            count(&member);
            if compacts {
                member.compact().expect("a snapshot");
                count(&member);
            }
            member.abort();
            member.join().expect("an orderly end");
            member = when_free(|| replicate(cluster.members[0].settings(false), open(&disk)));
        }
        count(&member);
        if !backup.exists() {
            member.backup(&backup).expect("a backup");
            disk = Disk::default();
            member =
                restore(second.members[0].settings(true), open(&disk), &backup).expect("a member");
        }
    }
}

#[test]
fn a_state_in_memory_keeps_all_commands() {
    keeps_all_commands(|_| InMemory::default());
}

#[test]
fn a_state_in_its_own_files_keeps_all_commands() {
    keeps_all_commands(Stored::open);
}

#[test]
fn a_database_keeps_all_commands() {
    keeps_all_commands(|disk| OnDisk::new(Stored::open(disk)));
}

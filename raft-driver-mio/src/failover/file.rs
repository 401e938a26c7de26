//! The file in which the nodes of this process keep their prepared transfers, one slot for each.
//!
//! A slot holds JSON that is padded with spaces, or only spaces. It lies within one page and is
//! written with one call, so the death of the process leaves either the old or the new content.

use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use super::{FailoverError, failed};
use crate::Work;

/// In bytes. A transfer takes about a quarter of it.
const SLOT_SIZE: usize = 2048;

static DESTINATION: OnceLock<Destination> = OnceLock::new();

/// A prepared transfer, with all that its sender needs to know.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Datagram {
    /// The node's own address. A firewall may admit no other host.
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
    /// How long the sender must wait after the exit.
    pub(crate) wait: Duration,
    pub(crate) bytes: Vec<u8>,
}

struct Destination {
    file: File,
    work: Work,
    /// The process whose exit the sender waits for.
    pid: u32,
    /// For each slot, whether a running node has it.
    taken: Mutex<Vec<bool>>,
}

/// Makes all nodes that this process starts from now on keep a prepared transfer in `file` while
/// they lead, for a [`TransferSender`](super::TransferSender). `work` says what is true of the
/// leader's work when that sends it. Only the first call has an effect.
///
/// Whoever can read the file can break a lease, so keep it as private as the key. It is written
/// with each heartbeat, so it must be in memory. Most programs need only
/// [`enable_fast_failover`](crate::enable_fast_failover), which calls this.
pub fn prepare_transfers(file: File, work: Work) {
    DESTINATION.get_or_init(|| Destination::new(file, work));
}

pub(super) fn is_set() -> bool {
    DESTINATION.get().is_some()
}

/// A file without a name, which no child process inherits.
pub(super) fn in_memory() -> Result<File, FailoverError> {
    let file = memfd_create("raft-transfer", MemfdFlags::CLOEXEC);
    Ok(file.map_err(failed("memfd_create"))?.into())
}

/// The transfers in a file.
pub(super) fn read(file: &File) -> Vec<Datagram> {
    let mut datagrams = Vec::new();
    let mut slot = [0; SLOT_SIZE];
    let mut offset = 0;
    while file.read_exact_at(&mut slot, offset).is_ok() {
        datagrams.extend(serde_json::from_slice(&slot).ok());
        offset += SLOT_SIZE as u64;
    }
    datagrams
}

impl Destination {
    fn new(file: File, work: Work) -> Destination {
        Destination {
            file,
            work,
            pid: std::process::id(),
            taken: Mutex::default(),
        }
    }

    fn taken(&self) -> MutexGuard<'_, Vec<bool>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn take_slot(&'static self) -> Option<Slot> {
        // A daemon forks, and its parent exits. The sender would take that for this node's death.
        if self.pid != std::process::id() {
            return None;
        }
        let mut taken = self.taken();
        let index = taken.iter().take_while(|is_taken| **is_taken).count();
        if index == taken.len() {
            taken.push(false);
        }
        taken[index] = true;
        Some(Slot {
            destination: self,
            index,
            is_clear: false,
        })
    }
}

/// One node's part of the file. Its content stays when the node stops, because a panic or an error
/// often stops the node just before the process exits.
pub(crate) struct Slot {
    destination: &'static Destination,
    index: usize,
    is_clear: bool,
}

impl Slot {
    /// `None` if this process prepares no transfers.
    pub(crate) fn take() -> Option<Slot> {
        DESTINATION.get()?.take_slot()
    }

    pub(crate) fn work(&self) -> Work {
        self.destination.work
    }

    /// Errors are ignored, because a missing or outdated transfer costs only an election timeout.
    pub(crate) fn write(&mut self, datagram: Option<&Datagram>) {
        if datagram.is_none() && self.is_clear {
            return;
        }
        let mut slot = [b' '; SLOT_SIZE];
        if let Some(datagram) = datagram {
            let _ = serde_json::to_writer(slot.as_mut_slice(), datagram);
        }
        let offset = (self.index * SLOT_SIZE) as u64;
        let _ = self.destination.file.write_all_at(&slot, offset);
        self.is_clear = datagram.is_none();
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.destination.taken()[self.index] = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destination() -> &'static mut Destination {
        let file = in_memory().expect("a file");
        Box::leak(Box::new(Destination::new(file, Work::Ended)))
    }

    fn datagram(byte: u8) -> Datagram {
        let address = "[fe80::1%7]:7400".parse().expect("an address");
        Datagram {
            from: address,
            to: address,
            wait: Duration::from_millis(100),
            bytes: vec![byte; 400],
        }
    }

    #[test]
    fn each_node_has_a_slot_whose_content_stays_until_another_node_takes_it() {
        let destination = &*destination();
        let mut first = destination.take_slot().expect("a slot");
        let mut second = destination.take_slot().expect("a slot");
        second.write(Some(&datagram(255)));
        assert_eq!(read(&destination.file), [datagram(255)]);
        first.write(Some(&datagram(1)));
        second.write(Some(&datagram(2)));
        drop(first);
        assert_eq!(read(&destination.file), [datagram(1), datagram(2)]);
        destination.take_slot().expect("a slot").write(None);
        assert_eq!(read(&destination.file), [datagram(2)]);
        second.write(None);
        assert_eq!(read(&destination.file), []);
    }

    #[test]
    fn a_forked_process_prepares_no_transfer() {
        let destination = destination();
        destination.pid += 1;
        assert!(destination.take_slot().is_none());
    }
}

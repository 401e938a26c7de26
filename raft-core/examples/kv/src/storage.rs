//! Stores the records in one file, each behind its length and checksums.
//!
//! Records wait in memory until the node asks for a sync, so the loop never touches the disk. The
//! node runs one sync at a time, which keeps the writes in order.

use std::io::{self, ErrorKind};
use std::mem::take;

use raft_core::Record;

use crate::Result;

const LOG: &str = "log";
const NEW_LOG: &str = "log.new";
const MISSING: &str = "there is no log: a first start needs --bootstrap or --join, and a node that has lost it needs a new id";

/// The data directory: a real one, or that of the checker.
pub trait Directory: Clone + Send + 'static {
    /// Reads a whole file.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// Creates an empty file, in place of any with this name.
    fn create(&self, name: &str) -> io::Result<()>;
    /// Appends to a file, and syncs it.
    fn append_durably(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
    /// Renames a file, and syncs the directory.
    fn rename_durably(&self, from: &str, to: &str) -> io::Result<()>;
}

/// The log file, and the records that the next sync writes to it.
pub struct Storage<D> {
    directory: D,
    pending: Vec<Record>,
    /// Whether the pending records replace the file.
    replaces: bool,
}

impl<D: Directory> Storage<D> {
    /// Returns the records to restore. A missing log never counts as a first start, because the
    /// node would forget its votes and entries.
    pub fn open(directory: D, first: Option<Record>) -> Result<(Self, Vec<Record>)> {
        let records = match (directory.read(LOG), first) {
            (Ok(bytes), None) => parse(&bytes)?,
            (Ok(_), Some(_)) => {
                return Err("this node has a log: omit --bootstrap and --join".into());
            }
            (Err(error), _) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
            (Err(_), Some(first)) => vec![first],
            (Err(_), None) => return Err(MISSING.into()),
        };
        let storage = Storage {
            directory,
            pending: Vec::new(),
            replaces: false,
        };
        Ok((storage, records))
    }

    /// Adds a record after the others.
    pub fn append(&mut self, record: Record) {
        self.pending.push(record);
    }

    /// Replaces all records with this one.
    pub fn replace(&mut self, record: Record) {
        self.pending = vec![record];
        self.replaces = true;
    }

    /// Returns a job that makes all records so far durable.
    pub fn sync_job(&mut self) -> impl FnOnce() -> Result<()> + Send + use<D> {
        let directory = self.directory.clone();
        let records = take(&mut self.pending);
        let replaces = take(&mut self.replaces);
        move || {
            let mut bytes = Vec::new();
            for body in records.iter().map(Record::encode) {
                let length = u32::try_from(body.len())?.to_le_bytes();
                bytes.extend([length, checksum(&length), checksum(&body)].as_flattened());
                bytes.extend(body);
            }
            if !replaces {
                return Ok(directory.append_durably(LOG, &bytes)?);
            }
            // The new file is durable before it gets the name, so a crash leaves one whole log.
            directory.create(NEW_LOG)?;
            directory.append_durably(NEW_LOG, &bytes)?;
            Ok(directory.rename_durably(NEW_LOG, LOG)?)
        }
    }
}

/// The CRC is inverted, so that a run of zeros is not a valid empty record.
fn checksum(body: &[u8]) -> [u8; 4] {
    (!crc32fast::hash(body)).to_le_bytes()
}

/// Splits off the first record, if it is intact.
fn split(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    // The length has a checksum of its own, so that the search for a later record is quick.
    let (sum, rest) = rest.strip_prefix(&checksum(length))?.split_first_chunk()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    (checksum(body) == *sum).then_some((body, rest))
}

/// Returns the records before the first torn one. Damage to a synced record is an error, because
/// dropping it could lose writes.
fn parse(mut bytes: &[u8]) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    while let Some((body, rest)) = split(bytes) {
        records.push(Record::decode(body)?);
        bytes = rest;
    }
    // The damage may be in a length, so a later record can begin at any byte.
    let later = (0..bytes.len()).filter_map(|offset| split(&bytes[offset..]));
    let mut later = later.filter_map(|(body, _)| Record::decode(body).ok());
    match records.last().map(Record::number) {
        Some(last) if later.all(|record| record.last_durable() <= last) => Ok(records),
        // The first record cannot be torn, because it was synced before the file got its name.
        _ => Err(
            "a synced record of the log is damaged: remove this node, and join with a new id"
                .into(),
        ),
    }
}

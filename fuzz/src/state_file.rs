//! The state file. Arbitrary bytes must be either read or rejected, and reading must never change
//! them.
//!
//! Few random bytes end with a correct checksum, so most inputs only choose the bytes before it.

use core::cell::RefCell;
use core::time::Duration;
use std::path::PathBuf;

use arbitrary::Arbitrary;
use raft_core::{HardState, Membership, NodeId, Term};
use raft_files::StateDir;
use raft_replica::files::{Identity, MAX_TERM, StateFile, StoreError};
use tempfile::TempDir;

const CLUSTER: &str = "fuzz";
const ID: NodeId = NodeId(1);

fn identity() -> Identity {
    Identity::new(CLUSTER, ID, Membership::new(&[ID]).expect("one voter"))
}

/// The content of the state file.
#[derive(Debug, Arbitrary)]
pub enum Run<'a> {
    /// Any bytes.
    Any(&'a [u8]),
    /// Any bytes between a correct header and a correct checksum.
    Framed {
        /// The version. 1 and 2 exist.
        version: u8,
        /// The bytes.
        rest: &'a [u8],
    },
    /// A state that a node wrote, then damaged.
    Written {
        /// The state.
        state: State,
        /// Bits to flip in one byte.
        bits: u8,
        /// The offset of the byte.
        place: u16,
        /// The new length of the file.
        length: Option<u8>,
    },
}

/// A state to write.
#[derive(Debug, Arbitrary)]
pub struct State {
    term: u64,
    voted_for: Option<u64>,
    timeout: (u64, u32),
}

impl State {
    fn hard_state(&self) -> HardState {
        HardState {
            current_term: Term(self.term.min(MAX_TERM.0)),
            voted_for: self.voted_for.map(NodeId),
            election_timeout: Duration::new(self.timeout.0, self.timeout.1 % 1_000_000_000),
        }
    }
}

impl Run<'_> {
    /// Runs the input.
    ///
    /// # Panics
    ///
    /// If a check fails.
    pub fn check(self) {
        match self {
            Run::Any(bytes) => {
                let _ = open(bytes);
            }
            Run::Framed { version, rest } => {
                let _ = open(&framed(u32::from(version), rest));
            }
            Run::Written {
                state,
                bits,
                place,
                length,
            } => {
                let state = state.hard_state();
                let whole = write(&state);
                assert_eq!(open(&whole), Ok(state));
                let mut bytes = whole.clone();
                let place = usize::from(place) % bytes.len();
                bytes[place] ^= bits;
                if let Some(length) = length {
                    bytes.resize(usize::from(length), 0);
                }
                if bytes != whole {
                    assert!(open(&bytes).is_err(), "a damaged state is read");
                }
            }
        }
    }
}

fn framed(version: u32, rest: &[u8]) -> Vec<u8> {
    let mut file = b"raftstat".to_vec();
    file.extend_from_slice(&version.to_le_bytes());
    file.extend_from_slice(&(8 + 4 + 4 + rest.len() as u32 + 4).to_le_bytes());
    file.extend_from_slice(rest);
    let checksum = crc32fast::hash(&file);
    file.extend_from_slice(&checksum.to_le_bytes());
    file
}

thread_local! {
    /// All inputs share a state directory.
    static DIRECTORY: RefCell<TempDir> = RefCell::new(directory());
}

/// Makes a directory, in memory if possible: the store syncs each file that it reads.
fn directory() -> TempDir {
    let memory = std::path::Path::new("/dev/shm");
    let made = if memory.is_dir() {
        TempDir::new_in(memory)
    } else {
        TempDir::new()
    };
    let made = made.expect("a temporary directory");
    create(made.path());
    made
}

fn create(directory: &std::path::Path) -> StateFile {
    let dir = StateDir::create(directory).expect("a directory");
    let mut file = StateFile::create(dir, identity()).expect("no state");
    file.accept().expect("a written state");
    file
}

fn in_directory<T>(act: impl FnOnce(PathBuf) -> T) -> T {
    DIRECTORY.with_borrow(|directory| act(directory.path().to_owned()))
}

/// Returns the bytes that a node writes for a state.
fn write(state: &HardState) -> Vec<u8> {
    in_directory(|directory| {
        let file = directory.join("state");
        // An earlier input left a file.
        std::fs::remove_file(&file).expect("a state to remove");
        create(&directory).persist(state).expect("a written state");
        std::fs::read(&file).expect("a state to read")
    })
}

/// Opens a state file of these bytes.
fn open(bytes: &[u8]) -> Result<HardState, String> {
    in_directory(|directory| {
        let file = directory.join("state");
        std::fs::write(&file, bytes).expect("a written file");
        let opened = StateDir::open(&directory)
            .and_then(|dir| StateFile::open(dir, identity()))
            .and_then(|mut file| file.accept().map(|()| file));
        let left = std::fs::read(&file).expect("a state to read");
        // The store adds the voters to a file of version 1.
        let version_1 = bytes.get(8) == Some(&1) && opened.is_ok();
        assert!(version_1 || left == bytes, "reading changed the file");
        match opened {
            Ok(mut store) => {
                let state = store.state();
                store.persist(&state).expect("a written state");
                let again = std::fs::read(&file).expect("a state to read");
                let same = version_1 || again == bytes;
                assert!(same, "the same state is written as other bytes");
                Ok(state)
            }
            Err(error) => {
                assert!(!matches!(error, StoreError::Io { .. }), "{error}");
                Err(error.to_string())
            }
        }
    })
}

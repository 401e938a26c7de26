//! Durable state on a real file system.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::time::Duration;

use raft_core::{HardState, Membership, NodeId, Term};
use raft_driver_mio::error::{StartError, StoreError};
use raft_driver_mio::raft_replica::files::{Identity, MAX_TERM, StateFile};
use raft_files::StateDir;
use tempfile::TempDir;

use crate::common::system;

const CLUSTER: &str = "test";
const ME: NodeId = NodeId(3);
const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), ME];

type Opened = Result<(StateFile, HardState), StoreError>;

fn accept(mut file: StateFile) -> Opened {
    file.accept()?;
    let state = file.state();
    Ok((file, state))
}

fn create(directory: &Path, identity: Identity) -> Opened {
    accept(StateFile::create(StateDir::create(directory)?, identity)?)
}

fn open(directory: &Path, identity: Identity) -> Opened {
    accept(StateFile::open(StateDir::open(directory)?, identity)?)
}

fn replace_voters(directory: &Path, identity: Identity) -> Opened {
    accept(StateFile::replace_voters(
        StateDir::open(directory)?,
        identity,
    )?)
}

fn of(cluster: &str, id: NodeId, voters: &[NodeId]) -> Identity {
    Identity::new(cluster, id, Membership::new(voters).unwrap())
}

fn named(cluster: &str) -> Identity {
    of(cluster, ME, &VOTERS)
}

fn me() -> Identity {
    named(CLUSTER)
}

fn state(term: u64) -> HardState {
    HardState {
        current_term: Term(term),
        voted_for: Some(NodeId(2)),
        election_timeout: Duration::from_millis(500),
    }
}

/// The directory of a node in term 7. The store is closed.
fn directory() -> TempDir {
    system::raise_file_limit();
    let directory = tempfile::tempdir().unwrap();
    let (mut store, _) = create(directory.path(), me()).unwrap();
    store.persist(&state(7)).unwrap();
    directory
}

fn state_file(directory: &TempDir) -> std::path::PathBuf {
    directory.path().join("state")
}

/// All files of a directory, with their bytes.
fn contents(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    fs::read_dir(directory)
        .unwrap()
        .map(|entry| {
            let entry = entry.unwrap();
            let name = entry.file_name().into_string().unwrap();
            (name, fs::read(entry.path()).unwrap())
        })
        .collect()
}

/// Opens the state and returns the error, which names the directory. The files must not change.
fn refused(directory: &Path, cluster: &str, id: NodeId) -> StoreError {
    let before = contents(directory);
    let error = open(directory, of(cluster, id, &VOTERS)).unwrap_err();
    assert_eq!(contents(directory), before);
    assert!(
        error.to_string().contains(directory.to_str().unwrap()),
        "{error}"
    );
    error
}

/// A state file with these fields, its length and its checksum.
fn state_file_of(version: u32, fields: &[u8]) -> Vec<u8> {
    let length = 16 + fields.len() + 4;
    let mut bytes = b"raftstat".to_vec();
    bytes.extend(version.to_le_bytes());
    bytes.extend(u32::try_from(length).unwrap().to_le_bytes());
    bytes.extend(fields);
    let checksum = crc32fast::hash(&bytes);
    bytes.extend(checksum.to_le_bytes());
    bytes
}

/// The fields of a state file.
fn fields(term: u64, voted: u8, node: u64, nanoseconds: u32) -> Vec<u8> {
    let mut bytes = old_fields(term, voted, node, nanoseconds);
    bytes.extend([3, 0]);
    bytes.extend(VOTERS.iter().flat_map(|voter| voter.0.to_le_bytes()));
    // No log.
    bytes.extend([0; 16]);
    bytes
}

/// The fields of a state file of version 1, which names no voters.
fn old_fields(term: u64, voted: u8, node: u64, nanoseconds: u32) -> Vec<u8> {
    let mut bytes = vec![4, 0];
    bytes.extend(CLUSTER.as_bytes());
    bytes.extend(ME.0.to_le_bytes());
    bytes.extend(term.to_le_bytes());
    bytes.push(voted);
    bytes.extend(node.to_le_bytes());
    bytes.extend(0u64.to_le_bytes());
    bytes.extend(nanoseconds.to_le_bytes());
    bytes
}

#[test]
fn a_new_node_starts_with_empty_state() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("a/b");
    let (store, created) = create(&directory, me()).unwrap();
    assert_eq!(created, HardState::first_boot());
    drop(store);
    let (_store, opened) = open(&directory, me()).unwrap();
    assert_eq!(opened, HardState::first_boot());
}

#[test]
#[cfg_attr(windows, ignore = "Windows has no file modes")]
fn only_the_owner_has_access_to_files_and_directory() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("of-this-host/state-of-3");
    let (mut store, _) = create(&directory, me()).unwrap();
    store.persist(&state(1)).unwrap();
    let mode = |path: &Path| system::mode(path).unwrap();
    assert_eq!(mode(directory.parent().unwrap()), 0o700);
    assert_eq!(mode(&directory), 0o700);
    assert_eq!(mode(&directory.join("state")), 0o600);
    assert_eq!(mode(&directory.join("lock")), 0o600);
}

/// These bytes are published. A change of them needs a new version.
#[test]
fn golden_bytes() {
    let directory = directory();
    assert_eq!(
        fs::read(state_file(&directory)).unwrap(),
        state_file_of(3, &fields(7, 1, 2, 500_000_000))
    );
    let bytes = fs::read(state_file(&directory)).unwrap();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        "7261667473746174030000006900000004007465737403000000000000000700000000000000010200000000\
         00000000000000000000000065cd1d0300010000000000000002000000000000000300000000000000000000\
         00000000000000000000000000817f2f7a"
    );
}

#[test]
fn the_latest_state_is_found_and_no_other_file_remains() {
    let directory = directory();
    let (mut store, found) = open(directory.path(), me()).unwrap();
    assert_eq!(found, state(7));
    for term in 8..12 {
        store.persist(&state(term)).unwrap();
    }
    drop(store);
    let (_store, found) = open(directory.path(), me()).unwrap();
    assert_eq!(found, state(11));
    let names: Vec<String> = contents(directory.path()).into_keys().collect();
    assert_eq!(names, ["lock", "state"]);
}

#[test]
fn state_is_created_once() {
    let directory = directory();
    let before = contents(directory.path());
    let error = create(directory.path(), me()).unwrap_err();
    assert_matches!(error, StoreError::Exists { .. }, "{error:?}");
    assert!(error.to_string().contains("Start::Found"), "{error}");
    assert_eq!(contents(directory.path()), before);
    // The same for a file that is no state.
    fs::write(state_file(&directory), "something else").unwrap();
    let error = create(directory.path(), me()).unwrap_err();
    assert_matches!(error, StoreError::Exists { .. }, "{error:?}");
    assert_eq!(fs::read(state_file(&directory)).unwrap(), b"something else");
}

#[test]
fn a_start_without_state_creates_none() {
    let parent = tempfile::tempdir().unwrap();
    let error = refused(parent.path(), CLUSTER, ME);
    assert_matches!(error, StoreError::Absent { .. }, "{error:?}");
    for call in ["Start::Found", "Start::Join", "Handle::replace_member"] {
        assert!(error.to_string().contains(call), "{error}");
    }
    // `main` prints this if it returns the error.
    let text = error.to_string();
    assert_eq!(format!("{:?}", StartError::Store(error)), text);
    let nowhere = parent.path().join("nowhere");
    let error = open(&nowhere, me()).unwrap_err();
    assert_matches!(error, StoreError::Absent { .. }, "{error:?}");
    assert!(!nowhere.exists());
}

#[test]
fn only_one_process_can_open_the_state() {
    let directory = directory();
    let (mut store, _) = open(directory.path(), me()).unwrap();
    for _ in 0..2 {
        let error = refused(directory.path(), CLUSTER, ME);
        assert_matches!(error, StoreError::Locked { .. }, "{error:?}");
        // The lock must hold although `state` is a new file.
        store.persist(&state(9)).unwrap();
    }
    let error = create(directory.path(), me()).unwrap_err();
    assert_matches!(error, StoreError::Locked { .. }, "{error:?}");
    drop(store);
    open(directory.path(), me()).unwrap();
}

#[test]
fn the_state_of_another_cluster_or_node_is_refused() {
    let directory = directory();
    let error = refused(directory.path(), "other", ME);
    assert_matches!(&error, StoreError::OtherCluster(_, found, _) if found == CLUSTER, "{error:?}");
    let error = refused(directory.path(), CLUSTER, NodeId(4));
    assert_matches!(error, StoreError::OtherNode(_, ME, _), "{error:?}");
}

#[test]
fn newer_state_is_refused() {
    let directory = directory();
    fs::write(
        state_file(&directory),
        state_file_of(5, b"of another shape"),
    )
    .unwrap();
    let error = refused(directory.path(), CLUSTER, ME);
    assert_matches!(error, StoreError::Version(_, 5), "{error:?}");
}

#[test]
fn an_implausible_term_is_refused() {
    let directory = directory();
    let path = state_file(&directory);
    fs::write(&path, state_file_of(3, &fields(MAX_TERM.0 + 1, 1, 2, 0))).unwrap();
    let error = refused(directory.path(), CLUSTER, ME);
    assert_matches!(error, StoreError::ImplausibleTerm { .. }, "{error:?}");
    fs::write(&path, state_file_of(3, &fields(MAX_TERM.0, 1, 2, 0))).unwrap();
    open(directory.path(), me()).unwrap();
}

#[test]
fn a_truncated_file_is_refused() {
    let directory = directory();
    let whole = fs::read(state_file(&directory)).unwrap();
    for length in 0..whole.len() {
        fs::write(state_file(&directory), &whole[..length]).unwrap();
        let error = refused(directory.path(), CLUSTER, ME);
        assert_matches!(error, StoreError::Truncated { .. }, "{length}: {error:?}");
    }
}

#[test]
fn a_file_with_a_flipped_bit_is_refused() {
    let directory = directory();
    let whole = fs::read(state_file(&directory)).unwrap();
    for bit in 0..whole.len() * 8 {
        let mut flipped = whole.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        fs::write(state_file(&directory), &flipped).unwrap();
        let error = refused(directory.path(), CLUSTER, ME);
        // A flipped bit in the length makes the file look cut.
        assert_matches!(
            error,
            StoreError::Damaged { .. } | StoreError::Truncated { .. },
            "{bit}: {error:?}"
        );
    }
}

#[test]
fn impossible_fields_with_a_valid_checksum_are_refused() {
    let directory = directory();
    let good = fields(7, 1, 2, 0);
    let mut all = vec![
        fields(7, 2, 2, 0),
        fields(7, 0, 2, 0),
        fields(7, 1, 2, 1_000_000_000),
        [&good[..], &[0]].concat(),
    ];
    all.extend((0..good.len()).map(|length| good[..length].to_vec()));
    for fields in all {
        fs::write(state_file(&directory), state_file_of(3, &fields)).unwrap();
        let error = refused(directory.path(), CLUSTER, ME);
        assert_matches!(error, StoreError::Damaged { .. }, "{fields:?}: {error:?}");
    }
}

#[test]
fn a_file_that_is_far_too_long_is_refused() {
    let directory = directory();
    let path = state_file(&directory);
    let mut long = fs::read(&path).unwrap();
    long.resize(1 << 20, 0);
    fs::write(&path, long).unwrap();
    let error = refused(directory.path(), CLUSTER, ME);
    assert_matches!(error, StoreError::Damaged { .. }, "{error:?}");
}

/// To open a FIFO would block for ever. With a link to a missing file, `--init` says that there is
/// state, and a start without it says that there is none.
#[test]
#[cfg(unix)]
fn special_files_in_place_of_the_state_or_the_lock_are_refused() {
    use std::os::unix::fs::symlink;

    let mkfifo = |path: &Path| std::process::Command::new("mkfifo").arg(path).status();
    for name in ["state", "lock"] {
        let directory = directory();
        let path = directory.path().join(name);
        let special: [&dyn Fn(); 3] = [
            &|| assert!(mkfifo(&path).unwrap().success()),
            &|| fs::create_dir(&path).unwrap(),
            &|| symlink("nowhere", &path).unwrap(),
        ];
        for make in special {
            let remove = || fs::remove_file(&path).or_else(|_| fs::remove_dir(&path));
            remove().unwrap();
            make();
            for start in [open, create] {
                let error = start(directory.path(), me()).unwrap_err();
                assert_matches!(error, StoreError::NotAFile { .. }, "{error:?}");
                assert!(!error.to_string().contains("Start::Found"), "{error}");
            }
        }
    }
}

#[test]
fn a_node_keeps_its_voters_until_they_are_replaced() {
    let directory = directory();
    let other = || of(CLUSTER, ME, &[ME, NodeId(2), NodeId(4)]);
    let before = contents(directory.path());
    let error = open(directory.path(), other()).unwrap_err();
    assert_matches!(error, StoreError::OtherVoters { .. }, "{error:?}");
    assert!(
        error.to_string().contains("Start::ReplaceVoters"),
        "{error}"
    );
    assert_eq!(contents(directory.path()), before);
    open(directory.path(), me()).unwrap();

    // New voters may know fewer terms, but no term may have two leaders. So the term grows beyond
    // all earlier ones.
    let (store, found) = replace_voters(directory.path(), other()).unwrap();
    assert_eq!(
        (found.current_term, found.voted_for),
        (Term(1_000_007), None)
    );
    drop(store);
    let (store, reopened) = open(directory.path(), other()).unwrap();
    assert_eq!(reopened, found);
    drop(store);
    // The option is for one start. In a service file it would accept any later list.
    let error = replace_voters(directory.path(), other()).unwrap_err();
    assert_matches!(error, StoreError::SameVoters { .. }, "{error:?}");
    let error = open(directory.path(), me()).unwrap_err();
    assert_matches!(error, StoreError::OtherVoters { .. }, "{error:?}");
}

#[test]
fn state_without_voters_takes_those_of_its_next_start() {
    let directory = directory();
    let old = state_file_of(1, &old_fields(7, 1, 2, 500_000_000));
    fs::write(state_file(&directory), old).unwrap();
    let (store, found) = open(directory.path(), me()).unwrap();
    assert_eq!(found, state(7));
    drop(store);
    let other = of(CLUSTER, ME, &[ME]);
    let error = open(directory.path(), other).unwrap_err();
    assert_matches!(error, StoreError::OtherVoters { .. }, "{error:?}");
}

#[test]
fn half_written_files_do_no_harm() {
    let directory = directory();
    let leftover = directory.path().join(".state-a1b2c3.tmp");
    fs::write(&leftover, b"raftst").unwrap();
    fs::write(directory.path().join("control.sock.tmp"), b"not ours").unwrap();
    // The leftover stays as long as the state is refused.
    refused(directory.path(), "other", ME);
    let (mut store, found) = open(directory.path(), me()).unwrap();
    assert_eq!(found, state(7));
    store.persist(&state(8)).unwrap();
    assert!(!leftover.exists());
    assert!(directory.path().join("control.sock.tmp").exists());
}

#[test]
fn a_write_that_fails_leaves_the_state_as_it_was() {
    let directory = directory();
    let (mut store, _) = open(directory.path(), me()).unwrap();
    let path = state_file(&directory);
    // Not even root can replace a directory by a file.
    fs::remove_file(&path).unwrap();
    fs::create_dir(&path).unwrap();
    let error = store.persist(&state(8)).unwrap_err();
    assert!(
        error.to_string().contains(path.to_str().unwrap()),
        "{error}"
    );
    let names: Vec<_> = fs::read_dir(directory.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(names.len(), 2, "{names:?}");
}

#[test]
fn the_name_of_a_cluster_may_have_255_bytes_and_no_more() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("state");
    let error = create(&directory, named(&"x".repeat(256))).unwrap_err();
    assert_matches!(error, StoreError::ClusterName(256));
    for name in ["", &"x".repeat(255)] {
        let directory = parent.path().join(format!("{}", name.len()));
        drop(create(&directory, named(name)).unwrap());
        open(&directory, named(name)).unwrap();
    }
}

testkit::seeded::properties! {
    fn persisted_state_is_found_again(term: u64, voted_for: Option<u64>, seconds: u64, nanoseconds: u32) -> bool {
        let state = HardState {
            current_term: Term(term.min(MAX_TERM.0)),
            voted_for: voted_for.map(NodeId),
            election_timeout: Duration::new(seconds, nanoseconds % 1_000_000_000),
        };
        let directory = directory();
        let (mut store, _) = open(directory.path(), me()).unwrap();
        store.persist(&state).unwrap();
        drop(store);
        open(directory.path(), me()).unwrap().1 == state
    }

    fn any_bytes_are_refused(bytes: Vec<u8>, behind: bool) -> bool {
        let directory = directory();
        let bytes = if behind { state_file_of(3, &bytes) } else { bytes };
        fs::write(state_file(&directory), bytes).unwrap();
        matches!(
            refused(directory.path(), CLUSTER, ME),
            StoreError::Damaged { .. } | StoreError::Truncated { .. }
        )
    }
}

//! `check` runs a user's state machine under faults.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use raft_driver_sim::{Check, Random, check, check_on_disk};
use raft_replica::{At, StateMachine, Storage, WriteImage};
use serde::{Deserialize, Serialize};

use crate::visits::{Flaw, Visits};

#[test]
fn a_sound_state_machine_passes() {
    if let Err(failure) = check(Visits::default(), |random| random.below(5), 0..2) {
        panic!("{failure}");
    }
}

#[test]
fn state_machines_that_differ_between_nodes_are_found() {
    for (flaw, pages, seeds) in [
        (Flaw::SharedState, 1, 0..3),
        (Flaw::Unordered, 9, 0..3),
        (Flaw::ForgetsLatest, 3, 0..12),
    ] {
        let failure = check(Visits::with(flaw), |random| random.below(pages), seeds).unwrap_err();
        let text = failure.to_string();
        assert!(text.contains("differ"), "{text}");
        assert!(!failure.recording.records.is_empty());
    }
}

/// A list in a file of its own. It works on a copy, and replaces the file when it saves.
struct OnDisk {
    list: Vec<u64>,
    file: Rc<RefCell<Saved>>,
    /// Whether it writes every change to its file at once.
    is_hasty: bool,
}

/// The list, and the progress of the replica.
type Saved = (Vec<u64>, Option<Vec<u8>>);

impl OnDisk {
    fn open(file: &mut Rc<RefCell<Saved>>) -> Self {
        OnDisk {
            list: file.borrow().0.clone(),
            file: Rc::clone(file),
            is_hasty: false,
        }
    }
}

impl StateMachine for OnDisk {
    type Command = u64;
    type Answer = usize;

    fn apply(&mut self, number: u64, _: &At) -> usize {
        self.list.push(number);
        if self.is_hasty {
            self.file.borrow_mut().0.clone_from(&self.list);
        }
        self.list.len()
    }
}

impl Storage for OnDisk {
    /// Like a read transaction on another connection, it sees only what was saved.
    fn image(&self) -> io::Result<WriteImage> {
        let saved = &self.file.borrow().0;
        let bytes: Vec<u8> = saved
            .iter()
            .flat_map(|number| number.to_le_bytes())
            .collect();
        Ok(Box::new(move |to| to.write_all(&bytes)))
    }

    fn restore(&mut self, image: &mut dyn io::Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        image.read_to_end(&mut bytes)?;
        let numbers = bytes.as_chunks().0.iter().copied();
        self.list = numbers.map(u64::from_le_bytes).collect();
        Ok(())
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        *self.file.borrow_mut() = (self.list.clone(), Some(progress.to_vec()));
        Ok(true)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.file.borrow().1.clone())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(!self.list.is_empty()))
    }
}

#[test]
fn a_state_machine_on_disk_survives_crashes_between_any_two_steps() {
    let command = |random: &mut Random| random.below(9);
    if let Err(failure) = check_on_disk(OnDisk::open, command, 0..2) {
        panic!("{failure}");
    }
}

#[test]
fn a_state_machine_on_disk_has_invariants_and_upgrades_too() {
    let check = Check::on_disk(OnDisk::open, |_, state| state.list.len() as u64).seeds(0..1);
    assert!(check.run_upgrade_from(&check).unwrap().changes("command") > 100);
    let failure = check
        .invariant("short", |state| state.list.len() < 3)
        .run()
        .unwrap_err();
    assert_eq!(
        failure.explanation.matches(" at index ").count(),
        3,
        "{failure}"
    );
}

/// Its image also has a counter that differs between hosts, like the header of a database file.
struct WithHeader(OnDisk, u8);

impl StateMachine for WithHeader {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, number: u64, at: &At) {
        self.0.apply(number, at);
    }
}

impl Storage for WithHeader {
    fn image(&self) -> io::Result<WriteImage> {
        let header = self.1;
        let list = self.0.image()?;
        Ok(Box::new(move |to| to.write_all(&[header]).and(list(to))))
    }

    fn restore(&mut self, image: &mut dyn io::Read) -> io::Result<()> {
        self.1 = self.1.wrapping_add(1);
        image.read_exact(&mut [0]).and(self.0.restore(image))
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        self.0.fingerprint()
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        self.0.save(progress)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        self.0.saved()
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        self.0.holds_data()
    }
}

#[test]
fn states_on_disk_are_compared_by_their_fingerprints() {
    let open = |file: &mut _| WithHeader(OnDisk::open(file), 0);
    check_on_disk(open, |random| random.below(9), 0..1).unwrap();
    // Each start adds an item, which no response shows.
    let differing = |file: &mut _| {
        let mut state = open(file);
        state.0.list.push(1);
        state
    };
    let failure = check_on_disk(differing, |random| random.below(9), 0..4).unwrap_err();
    assert!(failure.to_string().contains("differ"), "{failure}");
}

#[test]
fn a_state_machine_that_keeps_more_than_it_saved_is_found() {
    let command = |random: &mut Random| random.below(9);
    let open = |file: &mut _| OnDisk {
        is_hasty: true,
        ..OnDisk::open(file)
    };
    let failure = check_on_disk(open, command, 0..12).unwrap_err();
    assert!(
        failure.to_string().starts_with("after a crash"),
        "{failure}"
    );
}

#[test]
fn a_panic_is_found_and_named() {
    let failure = check(Visits::with(Flaw::Divides), |random| random.below(9), 0..12).unwrap_err();
    assert!(failure.to_string().contains("divide by zero"), "{failure}");
}

/// Serde reads no 128-bit number inside a tagged enum.
#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Balance {
    Empty,
    Of { amount: u128 },
}

/// The command decides whether the amount goes into the state or into the result.
impl StateMachine for Balance {
    type Command = Option<Option<bool>>;
    type Answer = Balance;

    fn apply(&mut self, to_state: Self::Command, _: &At) -> Balance {
        let large = Balance::Of { amount: u128::MAX };
        if to_state == Some(Some(true)) {
            *self = large;
            return Balance::Empty;
        }
        large
    }
}

#[test]
fn commands_states_and_results_that_do_not_read_back_are_found() {
    for (initial, command, expected) in [
        (Balance::Empty, Some(None), "does not read it back"),
        (Balance::Empty, Some(Some(true)), "cannot read back"),
        (Balance::Empty, Some(Some(false)), "cannot read back"),
        (Balance::Of { amount: u128::MAX }, None, "cannot read back"),
    ] {
        let failure = check(initial, |_| command, 0..1).unwrap_err();
        assert!(failure.to_string().contains(expected), "{failure}");
    }
}

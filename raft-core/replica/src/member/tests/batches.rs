//! The jobs of a database. A busy one gets few and large batches, because each one costs a commit.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::Duration;

use raft_core::{Membership, NodeId};

use crate::files::snapshots::{FOLDER, Snapshot, Snapshots};
use crate::files::tests::{Text, at, with_folder};
use crate::member::jobs::machine::Machine;
use crate::member::jobs::{ApplyTask, Committed, Finished, Job, Task};
use crate::{At, Caller, Database, OnDisk, Prepared, Replica, Stamp, Storage, WriteImage, medium};

fn job(index: u64, bytes: usize) -> Job {
    Job(Task::Apply(ApplyTask::Entries(Committed {
        entries: vec![(at(1, index), vec![0; bytes].into())],
        through: at(1, index),
        is_awaited: index == 1,
        may_wait: index == 1,
        ..Committed::default()
    })))
}

#[test]
fn only_small_jobs_with_entries_are_merged() {
    let mut first = job(1, 1);
    assert!(first.merge(job(2, 1)).is_none());
    assert!(first.merge(job(3, 1 << 20)).is_some());
    assert!(first.merge(Job(Task::Apply(ApplyTask::Save))).is_some());
    assert!(first.is_urgent());
    let Task::Apply(ApplyTask::Entries(merged)) = first.0 else {
        panic!("the job has changed its kind");
    };
    let positions = merged.entries.iter().map(|entry| entry.0);
    assert!(positions.eq([at(1, 1), at(1, 2)]) && merged.is_awaited);
    assert_eq!(merged.through, at(1, 2));
}

struct Empty;

impl Database for Empty {
    type Command = ();
    type Answer = ();

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(false))
    }

    fn apply(&mut self, (): (), _: &At) -> io::Result<()> {
        Ok(())
    }

    fn commit(&mut self, _: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        Ok(())
    }

    fn rollback(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        Ok(BTreeMap::new())
    }

    fn export(&self) -> io::Result<WriteImage> {
        Ok(Box::new(|_| Ok(())))
    }

    fn import(&mut self, _: &mut dyn Read, _: &BTreeMap<u64, Vec<u8>>) -> io::Result<()> {
        Ok(())
    }
}

/// Submits commands in any order, and returns which of them cause a request.
fn requests_of_a_burst<S: Storage<Command: Default>>(state: S) -> [bool; 5] {
    let mut replica = Replica::open(state).unwrap();
    let now = Duration::ZERO;
    replica.found().unwrap();
    let mut caller = Caller::new(NodeId(1), &replica, 1, Duration::from_secs(1), now);
    let stamp = Stamp {
        time: now,
        seed: 0,
        version: 1,
    };
    let opening = stamp.entry(&caller.request(now).unwrap());
    caller.receive(&replica.apply(at(1, 1), &opening).unwrap());
    [(); 5].map(|()| {
        let command = Prepared::new(&S::Command::default()).unwrap();
        caller.submit(command.in_any_order(), now).unwrap();
        caller.request(now).is_some()
    })
}

#[test]
fn a_burst_in_any_order_does_not_fill_the_window_of_a_database_with_single_commands() {
    let in_memory = requests_of_a_burst(Text::default());
    assert_eq!(in_memory, [true, true, true, true, false]);
    let database = requests_of_a_burst(OnDisk::new(Empty));
    assert_eq!(database, [true, true, false, true, false]);
}

#[test]
fn a_database_waits_for_the_next_export_if_a_placeholder_has_replaced_the_one_to_import() {
    let snapshots = Snapshots(with_folder(FOLDER).dir());
    let export = Snapshot {
        position: at(1, 5),
        members: Membership::new(&[NodeId(1)]).unwrap(),
        addresses: Vec::new(),
        length: 0,
        awaits: None,
        kind: Default::default(),
    };
    let placeholder = Snapshot {
        awaits: Some(at(1, 9)),
        ..export.clone()
    };
    snapshots.write(placeholder, medium::empty(), 0).unwrap();
    let replica = Replica::open(OnDisk::new(Empty)).unwrap();
    let mut machine = Machine::new(NodeId(1), replica, snapshots);
    let load = Job(Task::Apply(ApplyTask::Load(export, None)));
    assert!(!matches!(machine.run(load).0.0, Finished::Failed(_)));
    assert!(!machine.contains(at(1, 5)));
}

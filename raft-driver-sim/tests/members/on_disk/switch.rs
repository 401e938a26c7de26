//! A cluster in which only some members have switched from `Storage` to `Database`.

use std::cell::Cell;

use raft_replica::member::Admin;
use raft_replica::{StorageKind, Transactions};

use super::*;

/// A simulated cluster has only one type of state machine.
enum Program {
    Old(Saving),
    New(OnDisk<List>),
}

macro_rules! either {
    ($program:expr, $inner:ident => $call:expr) => {
        match $program {
            Program::Old($inner) => $call,
            Program::New($inner) => $call,
        }
    };
}

impl StateMachine for Program {
    type Command = u8;
    type Answer = usize;

    fn apply(&mut self, row: u8, at: &At) -> usize {
        either!(self, inner => inner.apply(row, at))
    }
}

impl Storage for Program {
    fn image(&self) -> io::Result<WriteImage> {
        either!(self, inner => inner.image())
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        either!(self, inner => inner.restore(image))
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        either!(self, inner => inner.fingerprint())
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        either!(self, inner => inner.save(progress))
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        either!(self, inner => inner.saved())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        either!(self, inner => inner.holds_data())
    }

    fn storage_kind(&self) -> StorageKind<'_, u8, usize> {
        either!(self, inner => inner.storage_kind())
    }

    fn database_mut(&mut self) -> Option<&mut dyn Transactions<u8, usize>> {
        either!(self, inner => inner.database_mut())
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn members_that_have_switched_and_members_that_have_not_heal_each_other_in_ci() {
    let places = initial_places();
    let switched = Cell::new(0);
    let open = |node: NodeId| match (places[node.0 as usize].open(), node.0 < switched.get()) {
        (list, true) => Program::New(OnDisk::new(list)),
        (list, false) => Program::Old(Saving(list)),
    };
    let mut hosts = Cluster::new(&setup(), 1, open, None).unwrap();
    let mut rows = vec![INITIAL_ROW];
    let mut insert_and_compare = |hosts: &mut Cluster<Program>, count| {
        for length in (rows.len() + 1..).take(count) {
            assert_eq!(hosts.call(B, &7, TIMEOUT).unwrap(), Ok(length));
        }
        rows.resize(rows.len() + count, 7);
        for node in VOTERS {
            hosts.read(node, TIMEOUT).unwrap();
        }
        hosts.run_for(2 * SETTLE).unwrap();
        assert!(places.iter().all(|place| place.get().rows == rows));
    };
    insert_and_compare(&mut hosts, 3);
    for next in [A, B] {
        hosts.crash(next, Crash::Kill);
        switched.set(next.0 + 1);
        hosts.start(next);
        insert_and_compare(&mut hosts, MANY);

        hosts.crash(A, Crash::Kill);
        places[0].replace(Tables::default());
        hosts.start(A);
        insert_and_compare(&mut hosts, 1);

        let leader = hosts.leader().unwrap();
        hosts.admin(leader, Admin::Transfer(Some(A)));
        insert_and_compare(&mut hosts, 1);
        assert_eq!(hosts.leader(), Some(A));
        // The old program receives an export, and then restarts from it.
        for loses_directory in [true, false] {
            hosts.crash(C, Crash::PowerCut);
            if loses_directory {
                hosts.wipe(C);
            }
            places[2].replace(Tables::default());
            hosts.start(C);
            insert_and_compare(&mut hosts, 1);
        }
    }
}

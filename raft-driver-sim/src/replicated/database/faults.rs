//! The faults of a cluster that only a database gets: an import while its member runs, and batches
//! that find no space.
//!
//! Crashes alone cause neither. They open the database again, which hides whatever it keeps in
//! memory across an import or a rollback.

use core::cell::Cell;
use core::time::Duration;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read};

use raft_core::NodeId;
use raft_replica::member::Admin;
use raft_replica::{At, Database, Fingerprinter, OnDisk, WriteImage};

use crate::cluster::Cluster;
use crate::random::{Chance, Random};
use crate::replicated::clusters::crash_or_disconnect;
use crate::replicated::recorded::Recorded;

/// This member applies commands, and is then cut off until the others have deleted the entries that
/// it needs.
const IMPORTER: NodeId = NodeId(0);
/// The turns of those steps. The others get the time to elect a leader and to compact, and the
/// importer to apply further commands.
const ISOLATE: u32 = 25;
const COMPACT: u32 = 50;
const REUNITE: u32 = 70;
const FIRST_CRASH: u32 = 90;
/// The chance of a full disk in each later turn.
const FULL_DISK: Chance = Chance::percent(4);

pub(super) fn inject<D: Database>(
    cluster: &mut Cluster<'_, Recorded<'_, OnDisk<Faulty<D>>>>,
    turn: u32,
    node: NodeId,
    random: &mut Random,
) {
    match turn {
        ISOLATE => cluster.partition(&[IMPORTER]),
        COMPACT => cluster
            .node_ids()
            .filter(|id| *id != IMPORTER)
            .for_each(|id| _ = cluster.admin(id, Admin::Compact)),
        REUNITE => cluster.partition(&[]),
        ..FIRST_CRASH => {}
        _ if random.chance(FULL_DISK) => {
            let step = [Step::Apply, Step::Commit][random.below(2) as usize];
            if let Some(member) = cluster.member(node) {
                let recorded = member.machine().replica().state();
                recorded.state.fails.set(Some(step));
            }
        }
        _ => crash_or_disconnect(cluster, turn, node, random),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Apply,
    Commit,
}

/// A database that reports a full disk once when it is told to. It accepts no command as a
/// deletion, so that none displaces another.
pub(super) struct Faulty<D> {
    pub(super) database: D,
    fails: Cell<Option<Step>>,
}

impl<D> Faulty<D> {
    pub(super) fn new(database: D) -> Self {
        Faulty {
            database,
            fails: Cell::default(),
        }
    }

    fn pass(&mut self, step: Step) -> io::Result<()> {
        let failure = self.fails.get_mut().take_if(|failing| *failing == step);
        failure.map_or(Ok(()), |_| Err(ErrorKind::StorageFull.into()))
    }
}

impl<D: Database> Database for Faulty<D> {
    type Command = D::Command;
    type Answer = D::Answer;

    const VERSION: u32 = D::VERSION;

    fn apply(&mut self, command: D::Command, at: &At) -> io::Result<D::Answer> {
        let result = self.database.apply(command, at)?;
        self.pass(Step::Apply).map(|()| result)
    }

    fn commit(&mut self, progress: &BTreeMap<u64, Option<Vec<u8>>>) -> io::Result<()> {
        self.pass(Step::Commit)?;
        self.database.commit(progress)
    }

    fn rollback(&mut self) -> io::Result<()> {
        self.database.rollback()
    }

    fn sync(&mut self) -> io::Result<()> {
        self.database.sync()
    }

    fn progress(&self) -> io::Result<BTreeMap<u64, Vec<u8>>> {
        self.database.progress()
    }

    fn export(&self) -> io::Result<WriteImage> {
        self.database.export()
    }

    fn import(&mut self, from: &mut dyn Read, progress: &BTreeMap<u64, Vec<u8>>) -> io::Result<()> {
        self.database.import(from, progress)
    }

    fn fingerprint(&self) -> io::Result<Option<u64>> {
        self.database.fingerprint()
    }

    fn pin_fingerprint(&self) -> io::Result<Option<Fingerprinter>> {
        self.database.pin_fingerprint()
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        self.database.holds_data()
    }

    fn free_space(&self) -> Option<u64> {
        self.database.free_space()
    }

    fn size_hint(&self) -> Option<u64> {
        self.database.size_hint()
    }

    fn needs(command: &D::Command) -> u32 {
        D::needs(command)
    }

    fn alarm(&self) -> Option<(Duration, D::Command)> {
        self.database.alarm()
    }
}

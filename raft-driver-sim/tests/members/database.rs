//! State machines that keep their data in files of their own, beside the data directory.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Cluster, Crash, Setup, SimDir, address};
use raft_driver_sim::{Random, Stream};
use raft_replica::member::{Admin, Lane, MemberChange, Start, open_with_backup, recover};
use raft_replica::{At, Replica, StateMachine, Storage, WriteImage};

const WITHIN: Duration = Duration::from_secs(30);
const A: NodeId = NodeId(0);
const C: NodeId = NodeId(2);
const D: NodeId = NodeId(3);

/// The committed contents of a database.
#[derive(Clone, Debug, Default, PartialEq)]
struct Contents {
    rows: Vec<u8>,
    progress: Option<Vec<u8>>,
    declines_saves: bool,
    cannot_tell: bool,
}

type File = Rc<RefCell<Contents>>;

/// A list with an open transaction. As with SQLite, an image reads only what is committed.
struct Database {
    rows: Vec<u8>,
    file: File,
}

impl Database {
    fn open(file: &File) -> Database {
        Database {
            rows: file.borrow().rows.clone(),
            file: Rc::clone(file),
        }
    }
}

impl StateMachine for Database {
    type Command = u8;
    type Answer = ();

    fn apply(&mut self, row: u8, _: &At) {
        self.rows.push(row);
    }
}

impl Storage for Database {
    fn image(&self) -> io::Result<WriteImage> {
        let rows = self.file.borrow().rows.clone();
        Ok(Box::new(move |to| to.write_all(&rows)))
    }

    fn restore(&mut self, image: &mut dyn io::Read) -> io::Result<()> {
        self.rows.clear();
        image.read_to_end(&mut self.rows).map(drop)
    }

    fn save(&mut self, progress: &[u8]) -> io::Result<bool> {
        let mut file = self.file.borrow_mut();
        if !file.declines_saves {
            file.rows.clone_from(&self.rows);
            file.progress = Some(progress.to_vec());
        }
        Ok(!file.declines_saves)
    }

    fn saved(&self) -> io::Result<Option<Vec<u8>>> {
        Ok(self.file.borrow().progress.clone())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok((!self.file.borrow().cannot_tell).then_some(!self.rows.is_empty()))
    }
}

type Hosts = Cluster<'static, Database>;

/// Three voters with `--auto` and a spare machine, and their databases.
fn cluster(seed: u64) -> (Hosts, [File; 4]) {
    let mut setup = Setup::default();
    setup.spares = 1;
    setup.heals = true;
    setup.limits.log = 2_000;
    let files: [File; 4] = Default::default();
    let own = files.clone();
    let open = move |node: NodeId| Database::open(&own[node.0 as usize]);
    (Cluster::new(&setup, seed, open, None).unwrap(), files)
}

fn insert(hosts: &mut Hosts, row: u8, count: usize) {
    for _ in 0..count {
        hosts.call(A, &row, WITHIN).unwrap().unwrap();
    }
}

fn snapshot(hosts: &Hosts, node: NodeId) -> LogIndex {
    let stats = hosts.member(node).unwrap().member().stats();
    stats.log.unwrap().snapshot
}

fn backup(hosts: &mut Hosts) -> io::Result<Vec<u8>> {
    let mut backup = Vec::new();
    hosts.member_mut(A).unwrap().image()?(&mut backup)?;
    Ok(backup)
}

#[test]
fn a_backup_has_the_commands_since_the_last_save() {
    let (mut hosts, files) = cluster(1);
    insert(&mut hosts, 7, 3);
    assert!(files[0].borrow().rows.len() < 3, "they are not saved yet");
    let mut restored = Replica::open(Database::open(&File::default())).unwrap();
    restored.restore(&*backup(&mut hosts).unwrap()).unwrap();
    assert_eq!(restored.state().rows, [7; 3]);
}

#[test]
fn a_database_that_does_not_save_gets_no_snapshot_and_no_backup() {
    let (mut hosts, files) = cluster(1);
    files[0].borrow_mut().declines_saves = true;
    insert(&mut hosts, 7, 60);
    assert_eq!(snapshot(&hosts, A), LogIndex(0));
    let error = backup(&mut hosts).unwrap_err().to_string();
    assert!(error.contains("Storage::save must commit"), "{error}");
    files[0].borrow_mut().declines_saves = false;
    hosts.run_for(WITHIN / 10).unwrap();
    insert(&mut hosts, 7, 10);
    assert!(snapshot(&hosts, A) > LogIndex(0));
}

/// The database of another cluster, which is further than the one of the test will get, in index
/// and in term.
fn foreign() -> Contents {
    let (mut hosts, files) = cluster(2);
    for _ in 0..4 {
        let leader = hosts.elect(WITHIN).unwrap();
        hosts.crash(leader, Crash::Kill);
        hosts.start(leader);
        insert(&mut hosts, 9, 20);
    }
    hosts.run_for(WITHIN / 10).unwrap();
    files[0].take()
}

fn is_ready(hosts: &Hosts, node: NodeId) -> bool {
    let log = hosts
        .member(node)
        .and_then(|running| running.member().stats().log);
    log.is_some_and(|log| log.is_ready(node))
}

#[test]
fn a_node_that_joins_keeps_the_files_of_another_cluster_and_overwrites_those_of_its_own() {
    let (mut hosts, files) = cluster(1);
    insert(&mut hosts, 7, 3);
    let foreign = foreign();
    files[3].replace(foreign.clone());
    hosts.expect_error(D, "written in another cluster");
    hosts.settings_mut(D).start = Start::Join;
    hosts.start(D);
    assert!(
        hosts
            .run_until(WITHIN, |cluster| cluster.view(D).is_none())
            .unwrap()
    );
    assert_eq!(*files[3].borrow(), foreign);
    hosts.run_for(WITHIN / 10).unwrap();
    files[3].replace(files[0].borrow().clone());
    hosts.start(D);
    let add = MemberChange::Add(D, address(D));
    hosts.change_members(A, &add, WITHIN).unwrap();
    assert_eq!(hosts.read(D, WITHIN).unwrap().rows, [7; 3]);
}

#[test]
fn a_node_that_joins_keeps_files_that_may_hold_data_which_was_never_replicated() {
    for cannot_tell in [false, true] {
        let (mut hosts, files) = cluster(1);
        insert(&mut hosts, 7, 3);
        let own = Contents {
            rows: vec![9],
            cannot_tell,
            ..Contents::default()
        };
        files[3].replace(own.clone());
        hosts.expect_error(D, "may hold data that the cluster does not have");
        hosts.settings_mut(D).start = Start::Join;
        hosts.start(D);
        assert!(
            hosts
                .run_until(WITHIN, |cluster| cluster.view(D).is_none())
                .unwrap()
        );
        assert_eq!(*files[3].borrow(), own);
    }
}

#[test]
fn a_node_that_heals_overwrites_its_former_files_even_if_it_crashes_before_the_load() {
    let foreign = foreign();
    for crashes in [false, true] {
        let (mut hosts, files) = cluster(1);
        insert(&mut hosts, 7, 3);
        hosts.run_for(WITHIN / 10).unwrap();
        hosts.wipe(C);
        files[2].borrow_mut().rows.push(8);
        let former = files[2].borrow().clone();
        hosts.start(C);
        if crashes {
            let is_admitted =
                |cluster: &mut Hosts| cluster.member(C).unwrap().member().identity().is_some();
            assert!(hosts.run_until(WITHIN, is_admitted).unwrap());
            hosts.set_stalled(C, Lane::Apply, true);
            let has_snapshot = |cluster: &mut Hosts| snapshot(cluster, C) > LogIndex(0);
            assert!(hosts.run_until(WITHIN, has_snapshot).unwrap());
            hosts.run_for(WITHIN / 10).unwrap();
            assert_eq!(*files[2].borrow(), former);
            hosts.crash(C, Crash::PowerCut);
            hosts.heal(C);
            hosts.start(C);
        }
        assert!(
            hosts
                .run_until(WITHIN, |cluster| is_ready(cluster, C))
                .unwrap()
        );
        assert_eq!(hosts.read(C, WITHIN).unwrap().rows, [7; 3]);

        // A restart refuses the files of another cluster.
        hosts.run_for(WITHIN / 10).unwrap();
        hosts.expect_error(C, "disk id");
        hosts.crash(C, Crash::Kill);
        files[2].replace(foreign.clone());
        hosts.start(C);
        let error = hosts.error(C).unwrap();
        assert_eq!(error.matches("disk id").count(), 2, "{error}");
        assert_eq!(*files[2].borrow(), foreign);
        files[2].take();
        hosts.start(C);
        assert_eq!(hosts.read(C, WITHIN).unwrap().rows, [7; 3]);
    }
}

#[test]
fn a_backup_is_refused_beside_the_database_of_an_earlier_cluster() {
    let (mut hosts, files) = cluster(1);
    insert(&mut hosts, 7, 3);
    let backup = backup(&mut hosts).unwrap();
    let before = files[0].borrow().clone();
    let random = || Random::new(1, Stream::Script);
    let settings = hosts.settings_mut(A).clone();
    let dir = SimDir::new(random());
    let backup = Some((&mut &backup[..] as &mut dyn io::Read, Duration::ZERO));
    let state = Database::open(&files[0]);
    let random = Box::new(random());
    let opened = open_with_backup(
        settings,
        Arc::new(dir),
        state,
        backup,
        random,
        Duration::ZERO,
    );
    let error = opened.err().unwrap().to_string();
    assert!(error.contains("data of an earlier cluster"), "{error}");
    assert_eq!(*files[0].borrow(), before);
}

#[test]
fn a_recovery_keeps_the_database_but_refuses_one_that_is_ahead_of_the_log() {
    let (mut hosts, files) = cluster(1);
    insert(&mut hosts, 7, 3);
    hosts.run_for(WITHIN / 10).unwrap();
    let in_time = files[2].borrow().clone();
    // The same directory, had it gone on, would have saved this.
    let ahead = {
        let (mut twin, files) = cluster(1);
        insert(&mut twin, 7, 3);
        insert(&mut twin, 8, 9);
        twin.run_for(WITHIN / 10).unwrap();
        files[2].take()
    };
    hosts
        .node_ids()
        .for_each(|node| hosts.crash(node, Crash::Kill));
    let disk = hosts.disk(C).clone();
    let random = Random::new(1, Stream::Script);
    assert!(recover(Arc::new(disk), Box::new(random), Duration::ZERO, |_| true).unwrap());
    hosts.expect_error(C, "old copy");
    hosts.settings_mut(C).start = Start::Restart;
    files[2].replace(ahead);
    hosts.start(C);
    assert!(hosts.error(C).unwrap().contains("old copy"));
    files[2].replace(in_time);
    hosts.start(C);
    assert_eq!(hosts.read(C, WITHIN).unwrap().rows, [7; 3]);
}

#[test]
fn a_snapshot_after_a_restart_has_no_command_beyond_its_position() {
    let (mut hosts, files) = cluster(1);
    insert(&mut hosts, 7, 3);
    hosts.run_for(WITHIN / 10).unwrap();
    hosts.crash(C, Crash::Kill);
    insert(&mut hosts, 7, 3);
    hosts.run_for(WITHIN / 10).unwrap();
    insert(&mut hosts, 7, 3);
    // This saves the database, which is then ahead of the commit index in the data directory.
    backup(&mut hosts).unwrap();
    hosts.crash(NodeId(1), Crash::Kill);
    hosts.crash(A, Crash::Kill);
    hosts.start(A);
    hosts.run_for(WITHIN / 10).unwrap();
    hosts.admin(A, Admin::Compact);
    hosts.run_for(WITHIN / 10).unwrap();

    // Otherwise the receiver has applied entries that are not in its log, and takes itself for an
    // old copy.
    hosts.set_job_time(C, Lane::Log, WITHIN / 100..=WITHIN / 100);
    hosts.settings_mut(C).start = Start::Restart;
    hosts.start(C);
    let has_loaded = |_: &mut Hosts| files[2].borrow().rows.len() == 9;
    assert!(hosts.run_until(WITHIN, has_loaded).unwrap());
    hosts.crash(C, Crash::PowerCut);
    hosts.start(C);
    assert_eq!(hosts.error(C), None);
    assert_eq!(hosts.read(C, WITHIN).unwrap().rows, [7; 9]);
}

//! State machines that keep their data in files of their own, beside the data directory.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Cluster, Setup};
use raft_replica::{At, Replica, StateMachine, Storage, WriteImage};

const WITHIN: Duration = Duration::from_secs(30);
const A: NodeId = NodeId(0);

/// The committed contents of a database.
#[derive(Clone, Debug, Default, PartialEq)]
struct Contents {
    rows: Vec<u8>,
    progress: Option<Vec<u8>>,
    declines_saves: bool,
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
}

type Hosts = Cluster<'static, Database>;

/// Three voters with `--auto` and a spare machine, and their databases.
fn cluster(seed: u64) -> (Hosts, [File; 4]) {
    let mut setup = Setup::default();
    (setup.spares, setup.heals, setup.limits.log) = (1, true, 2_000);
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

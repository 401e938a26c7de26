//! The disks that runs start from. Reaching a snapshot or a fourth member takes many steps, so each
//! process does it once and then copies the files.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use raft_driver_sim::cluster::SimDir;
use raft_replica::files::Dir;

use super::cluster::Cluster;
use super::history::History;
use super::node::{Condition, ELECTION_TIMEOUT, NODES};
use super::step::change_members;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prepared {
    Empty,
    /// Three members with one write.
    Bootstrapped,
    /// All three have a snapshot.
    Compacted,
    /// Node 2 needs a snapshot.
    Lagging,
    /// The former leader has entries that the others have replaced.
    Conflicting,
    FourMembers,
    /// Node 2 has lost its disk.
    Wiped,
}

const ALL: [Prepared; 7] = [
    Prepared::Empty,
    Prepared::Bootstrapped,
    Prepared::Compacted,
    Prepared::Lagging,
    Prepared::Conflicting,
    Prepared::FourMembers,
    Prepared::Wiped,
];

/// Names and contents. A folder is an empty file, and precedes its files.
type Files = Vec<(String, Vec<u8>)>;

struct Template {
    disks: [Files; NODES],
    history: History,
    starts: u64,
    was_wiped: bool,
}

impl Prepared {
    pub(super) fn select(byte: u8) -> Prepared {
        ALL[usize::from(byte) % ALL.len()]
    }

    /// A cluster with a copy of these disks, in which no node runs yet.
    pub(super) fn cluster(self) -> Cluster {
        static TEMPLATES: [OnceLock<Template>; ALL.len()] = [const { OnceLock::new() }; ALL.len()];
        let template = TEMPLATES[self as usize].get_or_init(|| {
            let cluster = self.build();
            Template {
                disks: cluster.nodes.each_ref().map(|node| read_files(&node.disk)),
                history: cluster.history,
                starts: cluster.starts,
                was_wiped: cluster.was_wiped,
            }
        });
        let mut cluster = Cluster::new();
        for (node, files) in cluster.nodes.iter_mut().zip(&template.disks) {
            if !files.is_empty() {
                write_files(&node.disk, files);
                node.condition = Condition::Intact;
            }
        }
        cluster.history = template.history.clone();
        cluster.starts = template.starts;
        cluster.was_wiped = template.was_wiped;
        cluster
    }

    fn build(self) -> Cluster {
        let mut cluster = Cluster::new();
        if self == Prepared::Empty {
            return cluster;
        }
        cluster.start_all();
        cluster.write_and_wait(0, 0);
        cluster.run_for(4 * ELECTION_TIMEOUT);
        let leader = cluster.history.latest_leader;
        match self {
            Prepared::Empty | Prepared::Bootstrapped => {}
            Prepared::Compacted => compact(&mut cluster),
            Prepared::Lagging => {
                cluster.kill(2);
                cluster.run_for(10 * ELECTION_TIMEOUT);
                compact(&mut cluster);
            }
            Prepared::Conflicting => {
                cluster.write_and_wait(leader, 0);
                cluster.network.partition = 1 << leader;
                cluster.write(leader, 0);
                cluster.write_and_wait((leader + 1) % 3, 0);
            }
            Prepared::FourMembers => change_members(&mut cluster, leader, 3),
            Prepared::Wiped => {
                compact(&mut cluster);
                cluster.wipe(2);
            }
        }
        cluster.run_for(8 * ELECTION_TIMEOUT);
        cluster
    }
}

fn compact(cluster: &mut Cluster) {
    (0..6).for_each(|_| cluster.write_and_wait(0, 300));
    cluster.run_for(ELECTION_TIMEOUT);
    assert!(!cluster.nodes[0].disk.files("snapshots/").is_empty());
}

fn read_files(disk: &SimDir) -> Files {
    let read = |(name, length): (String, u64)| {
        let mut bytes = vec![0; length as usize];
        disk.open(&name).unwrap().read_at(0, &mut bytes).unwrap();
        (name, bytes)
    };
    disk.files("").into_iter().map(read).collect()
}

fn write_files(disk: &SimDir, files: &Files) {
    // Otherwise the member would take the files for a copy, and stay out of elections.
    disk.hide_birth_times();
    let mut folders = BTreeSet::new();
    for (name, bytes) in files {
        let file = disk.create(name).unwrap();
        file.write_at(0, bytes).unwrap();
        file.sync().unwrap();
        folders.insert(name.rsplit_once('/').map_or("", |(folder, _)| folder));
    }
    folders.iter().for_each(|folder| disk.sync(folder).unwrap());
}

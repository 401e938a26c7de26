//! What a large database costs, with a process for each node.

use std::fs::{self, File};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::{Cluster, MIN_DATA, NODES, size, until};
use crate::median;

const RESTARTS: usize = 7;

pub fn measure(sizes: impl Iterator<Item = usize>) {
    let mut cluster = Cluster::new();
    let mut loaded = 0;
    NODES.into_iter().for_each(|id| cluster.start(id));
    for megabytes in sizes {
        let leader = cluster.healthy_leader();
        while loaded < megabytes {
            cluster.ask(leader, &loaded.to_string());
            loaded += 1;
        }
        println!("{megabytes} MB:");
        disk_usage(&cluster, "after loading");
        restart(&mut cluster);
        heal(&mut cluster);
        let has_export = |id| size(&cluster.path(id, "raft/snapshots")) > MIN_DATA;
        until(|| (!NODES.into_iter().any(has_export)).then_some(()));
        disk_usage(&cluster, "after healing");
    }
}

fn disk_usage(cluster: &Cluster, when: &str) {
    cluster.healthy_leader();
    let ratio = |id| {
        let database = size(&until(|| cluster.file(id, "db", "sqlite")));
        size(&cluster.path(id, "")) as f64 / database as f64
    };
    println!(
        "  all files over the database, {when}: {:.2?}",
        NODES.map(ratio)
    );
}

/// From the start of a killed follower to its first linearizable read.
fn restart(cluster: &mut Cluster) {
    let mut restart = || {
        let follower = cluster.healthy_leader() % 3 + 1;
        cluster.kill(follower);
        let began = Instant::now();
        cluster.start(follower);
        cluster.ask(follower, "read");
        began.elapsed().as_secs_f64()
    };
    let times: Vec<_> = (0..RESTARTS).map(|_| restart()).collect();
    println!(
        "  restart to first read: {:.3} s of {times:.3?}",
        median(times.clone())
    );
}

/// Wipes a follower, while one client writes to the leader.
fn heal(cluster: &mut Cluster) {
    let leader = cluster.healthy_leader();
    let follower = leader % 3 + 1;
    let is_healed = AtomicBool::new(false);
    cluster.kill(follower);
    fs::remove_dir_all(cluster.path(follower, "")).unwrap();

    let began = Instant::now();
    let copy = cluster.path(leader, "copy");
    fs::copy(cluster.file(leader, "db", "sqlite").unwrap(), &copy).unwrap();
    File::open(&copy).unwrap().sync_all().unwrap();
    println!("  copy and sync of the file: {:.1?}", began.elapsed());
    fs::remove_file(copy).unwrap();

    let began = Instant::now();
    cluster.start(follower);
    thread::scope(|scope| {
        scope.spawn(|| {
            cluster.ask(follower, "read");
            println!("  wiped node to first read: {:.1?}", began.elapsed());
            is_healed.store(true, Relaxed);
        });
        let is_exporting = || cluster.file(leader, "raft/snapshots", "tmp").is_some();
        let mut in_export = Duration::ZERO;
        let mut overall = Duration::ZERO;
        let mut waited = None;
        while !is_healed.load(Relaxed) {
            let was_exporting = is_exporting();
            let sent = Instant::now();
            cluster.ask(leader, "write");
            let took = sent.elapsed();
            overall = overall.max(took);
            if was_exporting || is_exporting() {
                in_export = in_export.max(took);
                waited.get_or_insert(began.elapsed());
            }
            thread::sleep(Duration::from_millis(5));
        }
        let waited = waited.expect("the leader has exported its database");
        println!("  wait before the export: {waited:.1?}");
        println!("  slowest write: {in_export:.0?} during the export, {overall:.0?} in all");
    });
}

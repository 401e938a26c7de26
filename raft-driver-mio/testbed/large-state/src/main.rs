//! Pauses and memory of a large state in memory, with three members in separate processes. Linux
//! only.
//!
//! The arguments are `btree` or `imbl`, and the number of objects. Two million need up to 6 GB. Set
//! `LOG=1` to see the logs of the members. With `load`, it measures the check for lost data
//! instead.

mod cluster;
mod load;
mod member;
#[cfg(test)]
mod recipe;
#[cfg(test)]
mod types;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::Duration;

use cluster::{Cluster, until};
use member::Object;

const OBJECTS: u64 = 200_000;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => ["btree", "imbl"]
            .into_iter()
            .for_each(|map| measure(map, OBJECTS)),
        [map @ ("btree" | "imbl"), objects] => {
            measure(map, objects.parse().expect("a number of objects"))
        }
        ["load"] => load::run(),
        ["member", "btree", ..] => member::run::<BTreeMap<String, Object>>(&args[2..]),
        ["member", "imbl", ..] => member::run::<imbl::OrdMap<String, Object>>(&args[2..]),
        _ => {
            eprintln!("usage: large-state [btree OBJECTS | imbl OBJECTS | load]");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}

fn measure(map: &str, objects: u64) {
    let mut cluster = Cluster::start(map, objects);
    cluster.during("nothing", |_| sleep(Duration::from_secs(2)));
    snapshot(&mut cluster, "snapshot");
    comparison(&mut cluster);
    let follower = cluster.follower();
    cluster.ask(follower, "compact");
    cluster.restart(follower, "never");
    installation(&mut cluster, follower);
    automatic_comparison(&mut cluster);
    // Such a type has a compact and a readable form, as a UUID has. So the library tests which one
    // reads back.
    cluster.ask(cluster.leader, "add-address");
    snapshot(&mut cluster, "snapshot with an IpAddr");
}

fn snapshot(cluster: &mut Cluster, name: &str) {
    cluster.during(name, |cluster| _ = cluster.ask(cluster.leader, "compact"))
}

fn comparison(cluster: &mut Cluster) {
    cluster.during("requested comparison", |cluster| {
        cluster.requested = cluster.ask(cluster.leader, "compare")
    })
}

/// A member asks for one ten seconds after its start.
fn automatic_comparison(cluster: &mut Cluster) {
    cluster.restart(cluster.follower(), "default");
    cluster.during("automatic comparison", |cluster| {
        assert_eq!(
            cluster.last_comparison(cluster.leader),
            cluster.requested,
            "the comparison has ended before its measurement"
        );
        if !until(25, || {
            cluster.last_comparison(cluster.leader) > cluster.requested
        }) {
            println!("no automatic comparison within 25 s");
        }
    })
}

/// The follower still has its old state in memory.
fn installation(cluster: &mut Cluster, follower: usize) {
    cluster.ask(follower, "isolate");
    cluster.ask(cluster.leader, "write");
    sleep(Duration::from_secs(3));
    cluster.ask(cluster.leader, "pause");
    let index = cluster.ask(cluster.leader, "compact");
    sleep(Duration::from_secs(2));
    cluster.during("installation", |cluster| {
        cluster.ask(follower, "reconnect");
        assert!(
            until(120, || cluster.ask(follower, "applied") >= index),
            "the follower has not caught up"
        );
    });
    assert_eq!(
        cluster.ask(follower, "snapshot-index"),
        index,
        "the follower has not needed the snapshot"
    );
}

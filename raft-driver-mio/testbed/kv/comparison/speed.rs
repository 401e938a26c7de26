//! All systems side by side. Their turns alternate, so that other work on the machine slows them
//! alike.

use std::net::SocketAddr;
use std::time::Duration;

use crate::load::Operation::{Get, Set};
use crate::load::{Load, Measured, Until};
use crate::servers::Servers;
use crate::table::{Table, latency, median, with_commas};
use crate::{Result, etcd, redis};

/// A figure is the median of so many turns. With three, the ratios of two runs differ by a third.
const TURNS: usize = 11;

const NAMES: [&str; 4] = ["one Redis", "`raft`", "three Valkey", "three etcd"];

/// The larger values come last, so that all reads find the small ones.
const ROWS: [(&str, Load); 7] = [
    ("SET, 1 client", Load::new(Set, 1, 1, 256)),
    ("SET, 50 clients", Load::new(Set, 50, 1, 256)),
    ("SET, 50 clients x 16", Load::FILL),
    ("GET, 1 client", Load::new(Get, 1, 1, 256)),
    ("GET, 50 clients", Load::new(Get, 50, 1, 256)),
    ("GET, 50 clients x 16", Load::new(Get, 50, 16, 256)),
    ("SET of 1 KiB, 1,000 clients", Load::new(Set, 1000, 1, 1024)),
];

type Run = fn(&Load, SocketAddr, usize, Until) -> Result<Measured>;

fn start(program: &str) -> Result<[Servers; 4]> {
    Ok([
        Servers::redis()?,
        Servers::raft(program)?,
        Servers::valkey()?,
        Servers::etcd()?,
    ])
}

pub(crate) fn idle(program: &str, turn: Duration) -> Result<()> {
    let systems = start(program)?;
    let readings = [(); TURNS + 1].map(|()| {
        std::thread::sleep(turn);
        systems.each_ref().map(Servers::cpu)
    });
    let shares = [0, 1, 2, 3].map(|at| {
        median(readings.windows(2).map(|pair| pair[1][at] - pair[0][at])) / turn.as_secs_f64()
    });
    let mut table = Table::default();
    for ((name, servers), share) in NAMES.iter().zip(&systems).zip(shares) {
        table.add(
            "% of a core, all members",
            name,
            format!("{:.2}", share * 100.0),
        );
        table.add(
            "over three Valkey",
            name,
            format!("{:.2}", share / shares[2]),
        );
        table.add(
            "MB of the largest member",
            name,
            (servers.largest("VmRSS:")? / 1_000_000).to_string(),
        );
    }
    table.print("idle");
    Ok(())
}

pub(crate) fn rates(program: &str, keys: usize, turn: Duration) -> Result<()> {
    let [alone, raft, valkey, etcd] = &start(program)?;
    let plain: Run = Load::run::<redis::Client>;
    let columns: [(_, _, _, Run); 5] = [
        (NAMES[0], alone, alone.leader, plain),
        (NAMES[1], raft, raft.leader, plain),
        ("`raft`, at a follower", raft, raft.follower(), plain),
        (NAMES[2], valkey, valkey.leader, Load::run::<redis::Waiting>),
        (NAMES[3], etcd, etcd.leader, Load::run::<etcd::Client>),
    ];
    let [mut rates, mut costs, mut waits, mut memory] = <[Table; 4]>::default();
    for (name, servers, id, run) in columns {
        if id == servers.leader {
            run(
                &Load::FILL,
                servers.for_clients(id),
                keys,
                Until::Sent(keys),
            )?;
            servers.settle();
            memory.add(
                "each key written once",
                name,
                (servers.largest("VmRSS:")? / 1_000_000).to_string(),
            );
        }
    }
    let mut medians = [0.0; 5];
    for (row, load) in ROWS {
        eprintln!("{row}");
        let mut turns = columns.map(|_| Vec::new());
        for _ in 0..TURNS {
            for ((_, servers, id, run), turns) in columns.iter().zip(&mut turns) {
                let before = servers.cpu();
                let measured = run(&load, servers.for_clients(*id), keys, Until::Elapsed(turn))?;
                servers.settle();
                turns.push((
                    (servers.cpu() - before) * 1e6 / measured.count as f64,
                    measured,
                ));
            }
        }
        medians = turns
            .each_ref()
            .map(|turns| median(turns.iter().map(|(_, turn)| turn.rate)));
        for (((name, ..), turns), rate) in columns.iter().zip(&turns).zip(medians) {
            rates.add(
                row,
                name,
                format!("{} ({:.2})", with_commas(rate as u64), rate / medians[0]),
            );
            costs.add(
                row,
                name,
                format!("{:.1}", median(turns.iter().map(|(cpu, _)| *cpu))),
            );
            let all = turns.iter().flat_map(|(_, turn)| &turn.waits);
            waits.add(row, name, latency(all));
        }
    }
    for ((name, ..), rate) in columns.iter().zip(medians) {
        let ratio = format!("{:.1}", rate / medians[4]);
        rates.add("the last row over etcd", name, ratio);
    }
    rates.print("a second (over Redis)");
    costs.print("µs of CPU for each, all members");
    waits.print("ms: p50 / p99 / slowest");
    memory.print("MB of the largest member");
    Ok(())
}

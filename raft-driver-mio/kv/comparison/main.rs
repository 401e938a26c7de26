//! The store beside Redis and etcd: one client program, the same keys, the same turns. `../compare` runs it.

mod etcd;
mod load;
mod redis;
mod servers;

use std::net::SocketAddr;
use std::time::Duration;

use load::{Load, Measured, Operation, Protocol, Until};
use servers::Servers;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// A figure is the median of so many turns.
const TURNS: usize = 3;

const FILL: Load = Load::new(Operation::Set, 50, 16, 256);
/// The larger values come last, so that all reads find the small ones.
const ROWS: [(&str, Load); 7] = [
    ("SET/s, 1 client", Load::new(Operation::Set, 1, 1, 256)),
    ("SET/s, 50 clients", Load::new(Operation::Set, 50, 1, 256)),
    ("SET/s, 50 clients, 16 at a time", FILL),
    ("GET/s, 1 client", Load::new(Operation::Get, 1, 1, 256)),
    ("GET/s, 50 clients", Load::new(Operation::Get, 50, 1, 256)),
    (
        "GET/s, 50 clients, 16 at a time",
        Load::new(Operation::Get, 50, 16, 256),
    ),
    (
        "SET/s of 1 KiB, 1,000 clients",
        Load::new(Operation::Set, 1000, 1, 1024),
    ),
];
/// The row whose latency is shown.
const TIMED: usize = 1;
const LAST_ROWS: [&str; 2] = [
    "SET, 50 clients: median / p99, ms",
    "MB of the largest member, each key written once",
];

fn main() -> Result<()> {
    // Cargo passes `--bench`.
    let program = std::env::args().skip(1).find(|word| word != "--bench");
    let program = program.as_deref().unwrap_or(env!("CARGO_BIN_EXE_raft"));
    let turn = std::env::var("TURN").map_or(Some(1.25), |text| text.parse().ok());
    let turn = turn.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let turn = turn.ok_or("TURN is no number of seconds: give one such as 0.5")?;
    eprintln!(
        "load before: {}",
        std::fs::read_to_string("/proc/loadavg")?.trim()
    );
    let columns = [
        column::<redis::Client>(Servers::redis()?, turn)?,
        column::<redis::Client>(Servers::raft(program, true)?, turn)?,
        column::<redis::Client>(Servers::raft(program, false)?, turn)?,
        column::<etcd::Client>(Servers::etcd()?, turn)?,
    ];
    println!(
        "| | Redis, alone | `raft`, at the leader | `raft`, at a follower | etcd, at the leader |"
    );
    println!("|---|--:|--:|--:|--:|");
    let names = ROWS.iter().map(|(name, _)| name).chain(&LAST_ROWS);
    for (row, name) in names.enumerate() {
        let cells = columns.each_ref().map(|column| column[row].as_str());
        println!("| {name} | {} |", cells.join(" | "));
    }
    Ok(())
}

/// Measures all rows, and ends the servers.
fn column<P: Protocol>(
    (servers, address): (Servers, SocketAddr),
    turn: Duration,
) -> Result<Vec<String>> {
    FILL.run::<P>(address, Until::EachKeyOnce)?;
    // Now all servers have taken the same writes. Later the faster ones have taken more.
    let megabytes = servers.largest_memory()? / 1_000_000;
    let mut rows = Vec::new();
    for (name, load) in ROWS {
        let turns = (0..TURNS).map(|_| load.run::<P>(address, Until::Elapsed(turn)));
        let mut turns: Vec<Measured> = turns.collect::<Result<_>>()?;
        turns.sort_by_key(|turn| turn.rate);
        eprintln!("{name}: {} to {}", turns[0].rate, turns[TURNS - 1].rate);
        rows.push(turns.swap_remove(TURNS / 2));
    }
    let mut cells: Vec<String> = rows.iter().map(|row| with_commas(row.rate)).collect();
    let [median, p99] = [rows[TIMED].median, rows[TIMED].p99].map(|time| time.as_secs_f64() * 1e3);
    cells.extend([format!("{median:.1} / {p99:.1}"), megabytes.to_string()]);
    Ok(cells)
}

fn with_commas(number: u64) -> String {
    match number {
        ..1000 => number.to_string(),
        _ => format!("{},{:03}", with_commas(number / 1000), number % 1000),
    }
}

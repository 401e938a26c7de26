//! The measurements of raft-driver-mio/docs/reference/performance.md. Build with
//! `cargo build --release`, and run:
//!
//! - `raft-sqlite-bench inserts [ROUNDS]` compares the rates of all systems. It needs the program
//!   of `hiqlite/` in the same directory.
//! - `raft-sqlite-bench service [SECONDS]` measures a mixed load, and the size of the write-ahead
//!   log.
//! - `raft-sqlite-bench costs MB...` measures disk usage, restarts and healing at each size.
//! - `raft-sqlite-bench memory MB` measures the peak memory at one size.

mod cluster;
mod costs;
mod load;
mod memory;
mod rates;
mod service;
mod systems;

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let number = |text: &&str| text.parse().expect("a number");
    match &arguments[..] {
        ["inserts", rounds @ ..] => rates::compare(rounds.first().map_or(3, number)),
        ["service", seconds @ ..] => service::measure(seconds.first().map_or(30, number)),
        ["costs", sizes @ ..] => costs::measure(sizes.iter().map(number)),
        ["memory", size] => memory::measure(number(size)),
        ["node", id, dir, host] => cluster::serve(number(id), dir.as_ref(), host.parse().unwrap()),
        ["system", name, dir] => load::measure(systems::System::start(name, dir.as_ref())),
        _ => {
            eprintln!(
                "usage: raft-sqlite-bench inserts [ROUNDS] | service [SECONDS] | costs MB... | memory MB"
            );
            std::process::exit(2);
        }
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

//! The cost of a heartbeat, a round and an election.
//!
//! Without arguments it prints the nanoseconds of each unit of work. With `UNIT COUNT` it only does this work. Two runs
//! under `valgrind --tool=callgrind` with different counts then give the instructions of a unit: divide the difference
//! of the results by that of the counts. For an election, subtract `build3` from `election3`.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a benchmark reads the clock"
)]

mod units;

use std::process::ExitCode;
use std::time::Instant;

fn main() -> ExitCode {
    // Cargo passes `--bench`.
    let arguments: Vec<String> = std::env::args()
        .skip(1)
        .filter(|argument| argument != "--bench")
        .collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [] => {
            for (unit, description) in units::UNITS {
                println!("{unit:>9}  {:>9.1} ns  {description}", nanoseconds(unit));
            }
            ExitCode::SUCCESS
        }
        [unit, count] if count.parse().is_ok_and(|count| units::run(unit, count)) => {
            ExitCode::SUCCESS
        }
        _ => {
            let units: Vec<&str> = units::UNITS.iter().map(|(unit, _)| *unit).collect();
            let units = units.join(", ");
            eprintln!("usage: cost [UNIT COUNT], where UNIT is one of: {units}");
            ExitCode::from(2)
        }
    }
}

/// The best of ten repetitions, because noise only adds time.
fn nanoseconds(unit: &str) -> f64 {
    let count = 20_000;
    let repetition = |_| {
        let start = Instant::now();
        units::run(unit, count);
        start.elapsed().as_nanos()
    };
    let best = (0..10).map(repetition).min().unwrap_or_default();
    best as f64 / count as f64
}

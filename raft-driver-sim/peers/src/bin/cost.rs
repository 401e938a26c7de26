//! `cost ours|theirs UNIT COUNT`: does a unit of work, for callgrind to count. `cost [UNIT]`:
//! nanoseconds.

#[path = "../ours/mod.rs"]
mod ours;
#[path = "../theirs.rs"]
mod theirs;

use std::process::ExitCode;
use std::time::Instant;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [] | [_] => {
            let chosen: Vec<_> = ours::UNITS
                .iter()
                .filter(|(unit, _)| arguments.iter().all(|argument| argument == unit))
                .collect();
            if chosen.is_empty() {
                return usage();
            }
            for (unit, _) in chosen {
                let [ours, theirs] = nanoseconds(unit);
                println!("{unit} {ours:.0} {theirs:.0}");
            }
            ExitCode::SUCCESS
        }
        [who @ ("ours" | "theirs"), unit, count] => {
            let run = if who == "ours" {
                ours::run
            } else {
                theirs::run
            };
            match count.parse() {
                Ok(count) if run(unit, count) => ExitCode::SUCCESS,
                _ => usage(),
            }
        }
        _ => usage(),
    }
}

/// Ours and theirs: the medians of fifteen turns. They alternate, so that other load slows both.
fn nanoseconds(unit: &str) -> [f64; 2] {
    let count = 5_000;
    let time = |run: fn(&str, u64) -> bool| {
        let start = Instant::now();
        run(unit, count);
        start.elapsed().as_nanos()
    };
    let turns = [(); 15].map(|()| [time(ours::run), time(theirs::run)]);
    [0, 1].map(|side| {
        let mut times = turns.map(|turn| turn[side]);
        times.sort_unstable();
        times[times.len() / 2] as f64 / count as f64
    })
}

fn usage() -> ExitCode {
    let units: Vec<&str> = ours::UNITS.iter().map(|(unit, _)| *unit).collect();
    eprintln!(
        "usage: cost [UNIT | ours|theirs UNIT COUNT]; units: {}",
        units.join(", ")
    );
    ExitCode::from(2)
}

//! The store beside Redis, Valkey and etcd: one client program, the same keys, the same turns.
//! `../compare` runs it.

mod etcd;
mod load;
mod redis;
mod servers;
mod sizes;
mod speed;
mod table;
mod usage;

use std::time::Duration;

use rustix::process::{Resource, getrlimit, setrlimit};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The name of each part with a size, its keys, and whether it also measures times. A key counts
/// 442 bytes.
const SIZES: [(&str, usize, bool); 3] = [
    ("100k", 100_000, true),
    ("1M", 1_000_000, true),
    ("1GiB", 2_425_000, false),
];

fn main() -> Result<()> {
    // Cargo passes `--bench`.
    let parts: Vec<_> = std::env::args()
        .skip(1)
        .filter(|word| word != "--bench")
        .collect();
    let known = [&["speed", "idle"][..], &SIZES.map(|(name, ..)| name)].concat();
    if let Some(part) = parts.iter().find(|part| !known.contains(&part.as_str())) {
        return Err(format!(
            "{part} is no part: choose from {}, and name a program in RAFT",
            known.join(", ")
        )
        .into());
    }
    let wants = |name: &str| parts.is_empty() || parts.iter().any(|part| part == name);
    let program = std::env::var("RAFT").unwrap_or(env!("CARGO_BIN_EXE_raft").to_owned());
    let program = std::path::absolute(program)?.display().to_string();
    let turn = Duration::try_from_secs_f64(number("TURN", 0.8)?)?;
    let fewer = number("FEWER", 1.0)?;
    let scaled = |keys: usize| (keys as f64 / fewer).ceil() as usize;
    // For 1,000 clients.
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.current.max(Some(4096));
    setrlimit(Resource::Nofile, files)?;
    let load = std::fs::read_to_string("/proc/loadavg")?;
    println!("{program}, turns of {turn:?}, load before: {load}");
    if wants("idle") {
        speed::idle(&program, 4 * turn)?;
    }
    if wants("speed") {
        speed::rates(&program, scaled(100_000), turn)?;
    }
    let mut table = table::Table::default();
    for (name, keys, is_timed) in SIZES.into_iter().filter(|(name, ..)| wants(name)) {
        eprintln!("{name}");
        let column = format!("{} keys", table::with_commas(scaled(keys) as u64));
        let cell = &mut |row: &str, text| table.add(row, &column, text);
        sizes::measure(&program, scaled(keys), is_timed.then_some(turn), cell)?;
    }
    table.print("the largest of three members");
    Ok(())
}

fn number(variable: &str, default: f64) -> Result<f64> {
    let number = std::env::var(variable).map_or(Some(default), |text| text.parse().ok());
    let error = || format!("{variable} is no positive number: give one such as {default}").into();
    number
        .filter(|number| *number > 0.0 && number.is_finite())
        .ok_or_else(error)
}

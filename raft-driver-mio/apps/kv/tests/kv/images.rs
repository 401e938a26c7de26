//! How long commands take while an image of a million keys is written:
//! `cargo test --release -p raft-kv --test all kv:: -- --ignored --nocapture`

use std::io;
use std::thread;
use std::time::{Duration, Instant};

use super::member::Member;

/// How long this thread has waited for a CPU that other threads were using. That time is not
/// counted against the store.
fn waited() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = text.split(' ').nth(1).and_then(|word| word.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

#[test]
#[ignore = "a measurement, for a release build"]
fn no_command_waits_for_an_image() {
    const KEYS: usize = 1_000_000;
    let mut member = Member::new();
    let mut connection = member.connect();
    let value = "v".repeat(100);
    for first in (0..KEYS).step_by(100) {
        let keys = first..first + 100;
        let lines: String = keys.map(|key| format!("SET {key} {value}\r\n")).collect();
        member.send(&mut connection, lines.as_bytes());
    }
    let mut times = Vec::new();
    let mut run = |member: &mut Member, command: &str| {
        let before = waited();
        let begin = Instant::now();
        member.run(&mut connection, command);
        let time = begin.elapsed();
        times.push(time.saturating_sub(waited() - before));
    };
    let begin = Instant::now();
    let write = member.replica.image().unwrap();
    let copy = begin.elapsed();
    let image = thread::spawn(move || write(&mut io::sink()));
    for key in (0..KEYS).step_by(7).cycle() {
        if image.is_finished() {
            break;
        }
        run(&mut member, &format!("SET {key} new"));
        run(&mut member, &format!("GET {key}"));
    }
    image.join().unwrap().unwrap();
    let count = times.len();
    let slowest = times.iter().max().unwrap();
    println!("the copy took {copy:?}, the slowest of {count} commands {slowest:?}");
    assert!(copy.max(*slowest) < Duration::from_millis(10));
}

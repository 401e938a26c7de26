//! Proposals a second through three members in one process, without disk or network.

mod memory;
mod ours;
mod theirs;

use std::time::Duration;

use tokio::runtime::Builder;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The command of both sides: 16 bytes, which the state machine adds to its sum.
const COMMAND: u128 = 1 << 64 | 1;

/// For how long a turn makes new proposals.
const TURN: Duration = Duration::from_secs(1);

fn main() -> Result<()> {
    println!(
        "| in flight | ours, one thread | openraft, one thread | openraft, all cores | ours over the better |"
    );
    println!("|--:|--:|--:|--:|--:|");
    for in_flight in [1, 64, 4_096] {
        let theirs = |mut runtime: Builder| {
            runtime
                .enable_time()
                .build()?
                .block_on(theirs::rate(in_flight))
        };
        let mut turns = [[0.0; 3]; 3];
        for turn in &mut turns {
            *turn = [
                ours::rate(in_flight)?,
                theirs(Builder::new_current_thread())?,
                theirs(Builder::new_multi_thread())?,
            ];
        }
        let [ours, one, all] = [0, 1, 2].map(|side| {
            let mut rates = turns.map(|turn| turn[side]);
            rates.sort_by(f64::total_cmp);
            rates[1]
        });
        let ratio = ours / one.max(all);
        println!("| {in_flight} | {ours:.0} | {one:.0} | {all:.0} | {ratio:.1} |");
    }
    Ok(())
}

//! Proposals a second through three members in one process, without disk or network.

mod cluster;
mod memory;
mod ours;
mod theirs;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use cluster::{COMMAND, Result};
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime::Builder;

/// For how long a turn makes new proposals.
const TURN: Duration = Duration::from_secs(1);

const TURNS: usize = 3;

/// Another thread ends each turn, so that neither side reads the clock for that. A reading costs
/// 4 % of a proposal.
static IS_RUNNING: AtomicBool = AtomicBool::new(false);

fn begin_turn() {
    IS_RUNNING.store(true, Relaxed);
    std::thread::spawn(|| {
        std::thread::sleep(TURN);
        IS_RUNNING.store(false, Relaxed);
    });
}

fn is_running() -> bool {
    IS_RUNNING.load(Relaxed)
}

/// The CPU time of all threads.
fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.try_into().expect("it is not negative")
}

struct Sample {
    per_second: f64,
    /// For one command. Other load on the machine affects this less than the rate.
    cpu_micros: f64,
}

impl Sample {
    fn since(began: Instant, cpu: Duration, commands: u64) -> Sample {
        Sample {
            per_second: commands as f64 / began.elapsed().as_secs_f64(),
            cpu_micros: (cpu_time() - cpu).as_secs_f64() * 1e6 / commands as f64,
        }
    }
}

#[derive(Clone, Copy)]
enum Side {
    Ours,
    OneThread(theirs::Tuning),
    AllCores(theirs::Tuning),
}

impl Side {
    fn run(self, in_flight: u64) -> Result<Sample> {
        let (mut runtime, tuning) = match self {
            Side::Ours => return ours::run(in_flight),
            Side::OneThread(tuning) => (Builder::new_current_thread(), tuning),
            Side::AllCores(tuning) => (Builder::new_multi_thread(), tuning),
        };
        let runtime = runtime.enable_time().build()?;
        runtime.block_on(theirs::run(in_flight, tuning))
    }

    fn name(self) -> String {
        let (threads, tuning) = match self {
            Side::Ours => return "ours, one thread".to_owned(),
            Side::OneThread(tuning) => ("one thread", tuning),
            Side::AllCores(tuning) => ("all cores", tuning),
        };
        let call = tuning.commands_per_call;
        let message = tuning.entries_per_message;
        format!("openraft, {threads}, {call} per call, {message} per message")
    }
}

fn median(samples: &[Sample], figure: fn(&Sample) -> f64) -> f64 {
    let mut figures: Vec<_> = samples.iter().map(figure).collect();
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

fn main() -> Result<()> {
    println!("| in flight | configuration | commands per second | µs of CPU per command |");
    println!("|--:|---|--:|--:|");
    for in_flight in [1, 64, 4_096] {
        let tunings = theirs::Tuning::candidates(in_flight).into_iter();
        let theirs = tunings.flat_map(|tuning| [Side::OneThread(tuning), Side::AllCores(tuning)]);
        let sides = std::iter::once(Side::Ours).chain(theirs);
        let mut rows: Vec<_> = sides.map(|side| (side, Vec::new())).collect();
        // The sides take turns, so that a change in the machine's speed affects them all.
        for _ in 0..TURNS {
            for (side, samples) in &mut rows {
                samples.push(side.run(in_flight)?);
            }
        }
        for (side, samples) in rows {
            let rate = median(&samples, |sample| sample.per_second);
            let cpu = median(&samples, |sample| sample.cpu_micros);
            println!("| {in_flight} | {} | {rate:.0} | {cpu:.2} |", side.name());
        }
    }
    Ok(())
}

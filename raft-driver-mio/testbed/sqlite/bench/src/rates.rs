//! Inserts per second. Each client waits for its result before it sends the next row.

use std::path::Path;
use std::process::{self, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::median;
use crate::systems::{NAMES, System};

/// The number of clients, and the bytes in each row.
const LOADS: [(usize, usize); 3] = [(1, 100), (64, 100), (64, 4096)];
const DURATION: Duration = Duration::from_secs(2);

async fn rate(system: &System, (clients, bytes): (usize, usize)) -> f64 {
    static NEXT: AtomicI64 = AtomicI64::new(0);
    let (began, first) = (Instant::now(), NEXT.load(Relaxed));
    let is_over = Arc::new(AtomicBool::new(false));
    let client = |system: System, is_over: Arc<AtomicBool>| async move {
        while !is_over.load(Relaxed) {
            system
                .insert(NEXT.fetch_add(1, Relaxed), "x".repeat(bytes))
                .await;
        }
    };
    let clients: JoinSet<_> = (0..clients)
        .map(|_| client(system.clone(), Arc::clone(&is_over)))
        .collect();
    sleep(DURATION).await;
    is_over.store(true, Relaxed);
    clients.join_all().await;
    (NEXT.load(Relaxed) - first) as f64 / began.elapsed().as_secs_f64()
}

/// Prints the rate of one system for each load.
pub fn measure(name: &str, dir: &Path) {
    Runtime::new().unwrap().block_on(async {
        let system = System::start(name, dir).await;
        for load in LOADS {
            println!("{:.0}", rate(&system, load).await);
        }
        process::exit(0)
    })
}

/// The systems take turns, each in a new process and on new files.
pub fn compare(rounds: usize) {
    let run = |name| {
        let dir = TempDir::new().unwrap();
        let mut child = process::Command::new(std::env::current_exe().unwrap());
        child.args(["system", name]).arg(dir.path());
        let output = child.stderr(Stdio::inherit()).output().unwrap();
        assert!(output.status.success(), "{name} has failed");
        let rates = String::from_utf8(output.stdout).unwrap();
        let rates: Vec<f64> = rates.lines().map(|it| it.parse().unwrap()).collect();
        eprintln!("{name}: {rates:?}");
        rates
    };
    let rounds: Vec<_> = (0..rounds).map(|_| NAMES.map(run)).collect();
    println!("| inserts per second | {} | ratio |", NAMES.join(" | "));
    for (load, (clients, bytes)) in LOADS.into_iter().enumerate() {
        let rates =
            [0, 1, 2, 3].map(|system| median(rounds.iter().map(|it| it[system][load]).collect()));
        let cells = rates.map(|it| it.to_string()).join(" | ");
        println!(
            "| {bytes} B, {clients} clients | {cells} | {:.1} |",
            rates[0] / rates[1]
        );
    }
}

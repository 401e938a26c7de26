//! Compares the rates of inserts.

use std::process::{self, Stdio};

use tempfile::TempDir;

use crate::{load::LOADS, median, systems::NAMES};

/// The systems take turns, each in a new process and on new files.
pub fn compare(rounds: usize) {
    let run = |name: &str| {
        let dir = TempDir::new().unwrap();
        let mut program = std::env::current_exe().unwrap();
        if name.starts_with("hiqlite") {
            program.set_file_name("hiqlite-bench");
        }
        let mut child = process::Command::new(program);
        child.args(["system", name]).arg(dir.path());
        let output = child.stderr(Stdio::inherit()).output();
        let output = output.expect("`measure sqlite` builds hiqlite-bench beside this program");
        assert!(output.status.success(), "{name} has failed");
        let rates = String::from_utf8(output.stdout).unwrap();
        let rates: Vec<f64> = rates.lines().map(|line| line.parse().unwrap()).collect();
        eprintln!("{name}: {rates:?}");
        rates
    };
    let rounds: Vec<_> = (0..rounds).map(|_| NAMES.map(run)).collect();
    println!("| inserts per second | {} | ratio |", NAMES.join(" | "));
    for (load, (clients, bytes)) in LOADS.into_iter().enumerate() {
        let rates = [0, 1, 2, 3]
            .map(|system| median(rounds.iter().map(|round| round[system][load]).collect()));
        let cells = rates.map(|rate| rate.to_string()).join(" | ");
        println!(
            "| {bytes} B, {clients} clients | {cells} | {:.1} |",
            rates[0] / rates[1]
        );
    }
}

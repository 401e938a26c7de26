//! Draws what the nodes of an input do, as a page to walk through:
//!
//! ```sh
//! cargo run --manifest-path fuzz/Cargo.toml --no-default-features --example picture -- TARGET INPUT PAGE.html
//! ```
//!
//! Exit status: 0 the input passes, 1 it fails, 2 there is no page.

use std::fs;
use std::process::ExitCode;

use raft_driver_sim::timeline::Timeline;
use raft_fuzz::TARGETS;

const COMMAND: &str =
    "cargo run --manifest-path fuzz/Cargo.toml --no-default-features --example picture --";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match draw(&arguments) {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(failure)) => {
            println!("FAILED: {failure}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("picture: {error}");
            ExitCode::from(2)
        }
    }
}

/// Writes the page, and returns the check that the input fails.
fn draw(arguments: &[String]) -> Result<Option<String>, String> {
    let [name, file, page] = arguments else {
        return Err("usage: picture TARGET INPUT PAGE.html".into());
    };
    let target = TARGETS.iter().find(|target| target.name == name);
    let record = target
        .and_then(|target| target.record)
        .ok_or_else(|| format!("{name}: choose the target step, cluster or figure2"))?;
    let bytes = fs::read(file).map_err(|error| format!("{file}: {error}"))?;
    let mut recording = record(&bytes).ok_or_else(|| format!("{file}: the input makes no node"))?;
    recording.header.title = Some(format!("Fuzz target {name}, {file}"));
    recording.header.command = Some(format!("{COMMAND} {name} {file} {page}"));
    fs::write(page, Timeline::new(&recording).page())
        .map_err(|error| format!("{page}: {error}"))?;
    Ok(recording.header.failure)
}

//! Turns a failed run into a report that can be read, replayed and drawn.

use super::Driver;
use super::run::Run;
use super::script::Script;
use super::shrink::shrink;
use crate::replicated::CheckFailure;

/// Shrinks a failure, and says how to replay it.
pub(super) fn explain<D: Driver>(script: &Script, explanation: String) -> CheckFailure {
    let seed = script.setup.seed;
    let (script, explanation) = shrink::<D>(script, explanation);
    let mut failure = record::<D>(&script, explanation);
    failure.seed = seed;
    // The driver is usually in the test's own crate, whose name is no valid start of a path there.
    let path = core::any::type_name::<D>();
    let name = path.split_once("::").map_or(path, |(_, name)| name);
    let command = format!("replay_driver::<{name}>(\"{script}\").unwrap();");
    failure.explanation += &format!(
        "\nThese steps cause it, each at a time in seconds. To replay them, paste this into a test:\nraft_driver_sim::{command}"
    );
    failure.recording.header.command = Some(command);
    failure
}

/// Runs a failed script again to record it, because recording would slow down the runs that pass.
pub(super) fn record<D: Driver>(script: &Script, mut explanation: String) -> CheckFailure {
    let mut run = Run::<D>::new(script);
    run.records = Some(Vec::new());
    if run.complete().as_ref() != Err(&explanation) {
        explanation += "\nThe driver is not deterministic: a second run, which the recording shows, ended differently.";
    }
    for (node, machine) in run.machines.iter().enumerate() {
        if !machine.unsynced_at_cut.is_empty() {
            let unsynced = machine.unsynced_at_cut.join(", ");
            explanation +=
                &format!("\nAt its last power cut, node {node} had not synced {unsynced}.");
        }
    }
    let mut recording = run.into_recording();
    recording.header.failure = Some(explanation.clone());
    CheckFailure {
        seed: script.setup.seed,
        explanation,
        recording: Box::new(recording),
    }
}

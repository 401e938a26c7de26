//! Runs a driver from seeds, from a fuzzer's bytes, or from a printed script.

use core::ops::Range;

use super::failure::{explain, record};
use super::panics::Panics;
use super::run::Run;
use super::script::Script;
use super::{Driver, Totals, bytes, seeded};
use crate::replicated::CheckFailure;

pub(super) fn check<D: Driver>(script: &Script) -> Result<Totals, CheckFailure> {
    let mut run = Run::<D>::new(script);
    run.complete()
        .map_err(|explanation| explain::<D>(script, explanation))?;
    Ok(run.totals)
}

/// Runs your own loop and storage as a simulated cluster under faults, once for each seed. Pass
/// [`DEFAULT_SEEDS`](super::DEFAULT_SEEDS) in an ordinary test.
///
/// The module [`driver`](super) has an example, and lists what is checked and what cannot be seen.
///
/// # Errors
///
/// The first [`CheckFailure`], shrunk to a few steps that [`replay_driver`] repeats.
/// `Timeline::new(&failure.recording).page()` draws them as a [timeline](crate::timeline) of the
/// roles, logs, Raft messages and faults. It omits the packets of reads and snapshots.
pub fn check_driver<D: Driver>(seeds: Range<u64>) -> Result<Totals, CheckFailure> {
    let mut totals = Totals::default();
    for seed in seeds {
        totals.add(&check::<D>(&seeded::script(seed))?);
    }
    Ok(totals)
}

/// Runs your driver once, with the requests and faults that these bytes choose. Any bytes are
/// valid.
///
/// This is the whole target for `cargo fuzz`:
///
/// ```ignore
/// fuzz_target!(|bytes: &[u8]| fuzz_driver::<Service>(bytes).unwrap());
/// ```
///
/// A run has three or five nodes, and makes one choice for each byte, up to 100. The same
/// bytes may mean another run in a later release, so keep the steps of a failure instead.
///
/// # Errors
///
/// A [`CheckFailure`], as for [`check_driver`].
pub fn fuzz_driver<D: Driver>(bytes: &[u8]) -> Result<(), CheckFailure> {
    check::<D>(&bytes::script(bytes)).map(drop)
}

/// Runs your driver once, with the steps that a failure has printed. You can also edit them.
///
/// The driver's panics are printed as usual here, so `RUST_BACKTRACE` applies.
///
/// # Errors
///
/// A [`CheckFailure`] with the recording of this run, or one that says where the text is invalid.
pub fn replay_driver<D: Driver>(steps: &str) -> Result<Totals, CheckFailure> {
    let script = Script::parse(steps).map_err(|error| {
        CheckFailure::without_recording(0, format!("these steps cannot be read: {error}"))
    })?;
    let mut run = Run::<D>::new(&script);
    run.panics = Panics::Printed;
    run.complete()
        .map_err(|explanation| record::<D>(&script, explanation))?;
    Ok(run.totals)
}

//! The WebAssembly interface between the playground's web page and the simulator: C functions that
//! exchange text.
//!
//! The page calls [`input`] to allocate a buffer, writes a scenario into it and calls [`run`]. Each
//! function that produces text returns its length, and the text starts at [`output`]. Rust treats
//! an unmangled export as unsafe code, because another symbol could have the same name. This crate
//! has no other unsafe code.

use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_driver_sim::campaign::scenario::{NAMED, Scenario};
use raft_driver_sim::timeline::Timeline;

struct Texts {
    input: Vec<u8>,
    output: String,
}

static TEXTS: Mutex<Texts> = Mutex::new(Texts {
    input: Vec::new(),
    output: String::new(),
});

fn texts() -> MutexGuard<'static, Texts> {
    TEXTS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Allocates an input buffer of `length` bytes and returns its address.
#[unsafe(no_mangle)]
pub extern "C" fn input(length: usize) -> usize {
    let mut texts = texts();
    texts.input = vec![0; length];
    texts.input.as_ptr() as usize
}

/// Returns the address of the most recent output.
#[unsafe(no_mangle)]
pub extern "C" fn output() -> usize {
    texts().output.as_ptr() as usize
}

/// Runs the scenario in the input buffer. The output is its timeline as JSON, or an error message.
#[unsafe(no_mangle)]
pub extern "C" fn run() -> usize {
    let mut texts = texts();
    let scenario = Scenario::parse(&String::from_utf8_lossy(&texts.input));
    texts.output = match scenario {
        Ok(scenario) => Timeline::new(&scenario.record(scenario.seed, "")).json(),
        Err(error) => error.to_string(),
    };
    texts.output.len()
}

/// Outputs the built-in scenarios, separated by U+0000. Each consists of its name, U+0001 and the
/// text of its file.
#[unsafe(no_mangle)]
pub extern "C" fn scenarios() -> usize {
    let files = NAMED
        .iter()
        .map(|(name, text)| format!("{name}\u{1}{text}"));
    let mut texts = texts();
    texts.output = files.collect::<Vec<_>>().join("\0");
    texts.output.len()
}

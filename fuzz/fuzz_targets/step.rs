//! See `src/step`.
#![no_main]

use raft_fuzz::Scene;

libfuzzer_sys::fuzz_target!(|run: raft_fuzz::step::Run| run.check());

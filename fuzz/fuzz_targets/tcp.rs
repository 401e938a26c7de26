//! See `src/tcp.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|run: raft_fuzz::tcp::Run| run.check());

//! See `src/kv/commands.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| raft_fuzz::kv::commands::check(bytes));

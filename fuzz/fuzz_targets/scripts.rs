//! See `src/kv/scripts.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| raft_fuzz::kv::scripts::check(bytes));

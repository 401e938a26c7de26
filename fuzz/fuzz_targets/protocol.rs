//! See `src/kv/protocol.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| raft_fuzz::kv::protocol::check(bytes));

//! See `src/member/mod.rs`.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| raft_fuzz::member::check(input));

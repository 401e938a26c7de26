//! The key/value example's loop and storage, in a cluster whose requests and faults the input
//! chooses.
#![no_main]

use raft_driver_sim::fuzz_driver;
use raft_fuzz::driver::Checked;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| fuzz_driver::<Checked>(bytes).unwrap());

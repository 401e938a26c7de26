//! The fuzz targets. `fuzz_targets/` has their programs for libFuzzer. `tests/` runs the committed inputs on stable
//! Rust.
//!
//! Each target is a function of bytes, or a type that is made from bytes and checks itself. It panics if a check fails.

pub mod backup;
pub mod cluster;
pub mod figure2;
pub mod frame;
pub mod image;
pub mod kv;
pub mod log;
pub mod loss;
pub mod member;
mod message;
pub mod node;
mod number;
mod picture;
pub mod records;
pub mod state_file;
pub mod tcp;

use arbitrary::{Arbitrary, Unstructured};
use raft_driver_sim::timeline::Recording;

pub use picture::Scene;

/// Records an input. `None` if it makes no node.
pub type Record = fn(&[u8]) -> Option<Recording>;

/// A fuzz target.
pub struct Target {
    /// The name of its program and of its folder in `seeds/`.
    pub name: &'static str,
    /// Checks an input. libFuzzer makes the same input of the same bytes.
    pub check: fn(&[u8]),
    /// Records an input, to be drawn. `None` for a target that cannot be drawn.
    pub record: Option<Record>,
}

/// All targets.
pub const TARGETS: [Target; 16] = [
    scene::<node::Run>("node"),
    scene::<cluster::Run>("cluster"),
    scene::<figure2::Run>("figure2"),
    other("records", records::check),
    other("frame", |bytes| check(bytes, frame::Run::check)),
    other("tcp", |bytes| check(bytes, tcp::Run::check)),
    other("state_file", |bytes| check(bytes, state_file::Run::check)),
    other("log", |bytes| check(bytes, log::Run::check)),
    other("protocol", kv::protocol::check),
    other("commands", kv::commands::check),
    other("scripts", kv::scripts::check),
    other("decoders", kv::decoders::check),
    other("backup", backup::check),
    other("image", image::check),
    other("loss", loss::check),
    other("member", member::check),
];

const fn scene<S: Scene + for<'a> Arbitrary<'a>>(name: &'static str) -> Target {
    Target {
        name,
        check: |bytes| check(bytes, S::check),
        record: Some(|bytes| picture::record(&input::<S>(bytes)?)),
    }
}

const fn other(name: &'static str, check: fn(&[u8])) -> Target {
    Target {
        name,
        check,
        record: None,
    }
}

fn check<'a, I: Arbitrary<'a>>(bytes: &'a [u8], check: fn(I)) {
    if let Some(input) = input(bytes) {
        check(input);
    }
}

/// Makes an input of the bytes, as libFuzzer's macro does.
fn input<'a, I: Arbitrary<'a>>(bytes: &'a [u8]) -> Option<I> {
    if bytes.len() < I::size_hint(0).0 {
        return None;
    }
    I::arbitrary_take_rest(Unstructured::new(bytes)).ok()
}

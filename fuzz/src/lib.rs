//! The fuzz targets. `fuzz_targets/` has their programs for libFuzzer. `tests/` runs the committed
//! inputs on stable Rust.
//!
//! Each target is a function of bytes, or a type that is made from bytes and checks itself. It
//! panics if a check fails.
//!
//! | target | input | checks |
//! |---|---|---|
//! | `member` | a schedule of packets, jobs and faults for whole members, or forged packets, or damaged files | see its module |
//! | `step` | one node with any configuration, stored state and log, any events from any sender, any raised terms and learned commits, and crashes between any two actions | no panic, bounded state, the node's invariants, and one durable vote per term. The engine under `Node` and the member carries out the actions of the bare state machine in a safe order, and its timers and lease are exact |
//! | `cluster` | 1 to 5 nodes in the simulator, with or without a log. The input chooses all faults, snapshots and membership changes | the simulator's invariants, including leases, and with a log the proved specification. After the last fault, a leader is elected and all members apply a new command |
//! | `driver` | three or five copies of the key/value example's loop and storage around `Node`. The input chooses all requests and faults | those of `check_driver`, and the proved specification |
//! | `figure2` | 1 to 5 nodes of plain Raft with a log. Messages arrive in any order, repeatedly or never | a model of the paper's Figure 2 sends the same messages, and reaches the same terms, votes, logs and committed entries |
//! | `records` | any bytes as a record or a packet of `Node`, and a cluster whose packets and records are damaged | no panic, no ticket comes back twice, and a node can always restart from the records that it wrote |
//! | `frame` | datagrams between two nodes that are lost, replayed, changed, truncated or forged | only fresh frames from the other node are accepted |
//! | `log` | a log on disk: any files, any records, and valid logs after a crash or damage | the log is read as it was written, or refused. Only damage to the last write is treated as a torn write |
//! | `tcp` | two endpoints whose TCP streams are divided, corrupted and reset, among strangers | connections stay limited, and heartbeats pass again afterwards |
//! | `state_file` | any bytes, and damaged state files | the file is read or refused, and damage is detected |
//! | `protocol` | any bytes from a Redis client | responses are complete and do not depend on packet boundaries, memory is bounded, and no argument is run as a command |
//! | `commands` | commands for a key/value store with small limits, under each version of its rules | simple commands agree with a model, a refused command changes nothing, limits hold, keys expire on time, and a restart from a snapshot changes no response |
//! | `scripts` | any text for `EVAL` and `SCRIPT LOAD`, and variants of a lock script | both commands agree, only the owner changes a lock, a refused script changes nothing, and every variant releases the lock |
//! | `decoders` | any bytes as a request to the store, and as its state in a snapshot | the store's own decoders accept only what serde accepts, with the same results, errors and state |
//! | `backup` | any file for `raft restore`, and backups that are edited, truncated or damaged | an intact backup reads back equal, and any other is refused |
//! | `image` | any bytes as a state in the tree form, and any value | the streaming reader agrees with the decoder of 0.1.5, reads no further than its value, and refuses a truncated one |
//! | `loss` | any value beside a field that a release removes | exactly that field is reported as lost |

pub mod backup;
pub mod cluster;
#[path = "../../raft-core/examples/kv/tests/all/checked.rs"]
pub mod driver;
pub mod figure2;
pub mod frame;
pub mod image;
pub mod kv;
pub mod log;
pub mod loss;
pub mod member;
mod message;
mod number;
mod picture;
pub mod records;
pub mod state_file;
pub mod step;
pub mod tcp;

use arbitrary::{Arbitrary, Unstructured};
use raft_driver_sim::fuzz_driver;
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
pub const TARGETS: [Target; 17] = [
    scene::<step::Run>("step"),
    scene::<cluster::Run>("cluster"),
    scene::<figure2::Run>("figure2"),
    other("driver", |bytes| {
        fuzz_driver::<driver::Checked>(bytes).unwrap()
    }),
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

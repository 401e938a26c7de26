//! The store's own decoders of log entries and snapshots, against serde. Unlike for the other
//! targets of the store, an input is MessagePack.

use std::io::Read;

use raft_core::{LogIndex, LogPosition, Term};
use raft_kv::{Command, Reply, Store};
use raft_replica::{ApplyError, At, Outcome, Replica, Session, Stamp, StateMachine, Storage};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

/// Keeps the recursion of serde within the stack.
const MAX_INPUT: usize = 1_000;

/// The store as an application's state machine, for which serde decodes everything.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Reference(Store);

impl StateMachine for Reference {
    type Command = Command;
    type Answer = Vec<Reply>;
    const VERSION: u32 = Store::VERSION;

    fn apply(&mut self, command: Command, at: &At) -> Vec<Reply> {
        self.0.apply(command, at)
    }
}

/// Checks the bytes as a request of session 1, and as the state in a snapshot.
pub fn check(bytes: &[u8]) {
    let bytes = &bytes[..bytes.len().min(MAX_INPUT)];
    let (outcomes, image) = apply::<Store>(first_value(bytes));
    let (expected, expected_image) = apply::<Reference>(first_value(bytes));
    assert_eq!((outcomes, &image), (expected, &expected_image));

    // The end of the first read decides which key crosses the end of the buffer.
    let split = crc32fast::hash(bytes) as usize;
    assert_eq!(load(&image, split), Some(load_with_serde(&image)));
    // Serde also accepts fields by their position, which no release writes.
    if let Some(state) = load(bytes, split) {
        assert_eq!(state, load_with_serde(bytes));
    }
}

/// The store ignores bytes after a request, whereas the reference searches them for unknown names.
fn first_value(bytes: &[u8]) -> &[u8] {
    let mut rest = bytes;
    match rmp_serde::from_read::<_, IgnoredAny>(&mut rest) {
        Ok(_) => &bytes[..bytes.len() - rest.len()],
        Err(_) => bytes,
    }
}

type Applied = Result<Vec<Outcome<Vec<Reply>>>, ApplyError>;

/// Applies a request to an empty store. Returns the result, and the encoded state.
fn apply<S>(request: &[u8]) -> (Applied, Vec<u8>)
where
    S: Storage<Answer = Vec<Reply>> + Default + Serialize,
{
    let mut replica = Replica::open(S::default()).unwrap();
    let mut apply = |index, request: &[u8]| {
        let term = Term(1);
        let index = LogIndex(index);
        let stamp = Stamp {
            version: S::VERSION,
            ..Stamp::default()
        };
        replica.apply(LogPosition { term, index }, &stamp.entry(request))
    };
    apply(1, &Session::<S>::new(None, 1).request().unwrap()).unwrap();
    (apply(2, request), encode(replica.state()))
}

fn load(image: &[u8], split: usize) -> Option<Vec<u8>> {
    let (start, end) = image.split_at(split % (image.len() + 1));
    let store = (Store::images().unwrap().read)(&mut start.chain(end));
    store.ok().as_ref().map(encode)
}

fn load_with_serde(image: &[u8]) -> Vec<u8> {
    encode(&rmp_serde::from_slice::<Store>(image).unwrap())
}

fn encode(state: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(state).unwrap()
}

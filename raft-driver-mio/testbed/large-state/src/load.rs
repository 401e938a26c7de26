//! The CPU time of the check for lost data.

use std::collections::BTreeMap;

use raft_driver_mio::raft_replica::{At, Replica, StateMachine, Storage};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const RUNS: usize = 5;

#[derive(Clone, Default, Serialize, Deserialize)]
struct State<T> {
    data: T,
    /// `Some(None)` needs the tree form.
    form: Option<Option<u8>>,
}

impl<T> StateMachine for State<T> {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &At) {}
}

/// A later version of `State`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Extended<T> {
    data: T,
    form: Option<Option<u8>>,
    #[serde(default)]
    added: u8,
}

impl<T> StateMachine for Extended<T> {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): (), _: &At) {}
}

pub(crate) fn run() {
    let objects =
        |count| BTreeMap::from_iter((0..count).map(|number| crate::member::object(number, number)));
    measure("objects", objects(200_000), None);
    measure("objects in the tree form", objects(200_000), Some(None));
    measure("long strings", vec!["a".repeat(1_000); 100_000], None);
    measure("numbers", Vec::from_iter(0..5_000_000_u64), None);
    measure("objects with a summary", objects(38_000), None);
}

/// The least CPU time in milliseconds, without that for dropping the result.
fn cpu<T>(work: impl Fn() -> T) -> f64 {
    let now = || {
        // This updates the counter.
        std::thread::yield_now();
        let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
        times.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e6
    };
    let once = |_| {
        let start = now();
        let _result = work();
        now() - start
    };
    (0..RUNS).map(once).fold(f64::MAX, f64::min)
}

/// The time for decoding the image, and the factor by which the check lengthens the load.
fn load<S: Storage + Default>(image: &[u8]) -> (f64, f64) {
    let decode = || {
        let mut replica = Replica::open(S::default()).unwrap();
        replica.restore(image).unwrap();
        replica
    };
    let replica = decode();
    let unchecked = cpu(decode);
    let check = cpu(|| assert!(replica.lost_fields(&|| Ok(Box::new(image)), &[]).is_empty()));
    (unchecked, 1.0 + check / unchecked)
}

fn measure<T>(name: &str, data: T, form: Option<Option<u8>>)
where
    T: Clone + Default + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    let original = Replica::open(State { data, form }).unwrap();
    let mut image = Vec::new();
    original.backup(None).unwrap()(&mut image).unwrap();
    let (unchecked, ratio) = load::<State<T>>(&image);
    let (_, changed) = load::<Extended<T>>(&image);
    let size = image.len() as f64 / 1e6;
    println!(
        "{name}, {size:.1} MB: load {unchecked:.0} ms, with the check {ratio:.2} times that, or {changed:.2} with a new field"
    );
}

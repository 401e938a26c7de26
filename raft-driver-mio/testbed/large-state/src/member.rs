//! One member. It reads an order from each line of its input, and replies with a number.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use raft_driver_mio::status::Compared;
use raft_driver_mio::{
    At, CompareSchedule, NodeId, Replicated, Settings, Start, StateMachine, replicate,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Object {
    name: String,
    owner: String,
    status: String,
    revision: u64,
}

fn scramble(number: u64) -> u64 {
    let mixed = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9)
}

/// Consecutive numbers have unrelated keys.
pub(crate) fn object(number: u64, revision: u64) -> (String, Object) {
    let name = format!("object number {number}");
    let owner = format!("user-{}@example.com", number % 5_000);
    (
        format!("{:016x}", scramble(number)),
        Object {
            name,
            owner,
            status: "running".into(),
            revision,
        },
    )
}

pub(crate) trait Map:
    Clone + Default + Extend<(String, Object)> + Serialize + DeserializeOwned + Send + Sync + 'static
{
    fn count(&self) -> usize;
}

impl Map for BTreeMap<String, Object> {
    fn count(&self) -> usize {
        self.len()
    }
}

impl Map for imbl::OrdMap<String, Object> {
    fn count(&self) -> usize {
        self.len()
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State<M> {
    objects: M,
    address: Option<IpAddr>,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Fill(u64, u64),
    /// Replaces an existing object, so the state keeps its size.
    Update(u64),
    AddAddress,
}

impl<M: Map> StateMachine for State<M> {
    type Command = Command;
    type Answer = ();

    fn apply(&mut self, command: Command, _: &At) {
        match command {
            Command::Fill(from, to) => self
                .objects
                .extend((from..to).map(|number| object(number, 0))),
            Command::Update(revision) => self.objects.extend([object(
                scramble(revision) % self.objects.count() as u64,
                revision,
            )]),
            Command::AddAddress => self.address = Some(Ipv4Addr::LOCALHOST.into()),
        }
    }
}

static IS_WRITING: AtomicBool = AtomicBool::new(false);
static WRITES: AtomicU64 = AtomicU64::new(0);

/// Returns the longest gap between two writes.
fn write<M: Map>(node: &Replicated<State<M>>) -> Duration {
    let mut last = Instant::now();
    let mut longest = Duration::ZERO;
    while IS_WRITING.load(Relaxed) {
        node.propose(Command::Update(WRITES.fetch_add(1, Relaxed)))
            .unwrap();
        longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
    }
    longest
}

/// The arguments are the member's number, its schedule of comparisons, its directory and the three
/// addresses.
fn start<M: Map>(args: &[String]) -> Replicated<State<M>> {
    if std::env::var_os("LOG").is_some() {
        tracing_subscriber::fmt()
            .with_writer(std::io::stderr)
            .init();
    }
    let addresses: Vec<SocketAddr> = args[3..]
        .iter()
        .map(|argument| argument.parse().unwrap())
        .collect();
    let member: usize = args[0].parse().unwrap();
    let mut settings = Settings::new(
        "big",
        NodeId(member as u64 + 1),
        addresses[member],
        &args[2],
    )
    .with_start(Start::Auto);
    settings.peers = (1..)
        .map(NodeId)
        .zip(addresses.iter().map(|&address| address.into()))
        .collect();
    // No snapshot or comparison may disturb the measurement of another.
    settings.max_log = 256 << 20;
    if args[1] == "never" {
        settings.compare = CompareSchedule::Never;
    }
    replicate(settings, State::default()).unwrap()
}

pub(crate) fn run<M: Map>(args: &[String]) {
    let node = start::<M>(args);
    let mut writer = None;
    for line in std::io::stdin().lines() {
        let line = line.unwrap();
        let (order, argument) = line.split_once(' ').unwrap_or((&line, ""));
        let reply = match order {
            "fill" => {
                let objects: u64 = argument.parse().unwrap();
                (0..objects).step_by(5_000).for_each(|from| {
                    node.propose(Command::Fill(from, objects.min(from + 5_000)))
                        .unwrap()
                });
                0
            }
            "add-address" => node.propose(Command::AddAddress).map(|()| 0).unwrap(),
            "read" => node.read(|state| state.objects.count() as u64).unwrap(),
            "write" => {
                IS_WRITING.store(true, Relaxed);
                let node = node.clone();
                writer = Some(std::thread::spawn(move || write(&node)));
                0
            }
            "pause" => {
                IS_WRITING.store(false, Relaxed);
                writer.take().unwrap().join().unwrap().as_micros() as u64
            }
            "compact" => node.compact().unwrap().0,
            "compare" => {
                let comparison = node.compare().unwrap();
                assert!(
                    comparison
                        .members
                        .iter()
                        .all(|member| member.result == Compared::Equal),
                    "{comparison:?}"
                );
                comparison.index.0
            }
            "isolate" | "reconnect" => node.isolate(order == "isolate").map(|()| 0).unwrap(),
            "leads" => node.leadership().is_some().into(),
            "applied" => node.applied().0,
            "snapshot-index" => node.status().unwrap().log.unwrap().snapshot.0,
            "comparison-index" => node
                .latest()
                .log
                .and_then(|log| log.comparison)
                .map_or(0, |comparison| comparison.index.0),
            _ => panic!("unknown order: {order}"),
        };
        println!("{reply}");
    }
}

//! The CPU time of realistic commands, results and states, for all three members together.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, UdpSocket};
use std::path::Path;
use std::time::{Duration, Instant};

use raft_driver_mio::{At, Replicated, StateMachine};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

const IN_FLIGHT: u32 = 16;
const BYTES: usize = 100 << 10;
const ITEMS: u32 = 1_000;
/// How many values a state holds.
const COPIES: usize = 100;

#[derive(Clone, Serialize, Deserialize)]
struct Account {
    id: u32,
    email: String,
    balance: f64,
}

#[derive(Clone, Serialize, Deserialize)]
enum Value {
    Text(String),
    Bytes(Vec<u8>),
    Accounts(Vec<Account>),
    Addresses(Vec<IpAddr>),
    Json(serde_json::Value),
    Sorted(BTreeMap<String, u32>),
    Hashed(HashMap<String, u32>),
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Discard(Value),
    Fill(Value),
    Get,
    ClearLimit,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Values {
    values: Vec<Value>,
    limit: Option<Option<u32>>,
}

impl StateMachine for Values {
    type Command = Command;
    type Answer = Option<Value>;

    fn apply(&mut self, command: Command, _: &At) -> Option<Value> {
        match command {
            Command::Discard(_) => {}
            Command::Fill(value) => {
                self.values = vec![value; COPIES];
                self.limit = None;
            }
            Command::Get => return self.values.first().cloned(),
            Command::ClearLimit => self.limit = Some(None),
        }
        None
    }
}

fn values() -> [(&'static str, Value); 7] {
    let mut bytes = vec![0; BYTES];
    getrandom::fill(&mut bytes).expect("random bytes");
    let pairs = || (0..ITEMS).map(|id| (format!("user{id}@example.com"), id));
    let account = |(email, id)| Account {
        id,
        email,
        balance: 9.5,
    };
    let accounts: Vec<_> = pairs().map(account).collect();
    let json = serde_json::json!(accounts);
    let addresses = (0..ITEMS).map(|number| number.to_be_bytes().into());
    [
        ("String", Value::Text("x".repeat(BYTES))),
        ("Vec<u8>", Value::Bytes(bytes)),
        ("structs", Value::Accounts(accounts)),
        ("JSON", Value::Json(json)),
        ("IpAddr", Value::Addresses(addresses.collect())),
        ("BTreeMap", Value::Sorted(pairs().collect())),
        ("HashMap", Value::Hashed(pairs().collect())),
    ]
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime)
        .try_into()
        .expect("a positive time")
}

fn settle(members: &[Replicated<Values>]) {
    for member in members {
        member.read(|_| ()).expect("a leader");
    }
}

fn cost_of_command(members: &[Replicated<Values>], command: &Command) -> Duration {
    let end = Instant::now() + super::row_time();
    let before = cpu_time();
    let mut count = 0;
    while count == 0 || Instant::now() < end {
        let propose = |_| members[0].try_propose(command.clone()).ok();
        for proposal in Vec::from_iter((0..IN_FLIGHT).filter_map(propose)) {
            proposal.wait(Duration::from_secs(60)).expect("a result");
            count += 1;
        }
    }
    settle(members);
    (cpu_time() - before) / count
}

fn cost_of_snapshot_after(members: &[Replicated<Values>], command: Command) -> Duration {
    members[0].propose(command).expect("a result");
    settle(members);
    let before = cpu_time();
    members[0].compact().expect("a snapshot");
    cpu_time() - before
}

pub(super) fn measure(directory: &Path) {
    std::fs::create_dir(directory).expect("a directory");
    let sockets = [(); 3].map(|()| UdpSocket::bind("127.0.0.1:0").expect("a port"));
    let addresses = sockets
        .each_ref()
        .map(|socket| socket.local_addr().expect("an address"));
    let start = |(index, socket)| super::member(directory, index, socket, &addresses, true);
    let mut members: Vec<_> = sockets.into_iter().enumerate().map(start).collect();
    settle(&members);
    let leader = members[0].latest().leader;
    members.sort_by_key(|node| Some(node.id()) != leader);
    println!("CPU time    command     result   snapshot  tree form");
    for (name, value) in values() {
        let plain = cost_of_snapshot_after(&members, Command::Fill(value.clone()));
        let tree = cost_of_snapshot_after(&members, Command::ClearLimit);
        let result = cost_of_command(&members, &Command::Get);
        let command = cost_of_command(&members, &Command::Discard(value));
        println!("{name:>8} {command:>10.1?} {result:>10.1?} {plain:>10.1?} {tree:>10.1?}");
    }
}

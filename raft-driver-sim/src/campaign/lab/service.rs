//! The tests of Lab 4: a key/value service on top of the log.

use core::cell::Cell;
use core::time::Duration;
use std::rc::Rc;

use raft_core::NodeId;

use super::clerks::{Script, Service};
use super::store::{Command, Store, check};
use super::{ELECTION, HEARTBEAT, Lab, Network, Outcome, Test};
use crate::cluster::{Cluster, Crash, Setup, hash, image_of};
use crate::random::{Random, Stream};
use crate::time::Time;
use crate::world::Observer;

/// The `maxraftstate` of the tests with snapshots, in bytes. A log may be eight times as long.
const MAX_RAFT_STATE: usize = 1_000;
/// After how many entries the servers compare their states.
const COMPARE_EVERY: u64 = 100;
/// The largest snapshot of [`Test::SnapshotSize`].
const MAX_SNAPSHOT_BYTES: usize = 500;
/// The number of operations of the speed tests, and how many the lab wants in a heartbeat interval.
const OPERATIONS: u32 = 1_000;
const PER_HEARTBEAT: u32 = 3;
/// A client waits between two operations, so that it runs about as many as in the lab's sample
/// output.
const CLIENT_THINK_TIME: Duration = Duration::from_millis(15);

/// What `GenericTest` does to the servers and the network.
#[derive(Clone, Copy, PartialEq)]
enum FaultKind {
    Unreliable,
    Partitions,
    Crashes,
    /// Clients share keys.
    RandomKeys,
}

pub(super) fn run(
    lab: &Lab,
    test: Test,
    seed: u64,
    observer: Option<&mut dyn Observer>,
) -> Outcome {
    let mut setup = Setup {
        founders: test.peers(),
        spares: 0,
        options: lab.settings(test, seed).options,
        // The lab's disk is memory.
        jobs: Duration::ZERO..=Duration::ZERO,
        ..Setup::default()
    };
    if test.function().ends_with("4B") {
        setup.limits.log = 4 * MAX_RAFT_STATE as u64;
    }
    let mut cluster = Cluster::new(
        &setup,
        seed,
        |_| Store::default(),
        observer.map(|observer| observer as _),
    )
    .expect("the lab's setup is valid");
    cluster.compare_by(|replica| {
        Ok(if replica.applied().index.0 % COMPARE_EVERY == 0 {
            hash(&image_of(replica)?)
        } else {
            0
        })
    });
    let mut service = Service::new(cluster, Random::new(seed, Stream::Script));
    service.set_network(lab.network);
    let failure = steps(test, &mut service).err();
    let Service {
        cluster,
        history,
        leaders_lost,
        ..
    } = service;
    let counts = cluster.node_ids().map(|id| cluster.counts(id));
    let terms = cluster
        .node_ids()
        .filter_map(|id| Some(cluster.view(id)?.term.0))
        .max()
        .unwrap_or_default();
    Outcome {
        test,
        seed,
        commits: history.len() as u64,
        failure: failure.or_else(|| check(history.into_values().collect()).err()),
        time: cluster.now().since(Time::default()),
        peers: test.peers(),
        rpcs: counts.clone().map(|counts| counts.requests).sum(),
        bytes: counts.map(|counts| counts.bytes).sum(),
        terms,
        leaders_lost,
        excess_terms: terms.saturating_sub(1 + leaders_lost),
        to_leader: Vec::new(),
    }
}

fn steps(test: Test, service: &mut Service<'_>) -> Result<(), String> {
    use FaultKind::{Crashes, Partitions, RandomKeys, Unreliable};

    let all = [Unreliable, Crashes, Partitions, RandomKeys];
    let (clients, faults): (u64, &[FaultKind]) = match test {
        Test::Speed | Test::SnapshotSpeed => return speed(service),
        Test::UnreliableOneKey => return one_key(service),
        Test::OnePartition => return one_partition(service),
        Test::SnapshotRpc => return snapshot_rpc(service),
        Test::SnapshotSize => return snapshot_size(service),
        Test::Concurrent => (5, &[]),
        Test::Unreliable | Test::SnapshotUnreliable => (5, &[Unreliable]),
        Test::ManyPartitionsOneClient => (1, &[Partitions]),
        Test::ManyPartitionsManyClients => (5, &[Partitions]),
        Test::PersistOneClient | Test::SnapshotRecover => (1, &[Crashes]),
        Test::PersistConcurrent => (5, &[Crashes]),
        Test::SnapshotRecoverManyClients => (20, &[Crashes]),
        Test::PersistConcurrentUnreliable | Test::SnapshotUnreliableRecover => {
            (5, &[Unreliable, Crashes])
        }
        Test::PersistPartition => (5, &[Crashes, Partitions]),
        Test::PersistPartitionUnreliable | Test::SnapshotUnreliableRecoverPartition => {
            (5, &all[..3])
        }
        Test::PersistPartitionUnreliableLinearizable
        | Test::SnapshotUnreliableRecoverPartitionLinearizable => (15, &all),
        // `Test::Basic`. The other tests are those of Lab 3.
        _ => (1, &[]),
    };
    generic(service, clients, faults)
}

/// `GenericTest`: clients append to values and read them for five seconds, three times.
fn generic(service: &mut Service<'_>, clients: u64, faults: &[FaultKind]) -> Result<(), String> {
    let has = |fault| faults.contains(&fault);
    if has(FaultKind::Unreliable) {
        service.set_network(Network::Unreliable);
    }
    service.think_time = CLIENT_THINK_TIME;
    let servers: Vec<NodeId> = service.cluster.node_ids().collect();
    let reader = service.clerk(servers.clone());
    for _ in 0..3 {
        let stops = Rc::new(Cell::new(false));
        let counts: Vec<Rc<Cell<u64>>> = (0..clients).map(|_| Rc::default()).collect();
        let mut clerks = Vec::new();
        for (number, count) in (0..).zip(&counts) {
            let stops = Rc::clone(&stops);
            let count = Rc::clone(count);
            let script = if has(FaultKind::RandomKeys) {
                share_keys(number, clients, stops, count)
            } else {
                own_key(number, stops, count)
            };
            clerks.push(service.spawn(script)?);
        }
        if has(FaultKind::Partitions) {
            service.sleep(Duration::from_secs(1))?;
            for _ in 0..5 {
                let halves = service.random.below(u64::MAX);
                let half: Vec<_> = servers
                    .iter()
                    .copied()
                    .filter(|server| halves >> server.0 & 1 == 0)
                    .collect();
                service.cluster.partition(&half);
                let more = service.random.below(200);
                service.sleep(ELECTION + Duration::from_millis(more))?;
            }
        } else {
            service.sleep(Duration::from_secs(5))?;
        }
        stops.set(true);
        if has(FaultKind::Partitions) {
            service.cluster.partition(&[]);
            service.sleep(ELECTION)?;
        }
        if has(FaultKind::Crashes) {
            service.leaders_lost += u64::from(service.cluster.leader().is_some());
            servers
                .iter()
                .for_each(|server| service.cluster.crash(*server, Crash::PowerCut));
            service.sleep(ELECTION)?;
            servers
                .iter()
                .for_each(|server| service.cluster.start(*server));
        }
        service.wait_for(&clerks, super::TEST_TIME_LIMIT)?;
        for (number, count) in counts.iter().enumerate() {
            let value = service.call(reader, Command::get(number))?;
            if !has(FaultKind::RandomKeys) {
                check_appends(&value, number as u64, count.get())?;
            }
        }
        check_log_size(service)?;
    }
    Ok(())
}

/// The unique text of one append, which must occur in the value exactly once.
fn piece(client: u64, number: u64) -> String {
    format!("x {client} {number} y")
}

/// A client with a key of its own, so that it knows what each read must return.
fn own_key(client: u64, stops: Rc<Cell<bool>>, count: Rc<Cell<u64>>) -> Script {
    let mut value = String::new();
    let mut begins = true;
    let mut reads = false;
    Box::new(move |result, random: &mut Random| {
        if core::mem::take(&mut begins) {
            return Ok(Some(Command::put(client, "")));
        }
        if reads && result != value {
            return Err(format!(
                "get wrong value, key {client}, wanted: {value}, got {result}"
            ));
        }
        reads = random.below(1_000) >= 500;
        Ok(if stops.get() {
            None
        } else if reads {
            Some(Command::get(client))
        } else {
            let more = piece(client, count.replace(count.get() + 1));
            value.push_str(&more);
            Some(Command::append(client, more))
        })
    })
}

fn share_keys(client: u64, clients: u64, stops: Rc<Cell<bool>>, count: Rc<Cell<u64>>) -> Script {
    Box::new(move |_, random: &mut Random| {
        let key = random.below(clients);
        let command: fn(u64, String) -> Command = match random.below(1_000) {
            _ if stops.get() => return Ok(None),
            0..500 => Command::append,
            500..550 => Command::put,
            _ => return Ok(Some(Command::get(key))),
        };
        let piece = piece(client, count.replace(count.get() + 1));
        Ok(Some(command(key, piece)))
    })
}

/// `checkClntAppends`: everything that a client appended occurs in the value exactly once, and in
/// order.
fn check_appends(value: &str, client: u64, count: u64) -> Result<(), String> {
    let mut behind = 0;
    for number in 0..count {
        let piece = piece(client, number);
        let mut places = value.match_indices(&piece).map(|(at, _)| at);
        match (places.next(), places.next()) {
            (None, _) => return Err(format!("missing element {piece} in Append result {value}")),
            (_, Some(_)) => return Err(format!("duplicate element {piece} in Append result")),
            (Some(at), _) if at < behind => {
                return Err(format!("wrong order for element {piece} in Append result"));
            }
            (Some(at), _) => behind = at + piece.len(),
        }
    }
    Ok(())
}

/// Checks that logs are compacted. A member lets its log grow to twice the size of its snapshot, to
/// avoid rewriting a large state too often. The lab's limit applies to the rest.
fn check_log_size(service: &Service<'_>) -> Result<(), String> {
    let cluster = &service.cluster;
    for server in cluster.node_ids() {
        let member = cluster.member(server).ok_or("a server is down")?.member();
        let snapshot = cluster
            .disk(server)
            .files("snapshots/")
            .iter()
            .map(|(_, length)| *length)
            .max();
        let limits = member.settings().limits;
        let size = member.memory() as u64;
        let limit = limits.log + limits.log_after(snapshot.unwrap_or(0));
        if size > limit {
            return Err(format!("logs were not trimmed ({size} > {limit})"));
        }
    }
    Ok(())
}

fn check_value(
    service: &mut Service<'_>,
    clerk: usize,
    key: impl ToString,
    value: &str,
) -> Result<(), String> {
    let key = key.to_string();
    let got = service.call(clerk, Command::get(&key))?;
    if got == value {
        Ok(())
    } else {
        Err(format!("Get({key}): expected: {value}, received: {got}"))
    }
}

/// `GenericTestSpeed`: one client's operations are faster than heartbeats.
fn speed(service: &mut Service<'_>) -> Result<(), String> {
    let clerk = service.clerk(service.cluster.node_ids());
    service.call(clerk, Command::get("x"))?;
    let start = service.cluster.now();
    for number in 0..u64::from(OPERATIONS) {
        service.call(clerk, Command::append("x", piece(0, number)))?;
    }
    let each = service.cluster.now().since(start) / OPERATIONS;
    let value = service.call(clerk, Command::get("x"))?;
    check_appends(&value, 0, OPERATIONS.into())?;
    if each > HEARTBEAT / PER_HEARTBEAT {
        return Err(format!("operations completed too slowly: {each:?} each"));
    }
    Ok(())
}

/// Five clients append to one key.
fn one_key(service: &mut Service<'_>) -> Result<(), String> {
    service.set_network(Network::Unreliable);
    let clerk = service.clerk(service.cluster.node_ids());
    service.call(clerk, Command::put("k", ""))?;
    let mut clerks = Vec::new();
    for client in 0..5 {
        let mut pieces = (0..10).map(move |number| piece(client, number));
        let script = move |_: &str, _: &mut Random| {
            let piece = pieces.next();
            Ok(piece.map(|piece| Command::append("k", piece)))
        };
        clerks.push(service.spawn(Box::new(script))?);
    }
    service.wait_for(&clerks, super::TEST_TIME_LIMIT)?;
    let value = service.call(clerk, Command::get("k"))?;
    (0..5).try_for_each(|client| check_appends(&value, client, 10))
}

/// The leader is in the minority, where no operation completes until the network is whole again.
fn one_partition(service: &mut Service<'_>) -> Result<(), String> {
    let servers: Vec<NodeId> = service.cluster.node_ids().collect();
    let clerk = service.clerk(servers.clone());
    service.call(clerk, Command::put(1, 13))?;
    let leader = service.cluster.leader().ok_or("no leader")?;
    let next = |places| NodeId((leader.0 + places) % servers.len() as u64);
    let majority = [1, 2, 3].map(next);
    let minority = [leader, next(4)];
    service.cluster.partition(&minority);
    let in_majority = service.clerk(majority);
    let in_minority = [(); 2].map(|()| service.clerk(minority));
    service.call(in_majority, Command::put(1, 14))?;
    check_value(service, in_majority, 1, "14")?;

    service.begin(in_minority[0], Command::put(1, 15));
    service.begin(in_minority[1], Command::get(1));
    service.sleep(Duration::from_secs(1))?;
    if in_minority.iter().any(|clerk| service.is_done(*clerk)) {
        return Err("an operation in the minority completed".to_owned());
    }
    check_value(service, in_majority, 1, "14")?;
    service.call(in_majority, Command::put(1, 16))?;
    check_value(service, in_majority, 1, "16")?;

    service.cluster.partition(&[]);
    for clerk in in_minority {
        service.connect_clerk(clerk, servers.clone());
    }
    service.sleep(ELECTION)?;
    service.wait_for(&in_minority, 30 * HEARTBEAT)?;
    check_value(service, clerk, 1, "15")
}

/// A server that falls behind loads a snapshot.
fn snapshot_rpc(service: &mut Service<'_>) -> Result<(), String> {
    let [a, b, c] = [0, 1, 2].map(NodeId);
    let clerk = service.clerk([a, b, c]);
    service.call(clerk, Command::put("a", "A"))?;
    check_value(service, clerk, "a", "A")?;

    service.cluster.partition(&[c]);
    let first = service.clerk([a, b]);
    for number in 0..50 {
        service.call(first, Command::put(number, number))?;
    }
    service.sleep(ELECTION)?;
    service.call(first, Command::put("b", "B"))?;
    check_log_size(service)?;

    service.cluster.partition(&[b]);
    let second = service.clerk([a, c]);
    service.call(second, Command::put("c", "C"))?;
    service.call(second, Command::put("d", "D"))?;
    for (key, value) in [("a", "A"), ("b", "B"), ("1", "1"), ("49", "49")] {
        check_value(service, second, key, value)?;
    }

    service.cluster.partition(&[]);
    service.call(clerk, Command::put("e", "E"))?;
    for (key, value) in [("c", "C"), ("e", "E"), ("1", "1")] {
        check_value(service, clerk, key, value)?;
    }
    Ok(())
}

fn snapshot_size(service: &mut Service<'_>) -> Result<(), String> {
    let clerk = service.clerk(service.cluster.node_ids());
    for _ in 0..200 {
        for value in ["0", "1"] {
            service.call(clerk, Command::put("x", value))?;
            check_value(service, clerk, "x", value)?;
        }
    }
    check_log_size(service)?;
    for server in service.cluster.node_ids() {
        let member = service.cluster.member(server).ok_or("a server is down")?;
        let size = image_of(member.machine().replica())?.len();
        if size > MAX_SNAPSHOT_BYTES {
            return Err(format!(
                "snapshot too large ({size} > {MAX_SNAPSHOT_BYTES})"
            ));
        }
    }
    Ok(())
}

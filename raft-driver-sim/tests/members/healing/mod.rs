//! Bootstrap and self-healing: for each rule, the run that breaks without it.

mod bootstrap;
mod copied_files;
mod damage;
#[cfg(feature = "wire")]
mod hosts;
mod learners;
mod mistakes;
mod old_copies;
mod recoveries;
mod replacements;
mod scaling;
mod space;
mod wrong_directories;

use std::sync::Arc;
use std::time::Duration;

use raft_core::{NodeId, Options};
use raft_driver_sim::cluster::{
    Cluster, Crash, Ledger, Moment, Promise, Setup, SimDir, Write, address,
};
use raft_driver_sim::{Random, Stream};
use raft_replica::files::Dir;
use raft_replica::member::{Admin, Lane, Member, MemberChange, Start, open_without_log, recover};

const T: Duration = Duration::from_millis(500);
const A: NodeId = NodeId(0);
const B: NodeId = NodeId(1);
const C: NodeId = NodeId(2);
const D: NodeId = NodeId(3);
const E: NodeId = NodeId(4);
const TWIN: NodeId = NodeId(5);

type Hosts = Cluster<'static, Ledger>;

/// Initial members that have started, and have not exchanged a packet yet.
fn started(voters: usize, start: Start) -> Hosts {
    let mut setup = Setup::default();
    setup.founders = voters;
    setup.spares = 5 - voters;
    setup.twins = 1;
    setup.heals = start == Start::Auto;
    setup.options = Options {
        heartbeat_interval: T / 4,
        ..setup.options
    };
    setup.limits.log = 32 << 10;
    Ledger::cluster(&setup, 1).unwrap()
}

/// A cluster with one write, which `A` leads.
fn bootstrapped(voters: usize, start: Start) -> Hosts {
    let mut hosts = started(voters, start);
    let_a_lead(&mut hosts);
    hosts
}

fn let_a_lead(hosts: &mut Hosts) {
    for is_paused in [true, false] {
        for node in [B, C, D, E] {
            hosts.admin(node, Admin::SetPaused(is_paused));
        }
        hosts.elect(10 * T).unwrap();
    }
    write(hosts, A);
    pass(hosts, 2);
}

#[track_caller]
fn write(hosts: &mut Hosts, node: NodeId) -> u64 {
    hosts
        .call(node, &Write::put(0, 10), 20 * T)
        .unwrap()
        .unwrap()
        .count
}

#[track_caller]
fn pass(hosts: &mut Hosts, timeouts: u32) {
    hosts.run_for(timeouts * T).unwrap();
}

#[track_caller]
fn until(hosts: &mut Hosts, timeouts: u32, holds: impl Fn(&Hosts) -> bool) {
    assert!(
        hosts
            .run_until(timeouts * T, |cluster| holds(cluster))
            .unwrap()
    );
}

#[track_caller]
fn member(hosts: &Hosts, node: NodeId) -> &Member {
    hosts.member(node).unwrap().member()
}

/// Whether `id` is a voter in the log of `node`. `None` if it is not a member there.
fn votes(hosts: &Hosts, node: NodeId, id: NodeId) -> Option<bool> {
    let members = member(hosts, node).state().membership();
    members.slot_of(id).map(|slot| members.is_voter(slot))
}

fn waits_for(hosts: &Hosts, node: NodeId) -> String {
    member(hosts, node)
        .stats()
        .log
        .unwrap()
        .waits_for
        .unwrap_or_default()
}

fn is_ready(hosts: &Hosts, node: NodeId) -> bool {
    hosts.view(node).is_some_and(|view| view.leader.is_some()) && waits_for(hosts, node).is_empty()
}

fn restart(hosts: &mut Hosts, node: NodeId, start: Start) {
    hosts.crash(node, Crash::PowerCut);
    hosts.settings_mut(node).start = start;
    hosts.start(node);
}

fn wipe(hosts: &mut Hosts, node: NodeId, start: Start) -> SimDir {
    let former = hosts.wipe(node);
    restart(hosts, node, start);
    former
}

/// Gives a node the new directory of a member without a log. Its first start with a log admits it
/// at once, without a cluster id, as `Start::Found` did up to 0.2.0.
fn wipe_to_provisional(hosts: &mut Hosts, node: NodeId) {
    hosts.wipe(node);
    let mut settings = hosts.settings_mut(node).clone();
    settings.start = Start::Found;
    let dir = Arc::new(hosts.disk(node).clone());
    let random = Box::new(Random::new(1, Stream::Network));
    let (_, files) = open_without_log(settings, dir, random).unwrap();
    files.accept().unwrap();
    restart(hosts, node, Start::Restart);
}

/// Initial members without a cluster id, which have not exchanged a packet yet.
fn provisional(voters: usize) -> Hosts {
    let mut hosts = started(voters, Start::Found);
    for node in &[A, B, C, D, E][..voters] {
        wipe_to_provisional(&mut hosts, *node);
    }
    hosts
}

#[track_caller]
fn stops(hosts: &mut Hosts, node: NodeId, reason: &str) {
    until(hosts, 10, |cluster| cluster.view(node).is_none());
    assert!(
        hosts.error(node).unwrap().contains(reason),
        "{:?}",
        hosts.error(node)
    );
}

/// The names after `prefix`, and the contents. The files in `reserve/` only occupy space.
fn contents(disk: &SimDir, prefix: &str) -> Vec<(String, Vec<u8>)> {
    let read = |(name, length): (String, u64)| {
        let mut bytes = vec![0; length as usize];
        let count = disk.open(&name).ok()?.read_at(0, &mut bytes).unwrap();
        (count > 0).then(|| (name[prefix.len()..].to_owned(), bytes))
    };
    let files = disk.files(prefix).into_iter();
    files
        .filter(|(name, _)| !name.starts_with("reserve/"))
        .filter_map(read)
        .collect()
}

type Files = Vec<(String, Vec<u8>)>;

fn copy_of(hosts: &Hosts, node: NodeId) -> Files {
    contents(hosts.disk(node), "")
}

/// Puts a copy in the place of a node's data directory, and no birth time shows that. The node
/// stays down.
fn put_back(hosts: &mut Hosts, node: NodeId, copy: &Files) {
    write_back(hosts, node, copy);
    hosts.disk(node).hide_birth_times();
}

fn write_back(hosts: &mut Hosts, node: NodeId, copy: &Files) {
    hosts.expect_error(node, "old copy");
    hosts.wipe(node);
    let disk = hosts.disk(node);
    for folder in ["log", "snapshots"] {
        disk.create_folder(folder).unwrap();
    }
    for (name, bytes) in copy {
        disk.create(name).unwrap().write_at(0, bytes).unwrap();
    }
}

/// Recovers a stopped node, and starts it.
fn recover_node(hosts: &mut Hosts, node: NodeId) {
    let disk = hosts.disk(node).clone();
    let random = random_at(hosts);
    assert!(recover(Arc::new(disk), random, Duration::ZERO, |_| true).unwrap());
    hosts.start(node);
}

/// Each recovery draws another cluster id.
fn random_at(hosts: &Hosts) -> Box<Random> {
    Box::new(Random::new(hosts.now().as_nanos(), Stream::Script))
}

fn other_cluster(hosts: &Hosts, node: NodeId) -> Option<NodeId> {
    member(hosts, node).stats().log.unwrap().other_cluster
}

/// Writes through `node` until its log has lost the entries that it has now.
fn compact(hosts: &mut Hosts, node: NodeId) {
    let last = member(hosts, node).state().last_log().index;
    while member(hosts, node).state().log().unwrap().base().index <= last {
        hosts
            .call(node, &Write::put(0, 500), 20 * T)
            .unwrap()
            .unwrap();
    }
}

/// `D` joins three voters, but reaches only their leader, who changes meanwhile. After its
/// promotion, the others could not replace that leader, so no verdict may allow a failure from the
/// moment that it is a learner.
fn assert_verdicts_foresee_the_promotion(hosts: &mut Hosts) {
    let voters = [A, B, C];
    let all_tolerate = |hosts: &Hosts, failures| {
        voters
            .iter()
            .all(|id| hosts.verdict(*id).unwrap().tolerates == failures)
    };
    until(hosts, 20, |cluster| votes(cluster, A, D) == Some(false));
    hosts.set_stalled(D, Lane::Log, true);
    for leader in [A, B] {
        hosts.admin(A, Admin::Transfer(Some(leader)));
        for node in voters {
            hosts.set_cut(node, D, node != leader);
        }
        pass(hosts, 4);
        assert_eq!(hosts.leader(), Some(leader));
        assert_eq!(votes(hosts, leader, D), Some(false));
        assert!(all_tolerate(hosts, 0));
        let text = hosts.verdict(leader).unwrap().text;
        assert!(text.ends_with("about to enlarge the majority"), "{text}");
    }
    hosts.set_stalled(D, Lane::Log, false);
    until(hosts, 20, |cluster| {
        assert!(all_tolerate(cluster, 0));
        votes(cluster, C, D) == Some(true)
    });
    hosts.heal(D);
    until(hosts, 20, |cluster| all_tolerate(cluster, 1));
}

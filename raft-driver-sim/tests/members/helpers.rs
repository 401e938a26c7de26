//! Shorthands for scripted scenarios on a three-node cluster.

use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_driver_sim::cluster::{Cluster, Crash, Hosts, Ledger, Setup, Write};
use raft_replica::files::Dir;
use raft_replica::member::{Admin, Input, LogStatus, Settings, Stats, View};
use raft_replica::{Session, Storage};

/// The default election timeout.
pub(super) const T: Duration = Duration::from_millis(500);
/// The longest wait for anything that must eventually happen.
pub(super) const TIMEOUT: Duration = Duration::from_secs(20);
pub(super) const VOTERS: [NodeId; 3] = [NodeId(0), NodeId(1), NodeId(2)];

pub(super) type Nodes = Cluster<'static, Ledger>;

/// A cluster that has committed one command.
pub(super) fn bootstrap(setup: &Setup) -> Nodes {
    let mut cluster = Ledger::cluster(setup, 1).unwrap();
    assert_eq!(write(&mut cluster, VOTERS[0]), 1);
    cluster
}

/// The same, restarted with other member settings.
pub(super) fn bootstrap_with(configure: impl Fn(&mut Settings)) -> Nodes {
    let mut cluster = bootstrap(&Setup::default());
    for node in VOTERS {
        cluster.crash(node, Crash::Kill);
        configure(cluster.settings_mut(node));
        cluster.start(node);
    }
    cluster
}

/// Commits a command through a node, and returns the number of commands so far.
#[track_caller]
pub(super) fn write(cluster: &mut Nodes, node: NodeId) -> u64 {
    let result = cluster.call(node, &Write::put(0, 10), TIMEOUT).unwrap();
    result.unwrap().count
}

/// The number of commands so far, from a linearizable read.
#[track_caller]
pub(super) fn read(cluster: &mut Nodes, node: NodeId) -> u64 {
    cluster.read(node, TIMEOUT).unwrap().count()
}

#[track_caller]
pub(super) fn run_until(cluster: &mut Nodes, condition: impl FnMut(&mut Nodes) -> bool) {
    assert!(cluster.run_until(TIMEOUT, condition).unwrap(), "timed out");
}

/// Waits for a leader with a valid lease.
#[track_caller]
pub(super) fn leader(cluster: &mut Nodes) -> (NodeId, Term) {
    let find = |cluster: &Nodes| {
        cluster
            .leader()
            .and_then(|node| Some((node, lease_term(cluster, node)?)))
    };
    run_until(cluster, |cluster| find(cluster).is_some());
    find(cluster).unwrap()
}

/// The term in which a node holds a valid lease.
pub(super) fn lease_term(cluster: &Hosts<'_>, node: NodeId) -> Option<Term> {
    let (term, _) = cluster.view(node)?.lease_at(cluster.local_time(node))?;
    Some(term)
}

/// The two other voters.
pub(super) fn others(node: NodeId) -> [NodeId; 2] {
    [1, 2].map(|offset| NodeId((node.0 + offset) % 3))
}

pub(super) fn view(cluster: &Nodes, node: NodeId) -> View {
    *cluster.view(node).unwrap()
}

pub(super) fn stats(cluster: &Nodes, node: NodeId) -> Stats {
    cluster.member(node).unwrap().member().stats()
}

pub(super) fn log_status(cluster: &Nodes, node: NodeId) -> LogStatus {
    stats(cluster, node).log.unwrap()
}

/// Lets a new cluster bootstrap, and returns the state file of a node between its bootstrap and its
/// first term.
pub(super) fn state_file_before_first_term<S: Storage>(
    hosts: &mut Cluster<'_, S>,
    node: NodeId,
) -> Vec<u8> {
    let has_bootstrapped =
        |cluster: &mut Cluster<'_, S>| cluster.member(node).unwrap().member().identity().is_some();
    assert!(hosts.run_until(TIMEOUT, has_bootstrapped).unwrap());
    hosts.partition(&[node]);
    hosts.run_for(2 * T).unwrap();
    assert_eq!(hosts.view(node).unwrap().term, Term(0));
    hosts.partition(&[]);
    state_file(hosts, node)
}

pub(super) fn state_file<S: Storage>(hosts: &Cluster<'_, S>, node: NodeId) -> Vec<u8> {
    let file = hosts.disk(node).open("state").unwrap();
    let mut bytes = vec![0; file.length().unwrap() as usize];
    assert_eq!(file.read_at(0, &mut bytes).unwrap(), bytes.len());
    bytes
}

/// Four and five voters, each time with every follower of node 0. A rule that chooses among
/// followers must not depend on their ids.
pub(super) fn each_follower() -> impl Iterator<Item = (usize, NodeId)> {
    (4..=5).flat_map(|voters| (1..voters).map(move |id| (voters, NodeId(id as u64))))
}

/// Moves the leadership to a node, and lets it hear its followers.
#[track_caller]
pub(super) fn lead<S: Storage>(cluster: &mut Cluster<'_, S>, node: NodeId) {
    let holder = |cluster: &Cluster<'_, S>| {
        cluster
            .leader()
            .filter(|id| lease_term(cluster, *id).is_some())
    };
    cluster
        .run_until(TIMEOUT, |cluster| holder(cluster).is_some())
        .unwrap();
    let current = holder(cluster).expect("a leader");
    cluster.run_for(4 * T).unwrap();
    cluster.admin(current, Admin::Transfer(Some(node)));
    assert!(
        cluster
            .run_until(TIMEOUT, |cluster| holder(cluster) == Some(node))
            .unwrap()
    );
    cluster.run_for(4 * T).unwrap();
}

/// Waits for the first leader other than this one.
#[track_caller]
pub(super) fn successor_of<S: Storage>(cluster: &mut Cluster<'_, S>, node: NodeId) -> NodeId {
    let find = |cluster: &Cluster<'_, S>| cluster.leader().filter(|id| *id != node);
    cluster
        .run_until(TIMEOUT, |cluster| find(cluster).is_some())
        .unwrap();
    find(cluster).expect("a successor")
}

/// Makes a leader append this many small entries, even if it cannot commit them. Its own caller
/// would stop after a few requests.
pub(super) fn append_entries(cluster: &mut Cluster<'_, Ledger>, leader: NodeId, count: u64) {
    for nonce in 0..count {
        let request = Session::<Ledger>::new(None, nonce).request().unwrap();
        cluster
            .member_mut(leader)
            .unwrap()
            .handle(Input::Request(request.into()));
    }
    cluster.run_for(T / 4).unwrap();
}

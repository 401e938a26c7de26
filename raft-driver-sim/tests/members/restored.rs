//! All members are restored from copies of one moment, and the operator raises their terms.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_driver_sim::cluster::{Crash, Ledger, Setup, SimDir};
use raft_replica::files::Dir;
use raft_replica::member::{OpenError, raise_term};

use super::helpers::{
    Nodes, T, VOTERS, bootstrap, leader, lease_term, others, read, run_until, view, write,
};

const NOW: Duration = Duration::from_secs(1_700_000_000);

fn healing() -> Setup {
    let mut setup = Setup::default();
    setup.heals = true;
    setup
}

/// A stopped cluster with one write. A run is deterministic, so each call returns a copy of the
/// same moment.
fn restored() -> Nodes {
    let mut cluster = bootstrap(&healing());
    cluster.run_for(10 * T).unwrap();
    for node in VOTERS {
        cluster.crash(node, Crash::PowerCut);
    }
    cluster
}

fn raise(cluster: &Nodes, node: NodeId, unix: Duration) -> Result<Term, OpenError> {
    raise_term(Arc::new(cluster.disk(node).clone()), unix)
}

/// Starts these nodes, and returns the term of their first leader.
fn first_term(cluster: &mut Nodes, nodes: &[NodeId]) -> Term {
    nodes.iter().for_each(|node| cluster.start(*node));
    leader(cluster).1
}

fn files(disk: &SimDir) -> BTreeMap<String, Vec<u8>> {
    let read = |(name, length): (String, u64)| {
        let mut bytes = vec![0; length as usize];
        disk.open(&name).unwrap().read_at(0, &mut bytes).unwrap();
        (name, bytes)
    };
    disk.files("").into_iter().map(read).collect()
}

#[test]
fn terms_repeat_unless_they_are_raised_after_each_restore() {
    let mut last = first_term(&mut restored(), &VOTERS);
    assert_eq!(first_term(&mut restored(), &VOTERS), last);
    for unix in [NOW, NOW + 60 * T] {
        let mut cluster = restored();
        for node in VOTERS {
            // The clocks differ, and the operator repeats the command.
            let unix = unix + node.0 as u32 * T;
            raise(&cluster, node, unix).unwrap();
            raise(&cluster, node, unix + T).unwrap();
            cluster.crash(node, Crash::PowerCut);
        }
        let term = first_term(&mut cluster, &VOTERS);
        assert!(term > last, "{last}, then {term}");
        last = term;
        assert_eq!(write(&mut cluster, VOTERS[0]), 2);
        for node in VOTERS {
            assert_eq!(read(&mut cluster, node), 2);
            assert_eq!(cluster.counts(node).snapshots, 0);
        }
    }
}

#[test]
fn a_raised_majority_is_enough_whichever_nodes_start() {
    for forgotten in VOTERS {
        for partner in others(forgotten) {
            let mut cluster = restored();
            let raised = others(forgotten).map(|node| raise(&cluster, node, NOW).unwrap());
            assert!(first_term(&mut cluster, &[forgotten, partner]) > raised[0]);
            assert_eq!(write(&mut cluster, forgotten), 2);
        }
    }
}

#[test]
fn a_single_raised_node_raises_the_others_when_it_returns() {
    let mut cluster = restored();
    let late = VOTERS[2];
    let raised = raise(&cluster, late, NOW).unwrap();
    assert!(first_term(&mut cluster, &others(late)) < raised);
    assert_eq!(write(&mut cluster, VOTERS[0]), 2);
    cluster.start(late);
    run_until(&mut cluster, |cluster| {
        VOTERS
            .iter()
            .any(|id| lease_term(cluster, *id) > Some(raised))
    });
    assert_eq!(write(&mut cluster, late), 3);
}

/// In particular, the counter that exposes an older copy stays as it is.
#[test]
fn only_the_state_file_changes() {
    let cluster = restored();
    let node = VOTERS[0];
    let mut before = files(cluster.disk(node));
    raise(&cluster, node, NOW).unwrap();
    let mut after = files(cluster.disk(node));
    assert_ne!(before.remove("state"), after.remove("state"));
    assert!(before.contains_key("disk") && before == after);
}

#[test]
fn an_interrupted_raise_can_be_repeated() {
    let node = VOTERS[0];
    for crash in [Crash::Kill, Crash::PowerCut, Crash::TornPowerCut] {
        for calls in 0.. {
            let mut cluster = restored();
            cluster.disk(node).fail_after(calls);
            if raise(&cluster, node, NOW).is_ok() {
                assert!(calls > 0);
                break;
            }
            cluster.crash(node, crash);
            cluster.disk(node).end_faults();
            let raised = raise(&cluster, node, NOW + T).unwrap();
            assert!(first_term(&mut cluster, &VOTERS[..2]) > raised);
            assert_eq!(write(&mut cluster, node), 2);
        }
    }
}

#[test]
fn a_node_that_waits_for_the_bootstrap_is_left_as_it_is() {
    let mut cluster = Ledger::cluster(&healing(), 1).unwrap();
    let node = VOTERS[0];
    cluster.partition(&[node]);
    cluster.run_for(4 * T).unwrap();
    cluster.crash(node, Crash::Kill);
    let refusal = raise(&cluster, node, NOW).unwrap_err().to_string();
    assert!(refusal.contains("no term to raise"), "{refusal}");
    cluster.start(node);
    assert_eq!(view(&cluster, node).term, Term(0));
}

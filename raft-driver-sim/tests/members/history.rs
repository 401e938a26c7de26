//! A replay of a stopped member's files has the states that the members had, and says what it
//! cannot reach.

use std::assert_matches;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use raft_core::{LogIndex, NodeId};
use raft_driver_sim::cluster::{Crash, Ledger, Setup, Write};
use raft_replica::files::Dir;
use raft_replica::member::{Admin, History, Lane, Replay, ReplayError, ReplayWarning};

use super::helpers::{Nodes, T, VOTERS, bootstrap, leader, log_status, others, write};

fn stop(cluster: &mut Nodes, node: NodeId) -> History {
    cluster.crash(node, Crash::Kill);
    History::open(Arc::new(cluster.disk(node).clone())).unwrap()
}

fn before(history: &History, index: u64) -> Result<Replay<Ledger>, ReplayError> {
    history.replay(Ledger::default(), Some(LogIndex(index)))
}

fn at_end(history: &History) -> Replay<Ledger> {
    before(history, history.last().index.0 + 1).unwrap()
}

fn warnings(replay: &Replay<Ledger>) -> Vec<ReplayWarning> {
    replay.backup().unwrap().1
}

/// Returns the index of the snapshot.
fn compact(cluster: &mut Nodes, node: NodeId) -> u64 {
    cluster.admin(node, Admin::Compact);
    cluster.run_for(4 * T).unwrap();
    log_status(cluster, node).snapshot.0
}

#[test]
fn a_replay_has_the_states_and_sessions_of_the_members_across_retries_and_leader_changes() {
    let mut cluster = Ledger::cluster(&Setup::default(), 1).unwrap();
    let states = Rc::new(RefCell::new(BTreeMap::new()));
    let seen = Rc::clone(&states);
    cluster.compare_by(move |replica| {
        seen.borrow_mut()
            .insert(replica.applied().index, replica.fingerprint().unwrap());
        Ok(0)
    });
    for round in 0..4 {
        let (leader, _) = leader(&mut cluster);
        let follower = others(leader)[0];
        write(&mut cluster, follower);
        // The follower sees no result, so it sends the command to the next leader too.
        cluster.set_stalled(follower, Lane::Apply, true);
        cluster.propose(follower, &Write::put(round, 10)).unwrap();
        cluster.run_for(T).unwrap();
        cluster.crash(leader, Crash::TornPowerCut);
        cluster.start(leader);
        cluster.run_for(10 * T).unwrap();
        cluster.heal(follower);
        if round == 1 {
            compact(&mut cluster, VOTERS[0]);
        }
    }
    cluster.run_for(4 * T).unwrap();
    for node in VOTERS {
        let first = log_status(&cluster, node).snapshot;
        let history = stop(&mut cluster, node);
        let states = states.borrow();
        assert!(states.range(first..).count() > 4);
        for (index, state) in states.range(first..) {
            let replay = before(&history, index.0 + 1).unwrap();
            assert_eq!(
                replay.replica().fingerprint().unwrap(),
                *state,
                "entry {index}"
            );
        }
        assert_eq!(at_end(&history).replica().state().count(), 8);
        assert!(node == VOTERS[0] || history.entries::<Ledger>().count() > 8);
    }
}

#[test]
fn the_entry_of_a_cut_off_leader_is_unconfirmed_and_its_log_is_not_the_highest() {
    let mut cluster = bootstrap(&Setup::default());
    let (former, _) = leader(&mut cluster);
    cluster.run_for(8 * T).unwrap();
    cluster.partition(&[former]);
    cluster.propose(former, &Write::pad(0)).unwrap();
    write(&mut cluster, others(former)[0]);
    let history = stop(&mut cluster, former);
    let entries: Vec<_> = history.entries::<Ledger>().map(Result::unwrap).collect();
    assert!(entries[0].is_confirmed && !entries[1].is_confirmed);
    assert_eq!(warnings(&before(&history, entries[1].index.0).unwrap()), []);
    assert_eq!(
        warnings(&at_end(&history)),
        [ReplayWarning::Unconfirmed(entries[1].index)]
    );

    // This member has had no time to record the commit of the command that it has acknowledged.
    let highest = stop(&mut cluster, others(former)[0]);
    assert!(highest.last() > history.last());
    assert!(
        !highest
            .entries::<Ledger>()
            .last()
            .unwrap()
            .unwrap()
            .is_confirmed
    );
    assert_eq!(at_end(&highest).replica().state().count(), 2);
}

#[test]
fn a_later_session_shows_that_a_member_has_got_past_an_entry() {
    let mut cluster = bootstrap(&Setup::default());
    let node = VOTERS[0];
    cluster.crash(node, Crash::Kill);
    cluster.start(node);
    write(&mut cluster, node);
    cluster.run_for(8 * T).unwrap();
    let history = stop(&mut cluster, node);
    let first = history.entries::<Ledger>().next().unwrap().unwrap().index;
    let found = warnings(&before(&history, first.0).unwrap());
    assert_matches!(found[..], [ReplayWarning::LaterEntryApplied(at)] if at > first, "{found:?}");
    assert_eq!(warnings(&at_end(&history)), []);
}

#[test]
fn an_entry_out_of_reach_is_reported_with_the_range() {
    let mut cluster = bootstrap(&Setup::default());
    let node = VOTERS[0];
    let snapshot = compact(&mut cluster, node);
    write(&mut cluster, node);
    let history = stop(&mut cluster, node);
    let range = (snapshot + 1, history.last().index.0 + 1);
    for index in [0, snapshot, range.1 + 1, u64::MAX] {
        let error = before(&history, index).err();
        assert_matches!(
            error,
            Some(ReplayError::OutOfRange { first, last, .. }) if (first.0, last.0) == range,
            "{error:?}"
        );
    }
    assert_matches!(at_end(&history).step(), Err(ReplayError::End));

    for (name, _) in cluster.disk(node).files("snapshots/") {
        cluster.disk(node).remove(&name).unwrap();
    }
    assert!(matches!(
        before(&history, range.1),
        Err(ReplayError::NoSnapshot)
    ));
}

#[test]
fn a_damaged_log_gives_only_the_snapshot_and_never_seems_complete() {
    let mut cluster = bootstrap(&Setup::default());
    let node = VOTERS[0];
    let next = LogIndex(compact(&mut cluster, node) + 1);
    cluster
        .call(node, &Write::pad(2_000), 8 * T)
        .unwrap()
        .unwrap();
    write(&mut cluster, node);
    let (name, _) = cluster.disk(node).files("log/").pop().unwrap();
    cluster
        .disk(node)
        .open(&name)
        .unwrap()
        .write_at(1_500, b"damage")
        .unwrap();

    let history = stop(&mut cluster, node);
    let is_damage =
        |error| matches!(error, Some(ReplayError::Damaged { index, .. }) if index == next);
    assert!(is_damage(history.entries::<Ledger>().last().unwrap().err()));
    assert!(is_damage(before(&history, next.0 + 1).err()));
    let mut replay = before(&history, next.0).unwrap();
    assert_eq!(
        (replay.replica().state().count(), replay.next_index()),
        (1, Some(next))
    );
    assert!(is_damage(replay.step().err()));
    assert_eq!(warnings(&replay), [ReplayWarning::Damaged(next)]);
}

#[test]
fn a_backup_names_the_first_acknowledged_command_that_it_omits_although_requests_overlap() {
    let mut cluster = bootstrap(&Setup::default());
    let (node, _) = leader(&mut cluster);
    for voter in VOTERS {
        write(&mut cluster, voter);
    }
    cluster.run_for(4 * T).unwrap();
    let first = log_status(&cluster, node).last.0 + 1;
    cluster.set_link_delay(node, T / 8);
    for _ in 0..12 {
        cluster.propose(node, &Write::pad(0)).unwrap();
        cluster.run_for(T / 10).unwrap();
    }
    let history = stop(&mut cluster, node);
    let indexes = history
        .entries::<Ledger>()
        .map(|result| result.unwrap().index.0);
    let omitted = Vec::from_iter(indexes.filter(|index| *index >= first));
    for &index in &omitted[..3] {
        let warnings = warnings(&before(&history, index).unwrap());
        let expected = ReplayWarning::LaterCommandFinished(LogIndex(index));
        assert!(warnings.contains(&expected), "{index}: {warnings:?}");
    }
}

//! A database shows that its entries are committed only if a member has applied them.

use raft_replica::member::{History, ReplayWarning};

use super::*;

fn stop(test: &mut Test, node: NodeId) -> History {
    test.hosts.crash(node, Crash::Kill);
    History::open(Arc::new(test.hosts.disk(node).clone())).unwrap()
}

/// Continues from the database up to this entry, and returns the warnings for a backup.
fn warnings_through(history: &History, place: &Place, index: u64) -> Vec<ReplayWarning> {
    let replay = history.replay(OnDisk::new(place.open()), Some(LogIndex(index + 1)));
    replay.unwrap().backup().unwrap().1
}

#[test]
fn the_entries_that_a_member_has_applied_are_confirmed_before_its_directory_records_that() {
    let mut test = Test::with_rows(1);
    test.insert(A, 2);
    let history = stop(&mut test, A);
    let last = history.entries::<OnDisk<List>>().last().unwrap().unwrap();
    assert!(!last.is_confirmed);
    assert_eq!(warnings_through(&history, test.place(A), last.index.0), []);
}

#[test]
fn the_entries_that_an_earlier_replay_has_applied_stay_unconfirmed() {
    let mut test = Test::with_rows(1);
    let former = test.hosts.leader().unwrap();
    let commit = test.status(former).commit.0;
    test.hosts.partition(&[former]);
    test.hosts.propose(former, &7).unwrap();
    test.hosts.run_for(T).unwrap();
    let history = stop(&mut test, former);
    let place = test.place(former);
    let last = history.last().index.0;
    let unconfirmed = [ReplayWarning::Unconfirmed(LogIndex(commit + 1))];
    for (index, rows, expected) in [
        (commit, 2, &[][..]),
        (last, 3, &unconfirmed),
        (last, 3, &unconfirmed),
    ] {
        assert_eq!(warnings_through(&history, place, index), expected);
        assert_eq!(place.get().rows.len(), rows);
    }
}

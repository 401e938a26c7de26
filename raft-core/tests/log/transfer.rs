//! Leadership transfer with a log (thesis section 3.10), and the limits on a leader's uncommitted
//! entries and stalls.

use raft_core::message::AppendResult;
use raft_core::report::{LostReason, ProposalRefusal, TransferRefusal};
use raft_core::state::Role;
use raft_core::{Event, NodeId, Options, Report, Timer};

use super::replicas::{Parcel, Replicas, about_log};
use super::steps::*;

fn refusal(replicas: &Replicas) -> Option<ProposalRefusal> {
    replicas.raft(1).proposal_refusal()
}

/// Node 1 is the leader, and starts a transfer to node 2, which lags by one entry.
fn transferring() -> Replicas {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.cut.push(2);
    replicas.propose(1, 1);
    replicas.deliver_all();
    let to = Some(NodeId(2));
    let event = Event::TransferLeadership { to, stopped: true };
    let actions = replicas.step(1, event);
    assert_eq!(actions, []);
    assert_eq!(refusal(&replicas), Some(ProposalRefusal::Transferring));
    replicas
}

// Without it: all voters refuse the target, and nobody leads for T.
#[test]
fn a_transfer_first_brings_its_target_up_to_date() {
    let mut replicas = transferring();
    replicas.cut.clear();
    replicas.round(1);
    assert_eq!(replicas.leaders(), [2]);
}

#[test]
fn a_leader_whose_successor_does_not_catch_up_stays_in_office() {
    let mut replicas = transferring();
    let mut seen = Vec::new();
    for _ in 0..12 {
        seen.extend(reports(&replicas.fire(1, Timer::Heartbeat)));
        replicas.deliver_all();
    }
    let reason = TransferRefusal::Behind;
    assert!(seen.contains(&Report::TransferRefused { reason }));
    assert_eq!(refusal(&replicas), None);
}

// Without it: the leader of an idle cluster transfers leadership to a dead voter that has the whole
// log, and nobody leads for T.
#[test]
fn the_default_successor_is_alive() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    for dead in [2, 3] {
        replicas.cut = vec![dead];
        replicas.round(1);
        replicas.round(1);
        let target = replicas.raft(1).transfer_target(None);
        assert_eq!(target, Ok(NodeId(5 - dead)));
    }
}

// Without it: everybody refuses the successor, and nobody leads for T.
#[test]
fn a_follower_that_lost_entries_is_no_successor() {
    let mut replicas = Replicas::new(2, Options::default());
    replicas.elect(1);
    replicas.round(1);
    replicas.round(1);
    assert_eq!(replicas.raft(1).transfer_target(None), Ok(NodeId(2)));
    replicas.respond(2, AppendResult::NoBase);
    let refusal = Err(TransferRefusal::NobodyAnswered);
    assert_eq!(replicas.raft(1).transfer_target(None), refusal);
    // A transfer to this target must be requested explicitly, and then waits for it.
    let to = Some(NodeId(2));
    let stopped = true;
    let event = Event::TransferLeadership { to, stopped };
    assert_eq!(replicas.step(1, event), []);
}

#[test]
fn a_leader_limits_what_is_not_committed() {
    let options = Options {
        uncommitted: 2,
        ..Options::default()
    };
    let mut replicas = Replicas::with_logs(&[&[1, 1, 1][..]; 3], options);
    // Its first entry is always possible. Otherwise it could never commit.
    replicas.win(1);
    assert_eq!(replicas.last(1), 4);
    assert_eq!(
        refusal(&replicas),
        Some(ProposalRefusal::TooManyUncommitted)
    );
    replicas.deliver_all();
    assert_eq!(refusal(&replicas), None);
}

/// Counts the rounds until the leader, node 1, steps down. Messages about the log are lost,
/// heartbeats are not.
fn rounds_without_log(replicas: &mut Replicas) -> u32 {
    for round in 0..100 {
        let actions = replicas.fire(1, Timer::Heartbeat);
        if !matches!(replicas.raft(1).state().role(), Role::Leader(_)) {
            let lost = format!("{:?}", LostReason::LogStalled);
            assert!(format!("{actions:?}").contains(&lost));
            return round;
        }
        replicas.deliver_if(|parcel| !about_log(parcel));
    }
    panic!("node 1 still leads");
}

// Without it: heartbeats keep a leader that can commit nothing. A large entry on a slow line needs
// more time each time.
#[test]
fn a_leader_whose_entries_nobody_acknowledges_steps_down() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.propose(1, 1);
    replicas.queue.clear();
    assert_eq!(rounds_without_log(&mut replicas), 21);
    replicas.win(1);
    assert_eq!(rounds_without_log(&mut replicas), 41);
    replicas.elect(1);
    replicas.propose(1, 1);
    assert_eq!(rounds_without_log(&mut replicas), 21);
}

// Without it: a rolling upgrade ends the leadership, although nobody else could lead.
#[test]
fn a_follower_that_loads_a_snapshot_counts_by_its_heartbeats() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.elect(1);
    replicas.cut = vec![2];
    replicas.propose(1, 1);
    replicas.deliver_all();
    replicas.compact(1, 0);
    replicas.cut = vec![3];
    replicas.fire(1, Timer::Heartbeat);
    replicas.deliver_if(|parcel| !matches!(parcel, Parcel::Snapshot(..)));
    replicas.propose(1, 1);
    for _ in 0..30 {
        replicas.fire(1, Timer::Heartbeat);
        replicas.deliver_if(|parcel| !about_log(parcel));
    }
    assert_eq!(replicas.leaders(), [1]);
}

// Without it: of five nodes two are dead and one loads a snapshot. The fourth has all entries, so
// it is not asked any more, and its silence ends the leadership.
#[test]
fn a_follower_that_has_all_entries_need_not_say_so_again() {
    let mut replicas = Replicas::new(5, Options::default());
    replicas.elect(1);
    replicas.cut = vec![3];
    replicas.propose(1, 1);
    replicas.deliver_all();
    replicas.compact(1, 0);
    replicas.cut = vec![4, 5];
    replicas.propose(1, 1);
    for _ in 0..30 {
        replicas.fire(1, Timer::Heartbeat);
        replicas.deliver_if(|parcel| !matches!(parcel, Parcel::Snapshot(..)));
    }
    assert_eq!(replicas.leaders(), [1]);
    assert_eq!(replicas.commit_of(1), 2);
}

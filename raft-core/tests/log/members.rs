//! Membership changes: section 6 of the paper, in the single-server form of chapter 4 of the
//! thesis.

use raft_core::log::Change;
use raft_core::message::AppendResult;
use raft_core::report::ChangeRefusal;
use raft_core::{Event, NodeId, Options, Report, Timer};

use super::replicas::{Replicas, about_log};
use super::steps::*;

fn refusal(replicas: &Replicas, change: Change) -> Option<ChangeRefusal> {
    replicas.raft(1).check_change(change, None).err()
}

fn led_by_1(count: u64) -> Replicas {
    let mut replicas = Replicas::new(count, Options::default());
    replicas.elect(1);
    replicas
}

// In {1, 2, 3, 4}, leader 1 promotes node 5, and only node 5 receives that entry. Leader 2 removes
// node 1, and only node 3 receives that one. Without it: {2, 3} commit the removal, and {1, 4, 5}
// elect node 1, which does not have it.
#[test]
fn no_change_before_an_entry_of_the_leaders_term_is_committed() {
    let mut replicas = led_by_1(4);
    replicas.join(5);
    replicas.cut = vec![2, 3, 4];
    replicas.change(1, Change::Promote(NodeId(5)));
    replicas.deliver_all();
    replicas.cut = vec![1, 5];
    replicas.win(2);
    replicas.cut.push(4);
    replicas.deliver_all();
    let actions = replicas.change(2, Change::Remove(NodeId(1)));
    replicas.deliver_all();
    // Node 1 learns the term of leader 2 from node 4.
    replicas.cut = vec![2, 3];
    replicas.round(1);
    replicas.elect(1);
    let reason = ChangeRefusal::TooEarly;
    assert_eq!(reports(&actions), [Report::ChangeRefused { reason }]);
}

// Only leader 1 holds its promotion of node 4. The next leader reaches only node 4, and dies.
// Without it: node 1 needs the vote of node 4, which has a newer log and does not campaign, and
// node 3 needs the vote of node 1.
#[test]
fn a_learner_gets_no_entry_before_the_leaders_first_commit() {
    let mut replicas = led_by_1(3);
    replicas.join(4);
    replicas.cut = vec![1];
    replicas.change(1, Change::Promote(NodeId(4)));
    replicas.deliver_all();
    replicas.win(2);
    replicas.cut.push(3);
    replicas.round(2);
    // Node 1 learns the term of leader 2.
    replicas.cut = vec![2];
    replicas.round(1);
    replicas.elect(1);
    assert_eq!(replicas.raft(4).state().commit().0, replicas.last(1));
}

#[test]
fn the_first_commit_sends_a_learner_its_entries() {
    let mut replicas = led_by_1(3);
    replicas.join(4);
    replicas.cut = vec![1];
    replicas.win(2);
    // The learner responds before the voter.
    replicas
        .queue
        .make_contiguous()
        .sort_by_key(|parcel| parcel.1 != 4);
    replicas.deliver_all();
    assert_eq!(replicas.last(4), replicas.last(2));
}

#[test]
fn one_change_at_a_time() {
    let mut replicas = led_by_1(3);
    replicas.change(1, Change::Remove(NodeId(3)));
    let next = Change::AddLearner(NodeId(4));
    assert_eq!(refusal(&replicas, next), Some(ChangeRefusal::Pending));
    replicas.deliver_all();
    assert_eq!(refusal(&replicas, next), None);
}

// Leader 1 has a lease from a round that only node 2 has received. During the lease, 4 and 5 become
// voters. Without it: {3, 4, 5} time out and elect a second leader.
#[test]
fn two_changes_do_not_break_a_lease() {
    let mut replicas = led_by_1(3);
    replicas.join(4);
    replicas.join(5);
    let timeout = |id| (id, replicas.raft(id).armed(Timer::Election).unwrap());
    let timeouts = [3, 4, 5].map(timeout);
    replicas.cut = vec![3, 4, 5];
    replicas.round(1);
    replicas.cut.clear();
    for id in [4, 5] {
        replicas.change(1, Change::Promote(NodeId(id)));
        replicas.deliver_all();
    }
    replicas.cut = vec![1, 2];
    for (id, number) in timeouts {
        let timer = Timer::Election;
        replicas.step(id, Event::TimerFired { timer, number });
    }
    if !replicas.raft(3).state().in_part_one() {
        replicas.fire(3, Timer::Election);
        replicas.deliver_all();
    }
    assert_eq!(replicas.leaders(), [1]);
}

#[test]
fn a_change_holds_as_long_as_it_is_in_the_log() {
    let mut replicas = Replicas::new(3, Options::default());
    let voters = |replicas: &Replicas| replicas.raft(2).state().membership().voters().count();
    let mut change = entries(1, at(0, 0), 1, 1);
    change.change = Some(Change::Remove(NodeId(3)));
    replicas.follow(change);
    assert_eq!(voters(&replicas), 2);
    replicas.restart(2);
    assert_eq!(voters(&replicas), 2);
    // Another leader replaces the entry.
    replicas.follow(entries(2, at(0, 0), 2, 1));
    assert_eq!(voters(&replicas), 3);
}

#[test]
fn impossible_and_useless_changes_are_refused() {
    let mut replicas = led_by_1(2);
    let [learner, member] = [3, 2].map(NodeId);
    let cases = [
        (Change::AddLearner(member), ChangeRefusal::KnownMember),
        (Change::Promote(member), ChangeRefusal::KnownMember),
        (Change::Promote(learner), ChangeRefusal::UnknownMember),
        (Change::Remove(learner), ChangeRefusal::UnknownMember),
        // Otherwise the last entry of a leader would end its own right to commit it.
        (Change::Remove(NodeId(1)), ChangeRefusal::Leader),
    ];
    for (change, reason) in cases {
        assert_eq!(refusal(&replicas, change), Some(reason));
    }
    replicas.change(1, Change::Remove(member));
    replicas.deliver_all();
    let last = Change::Remove(NodeId(1));
    assert_eq!(refusal(&replicas, last), Some(ChangeRefusal::LastVoter));
}

#[test]
fn a_change_can_name_the_members_that_it_was_made_for() {
    let mut replicas = led_by_1(3);
    let seen = replicas.raft(1).state().membership().entry();
    replicas.change(1, Change::Remove(NodeId(3)));
    replicas.deliver_all();
    let next = Change::Remove(NodeId(2));
    let refused = replicas.raft(1).check_change(next, Some(seen));
    assert_eq!(refused, Err(ChangeRefusal::Outdated));
}

// Node 1 adds node 4 in entry 3 and loses its leadership. Entry 3 of the next leader removes
// node 3. Without it: an operator who has seen the first of them changes the members of the second.
#[test]
fn entries_of_two_leaders_make_different_members() {
    let mut replicas = led_by_1(3);
    replicas.cut.push(1);
    replicas.propose(1, 1);
    replicas.change(1, Change::AddLearner(NodeId(4)));
    let seen = replicas.raft(1).state().membership().entry();
    replicas.queue.clear();
    replicas.elect(2);
    replicas.change(2, Change::Remove(NodeId(1)));
    replicas.deliver_all();
    let members = replicas.raft(2).state().membership();
    assert_eq!(members.entry().index, seen.index);
    let check = |since| {
        let change = Change::AddLearner(NodeId(5));
        replicas.raft(2).check_change(change, Some(since)).err()
    };
    assert_eq!(check(seen), Some(ChangeRefusal::Outdated));
    assert_eq!(check(members.entry()), None);
}

// {1, 2, 3} without 3 cannot remove 2: {1, 3} would have no majority, and nobody could ever lead
// again.
#[test]
fn a_change_leaves_a_majority_that_is_alive() {
    let mut replicas = led_by_1(3);
    replicas.cut.push(3);
    for _ in 0..12 {
        replicas.round(1);
    }
    let alive = Change::Remove(NodeId(2));
    let dead = Change::Remove(NodeId(3));
    assert_eq!(refusal(&replicas, alive), Some(ChangeRefusal::NoMajority));
    assert_eq!(refusal(&replicas, dead), None);
}

// Node 2 of {1, 2, 3} acknowledges heartbeats but lags. Without it: {1, 2} commits nothing until
// node 2 has caught up, and the change cannot be undone meanwhile.
#[test]
fn a_change_leaves_a_majority_that_has_the_log() {
    let mut replicas = led_by_1(3);
    replicas.cut.push(2);
    replicas.propose(1, 1);
    for _ in 0..24 {
        replicas.round(1);
    }
    replicas.cut.clear();
    replicas.fire(1, Timer::Heartbeat);
    replicas.deliver_if(|parcel| !about_log(parcel));
    let useful = Change::Remove(NodeId(3));
    let lagging = Change::Remove(NodeId(2));
    assert_eq!(refusal(&replicas, useful), Some(ChangeRefusal::NoMajority));
    assert_eq!(refusal(&replicas, lagging), None);
    replicas.round(1);
    assert_eq!(refusal(&replicas, useful), None);
}

// Without it: a new voter blocks commits until it has the whole log.
#[test]
fn a_learner_is_promoted_when_it_has_caught_up() {
    let mut replicas = led_by_1(2);
    replicas.start(3, None);
    replicas.change(1, Change::AddLearner(NodeId(3)));
    replicas.cut.push(3);
    replicas.deliver_all();
    let promote = Change::Promote(NodeId(3));
    assert_eq!(refusal(&replicas, promote), Some(ChangeRefusal::Behind));
    replicas.cut.clear();
    for _ in 0..3 {
        replicas.round(1);
    }
    assert_eq!(refusal(&replicas, promote), None);
    // It has the whole log, and dies.
    replicas.cut.push(3);
    for _ in 0..12 {
        replicas.round(1);
    }
    assert_eq!(refusal(&replicas, promote), Some(ChangeRefusal::Behind));
}

// A voter is dead, too. The refusal must name the learner, which may simply not have been started
// yet.
#[test]
fn a_learner_that_lags_behind_is_the_first_reason() {
    let mut replicas = led_by_1(3);
    replicas.cut.push(3);
    replicas.change(1, Change::AddLearner(NodeId(4)));
    for _ in 0..12 {
        replicas.round(1);
    }
    let promote = Change::Promote(NodeId(4));
    assert_eq!(refusal(&replicas, promote), Some(ChangeRefusal::Behind));
}

// Without it: nobody can lead, because the only other node with the newest entry never campaigns.
#[test]
fn a_learner_that_is_promoted_after_its_timeout_campaigns() {
    let mut replicas = led_by_1(2);
    replicas.join(3);
    replicas.change(1, Change::Promote(NodeId(3)));
    // The entry is late, and belongs to a round that node 3 has seen.
    replicas.fire(3, Timer::Election);
    replicas.fire(3, Timer::Election);
    replicas.cut.push(2);
    replicas.deliver_all();
    replicas.cut = vec![1];
    replicas.elect(3);
}

// Without it: node 4 learns from the log that it is a member, knows of no other, and leads alone.
#[test]
fn a_joining_node_accepts_no_entries_before_a_snapshot() {
    let mut replicas = Replicas::new(3, Options::default());
    replicas.nodes.remove(&2);
    replicas.start(2, None);
    let mut change = entries(1, at(0, 0), 1, 1);
    change.change = Some(Change::AddLearner(NodeId(2)));
    let actions = replicas.follow(change);
    assert_eq!(result(&actions), Some(AppendResult::NoBase));
    assert_eq!((log_actions(&actions), replicas.last(2)), (vec![], 0));
    replicas.fire(2, Timer::Election);
    replicas.fire(2, Timer::Election);
    assert_eq!(replicas.leaders(), [0; 0]);
}

#[test]
fn a_node_joins_with_the_snapshot_of_an_empty_log() {
    let mut replicas = led_by_1(2);
    replicas.join(3);
    let [leader, joined] = [1, 3].map(|id| replicas.raft(id).state());
    assert_eq!(leader.membership(), joined.membership());
    assert_eq!(joined.last_log(), leader.last_log());
}

// In {1, 2, 3}, leader 2 removes node 1, sends the entry only to node 1, and dies. Node 1 could not
// be elected, and would refuse its vote to node 3.
#[test]
fn a_removed_member_is_notified_when_its_removal_is_committed() {
    let mut replicas = led_by_1(3);
    replicas.propose(1, 1);
    replicas.queue.clear();
    let mut actions = replicas.change(1, Change::Remove(NodeId(3)));
    // Entry 2 is committed, and the change in entry 3 is not.
    actions.extend(replicas.respond(2, matched(2)));
    assert_eq!(replicas.commit_of(1), 2);
    assert_eq!(sent_to(3, &actions), []);
    let told = sent_to(3, &replicas.respond(2, matched(3)));
    assert_eq!(told.len(), 1);
    assert_eq!(told[0].leader_commit.0, 3);
}

// Without it: a removed member that missed the entry asks for votes forever.
#[test]
fn a_removed_member_is_notified_again_when_it_requests_votes() {
    for (missed, deleted) in [(0, false), (5, false), (5, true)] {
        let mut replicas = led_by_1(3);
        replicas.cut.push(3);
        replicas.propose(1, missed);
        replicas.deliver_all();
        replicas.change(1, Change::Remove(NodeId(3)));
        replicas.deliver_all();
        if deleted {
            replicas.compact(1, 0);
        }
        replicas.cut.clear();
        // The first time, it may only learn that the entries which it has are committed.
        for _ in 0..2 {
            replicas.fire(3, Timer::Election);
            replicas.fire(3, Timer::Election);
            replicas.deliver_all();
        }
        let members = replicas.raft(3).state().membership();
        assert_eq!(members.slot_of(NodeId(3)), None, "{missed} {deleted}");
        // It gets the log up to its removal, and no more.
        let sent = replicas.entries_sent;
        replicas.propose(1, 5);
        replicas.deliver_all();
        assert_eq!(replicas.entries_sent, sent + 5);
    }
}

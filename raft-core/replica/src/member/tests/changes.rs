//! Membership commands that a follower forwards at the same time.

use std::assert_matches;

use super::*;

/// Makes the requests on a follower without a pause between them, and returns its replies.
fn ask_all(hosts: &mut Hosts, id: u64, changes: &[MemberChange]) -> Vec<Step> {
    hosts.host(id).outputs.clear();
    for change in changes {
        hosts.ask(id, Admin::ChangeMembers(change.clone()));
    }
    hosts.pass(5 * STEP);
    let steps = hosts
        .host(id)
        .outputs
        .iter()
        .filter_map(|output| match output {
            Output::Notice(Notice::Reply(_, Reply::Step(step))) => Some(step.clone()),
            _ => None,
        });
    steps.collect()
}

fn removals(ids: impl IntoIterator<Item = u64>) -> Vec<MemberChange> {
    let ids = ids.into_iter();
    ids.map(|id| MemberChange::Remove(NodeId(id))).collect()
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn concurrent_changes_finish_on_one_follower_also_across_a_leader_change_in_ci() {
    for loses_leader in [false, true] {
        let mut hosts = Hosts::bootstrap(&[1, 2, 3, 4, 5, 6]);
        for id in [3, 5, 6] {
            hosts.ask(id, Admin::SetPaused(true));
        }
        let mut open = removals([5, 6]);
        if loses_leader {
            ask_all(&mut hosts, 3, &open);
            hosts.cut.insert(1);
        }
        hosts.until(|hosts| {
            let mut steps = ask_all(hosts, 3, &open).into_iter();
            open.retain(|_| steps.next().unwrap() != Step::Done);
            open.is_empty()
        });
        assert_eq!(hosts.log(3).members.len(), 4);
    }
}

#[test]
fn a_late_response_is_not_taken_for_that_of_a_later_command() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let unknown = removals([9]);
    ask_all(&mut hosts, 2, &unknown);
    let last = ask_all(&mut hosts, 2, &unknown);
    assert!(!matches!(last[..], [Step::Waiting(_)]), "{last:?}");
    // The leader's response arrives a second time, as if a further request had been under way.
    let late = hosts
        .host(1)
        .outputs
        .iter()
        .rev()
        .find_map(|output| match output {
            Output::Send { to, packet } if to.0 == 2 && matches!(packet, Packet::Frame(_)) => {
                Some(packet.clone())
            }
            _ => None,
        });
    let late = late.unwrap();
    hosts.deliver(NodeId(1), NodeId(2), late);
    hosts.pass(STEP);
    let first = ask_all(&mut hosts, 2, &unknown);
    assert_matches!(first[..], [Step::Waiting(_)], "{first:?}");
}

/// The member checks its limit after each turn.
#[test]
fn abandoned_commands_do_not_crowd_out_a_new_one() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    ask_all(&mut hosts, 2, &removals(100..200));
    hosts.change(2, &MemberChange::Remove(NodeId(3)));
    assert_eq!(hosts.log(2).members.len(), 2);
}

//! A cluster that cannot commit never looks healthy, and one that can raises no alarm.

use super::*;

fn all_say(hosts: &Hosts, ids: &[u64], verdict: Option<Cause>) -> bool {
    ids.iter().all(|id| hosts.log(*id).cannot_commit == verdict)
}

fn block(hosts: &mut Hosts, id: u64, peer: u64, cause: Option<Cause>) {
    let (peer, event) = (NodeId(peer), LinkEvent::Blocked(cause));
    hosts.host(id).member.handle(Input::Link { peer, event });
    hosts.pass(2 * T);
}

#[test]
fn an_idle_leader_tells_its_followers_when_most_streams_are_blocked() {
    let (mut hosts, cause) = (Hosts::bootstrap(&[1, 2, 3, 4, 5]), Some(Cause::SmallMtu));
    block(&mut hosts, 1, 4, cause);
    block(&mut hosts, 1, 5, cause);
    block(&mut hosts, 5, 1, cause);
    assert!(all_say(&hosts, &[1, 2], None) && all_say(&hosts, &[5], cause));
    assert_eq!(hosts.log(1).members[4].trouble, cause);
    hosts.cut.insert(3);
    hosts.until(|hosts| all_say(hosts, &[1, 2], cause));
    block(&mut hosts, 1, 4, None);
    hosts.until(|hosts| all_say(hosts, &[1, 2], None));
}

#[test]
fn a_stall_shows_without_help_of_the_transport_while_leaders_come_and_go() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.without_streams.extend([1, 2, 3]);
    hosts.propose(1, "waits");
    hosts.pass(20 * T);
    for _ in 0..40 {
        assert!(all_say(&hosts, &[1, 2, 3], Some(Cause::Stalled)));
        assert!(!hosts.log(2).term_committed);
        hosts.pass(T / 2);
    }
    hosts.without_streams.clear();
    hosts.until(|hosts| (1..=3).all(|id| hosts.log(id).is_ready(NodeId(id))));
}

#[test]
fn full_disks_count_for_their_members_and_for_all_when_they_are_the_majority() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    for (id, verdict) in [(3, None), (2, Some(Cause::DiskFull))] {
        hosts.host(id).memory.content().free_space = Some(0);
        hosts.until(|hosts| all_say(hosts, &[id], Some(Cause::DiskFull)));
        hosts.pass(2 * T);
        assert!(all_say(&hosts, &[1], verdict));
    }
}

#[test]
fn a_leader_that_needs_a_member_with_an_old_disk_says_so() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let old = Memory::with(hosts.host(3).memory.durable());
    hosts.write(1, "forgotten");
    hosts.pass(T);
    hosts.start(old, settings(3, &[1, 2, 3], Start::Restart));
    hosts.until(|hosts| hosts.log(1).members[2].trouble == Some(Cause::EntriesLost));
    assert!(all_say(&hosts, &[1, 2], None));
    hosts.cut.insert(2);
    hosts.pass(12 * T);
    assert!(all_say(&hosts, &[1], Some(Cause::EntriesLost)));
}

#[test]
fn a_lonely_member_and_a_hanging_disk_are_named() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.host(2).held = Some(Lane::Log);
    hosts.write(1, "hangs");
    hosts.cut.insert(3);
    hosts.pass(12 * T);
    assert!(all_say(&hosts, &[2], Some(Cause::Stalled)));
    assert!(all_say(&hosts, &[3], Some(Cause::NoLeader)));
}

#[test]
fn load_a_suspension_and_an_election_raise_no_alarm() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    for step in 0..1200 {
        match step {
            600 => hosts.now += 20 * T,
            900 => _ = hosts.cut.insert(1),
            _ => hosts.propose(2, ""),
        }
        hosts.pass(STEP);
        while hosts.host(2).member.next_answer().is_some() {}
        assert!(all_say(&hosts, &[1, 2, 3], None), "{step}");
    }
}

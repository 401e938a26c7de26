//! Members notice when their wall clocks differ, and when their own clock goes backwards.

use super::*;

const HOUR: u64 = 3_600_000;

fn set_clocks(hosts: &mut Hosts, errors_in_millis: [u64; 3]) {
    for (id, error) in (1..).zip(errors_in_millis) {
        let at = hosts.now;
        let unix = at + Duration::from_millis(1_700_000_000_000 + error);
        hosts.ask(id, Admin::SetWallClock { unix, at });
    }
}

fn reported(hosts: &Hosts) -> [Vec<u64>; 3] {
    [1, 2, 3].map(|id| hosts.member(id).peers_with_other_clocks())
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_lasting_difference_is_reported_on_both_sides_until_it_ends_in_ci() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    set_clocks(&mut hosts, [0, 0, 2 * HOUR]);
    hosts.pass(16 * T);
    assert_eq!(reported(&hosts), [vec![3], vec![3], vec![1, 2]]);
    set_clocks(&mut hosts, [0, 0, 0]);
    hosts.pass(6 * T);
    assert!(reported(&hosts).iter().all(Vec::is_empty));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_small_or_brief_difference_is_not_reported_in_ci() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    for (error, timeouts) in [(900, 20), (HOUR, 5), (0, 6), (HOUR, 5)] {
        set_clocks(&mut hosts, [0, 0, error]);
        hosts.pass(timeouts * T);
        assert!(reported(&hosts).iter().all(Vec::is_empty), "{error}");
    }
}

#[test]
fn a_clock_that_goes_backwards_is_reported_under_any_leader() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let earlier = hosts.now - STEP;
    let _ = hosts.host(1).member.next(|| earlier);
    for leader in [1, 2] {
        hosts.ask(1, Admin::Transfer(Some(NodeId(leader))));
        hosts.pass(3 * T);
        let members = hosts.log(leader).members.into_iter();
        let reported = members.map(|status| status.conditions.contains(&Condition::ClockWentBack));
        assert_eq!(Vec::from_iter(reported), [true, false, false]);
    }
}

#[test]
fn a_read_with_an_outdated_time_does_not_use_the_lease() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    let now = hosts.now;
    let member = &mut hosts.host(1).member;
    let [current, outdated] = [now, now - STEP].map(|time| member.begin_read(time));
    assert!(member.read(current).is_some() && member.read(outdated).is_none());
    hosts.until(|hosts| hosts.host(1).member.read(outdated).is_some());
}

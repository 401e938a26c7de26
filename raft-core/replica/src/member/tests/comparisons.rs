//! How long a comparison waits for slow members.

use super::*;

/// Asks for a comparison, and returns the members that it leaves out. It must end soon after
/// `meanwhile`.
#[track_caller]
fn left_out(hosts: &mut Hosts, meanwhile: impl FnOnce(&mut Hosts)) -> Vec<u64> {
    let result = |hosts: &mut Hosts| {
        hosts
            .host(1)
            .outputs
            .iter()
            .find_map(|output| match output {
                Output::Notice(Notice::Reply(_, Reply::Compared(result))) => result.clone().ok(),
                _ => None,
            })
    };
    hosts.host(1).outputs.clear();
    hosts.ask(1, Admin::Compare);
    meanwhile(hosts);
    hosts.until(|hosts| result(hosts).is_some());
    let members = result(hosts).unwrap().members;
    let others = members
        .iter()
        .filter(|member| member.result != Compared::Equal);
    others.map(|member| member.id.0).collect()
}

/// Lets a member take this long for its fingerprint.
fn delay(hosts: &mut Hosts, id: u64, time: Duration) {
    hosts.host(id).held = Some(Lane::Image);
    hosts.pass(time);
    hosts.host(id).held = None;
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_slow_minority_prolongs_neither_an_attempt_nor_the_pause_after_it_in_ci() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3, 4, 5]);
    let almost_too_long = (times::COMPARISON_TIMEOUTS - 5) * T;
    hosts.host(5).held = Some(Lane::Image);
    let missing = left_out(&mut hosts, |hosts| delay(hosts, 4, almost_too_long));
    assert_eq!(missing, [5]);

    // Member 5 is still busy with that fingerprint, so the next leader needs two attempts.
    hosts.ask(1, Admin::Transfer(Some(NodeId(2))));
    hosts.until(|hosts| hosts.member(1).state().leader() == Some(NodeId(2)));
    let missing = left_out(&mut hosts, |hosts| {
        delay(hosts, 4, almost_too_long);
        hosts.host(5).held = None;
    });
    assert_eq!(missing, []);
}

#[test]
fn a_slow_majority_gives_the_others_more_time() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.host(3).held = Some(Lane::Image);
    let missing = left_out(&mut hosts, |hosts| {
        delay(hosts, 2, 10 * T);
        delay(hosts, 3, (times::COMPARISON_TIMEOUTS + 20) * T);
    });
    assert_eq!(missing, []);
}

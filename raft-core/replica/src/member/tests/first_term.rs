//! A new cluster begins at the time of day, and an existing one keeps its terms.

use raft_core::Term;
use raft_core::config::Protocol;

use super::*;

const UNIX_MILLIS: u64 = 1_700_000_000_000;

fn set_clock(hosts: &mut Hosts, id: u64) {
    let at = hosts.now;
    let unix = at + Duration::from_millis(UNIX_MILLIS);
    hosts.ask(id, Admin::SetWallClock { unix, at });
}

/// The terms of all views that have shown a leadership.
fn led_terms(hosts: &Hosts) -> BTreeSet<Term> {
    let outputs = hosts.all.values().flat_map(|host| &host.outputs);
    let terms = outputs.filter_map(|output| match output {
        Output::Publish(view) => Some(view.tenure?.term),
        _ => None,
    });
    terms.collect()
}

fn new_cluster(voters: &[u64], protocol: Protocol, now: Duration) -> Hosts {
    let mut hosts = Hosts {
        now,
        ..Hosts::default()
    };
    let options = Options {
        protocol,
        ..Options::default()
    };
    for id in voters {
        let mut settings = settings(*id, voters, Start::Found);
        settings.config = Config::new(NodeId(*id), options).unwrap();
        hosts.start(Memory::default(), settings);
        set_clock(&mut hosts, *id);
    }
    hosts.write(1, "first");
    hosts
}

#[test]
fn each_new_cluster_leads_only_above_the_terms_of_the_previous_one() {
    for (voters, protocol) in [
        (&[1][..], Protocol::Standard),
        (&[1, 2], Protocol::Standard),
        (&[1, 2, 3, 4, 5], Protocol::Standard),
        (&[1, 2, 3], Protocol::Plain),
    ] {
        let lost = new_cluster(voters, protocol, Duration::ZERO);
        let new = new_cluster(voters, protocol, lost.now);
        assert!(led_terms(&lost).first() > Some(&Term(UNIX_MILLIS)));
        assert!(led_terms(&new).first() > led_terms(&lost).last());
    }
}

#[test]
fn a_member_that_has_raised_its_term_campaigns_without_a_second_wait() {
    let mut hosts = Hosts::default();
    for id in [1, 2, 3] {
        hosts.start(Memory::default(), settings(id, &[1, 2, 3], Start::Found));
        set_clock(&mut hosts, id);
    }
    hosts.until(|hosts| (1..=3).any(|id| hosts.member(id).view().term > Term(0)));
    // Each of the two round trips takes at most two steps.
    hosts.pass(4 * STEP);
    assert!(!led_terms(&hosts).is_empty());
}

#[test]
fn a_paused_member_raises_its_term_only_when_it_would_campaign() {
    let mut hosts = Hosts::default();
    hosts.start(Memory::default(), settings(1, &[1], Start::Found));
    set_clock(&mut hosts, 1);
    hosts.ask(1, Admin::SetPaused(true));
    hosts.pass(T);
    assert_eq!(hosts.member(1).view().term, Term(0));
    hosts.ask(1, Admin::SetPaused(false));
    hosts.write(1, "first");
    assert!(led_terms(&hosts).first() > Some(&Term(UNIX_MILLIS)));
}

#[test]
fn only_the_first_election_raises_the_term() {
    let mut hosts = new_cluster(&[1, 2, 3], Protocol::Standard, Duration::ZERO);
    let view = *hosts.member(1).view();
    let leader = view.leader.unwrap().0;
    hosts.cut.insert(leader);
    hosts.write(leader % 3 + 1, "second");
    let last = *led_terms(&hosts).last().unwrap();
    assert!((1..10).contains(&(last.0 - view.term.0)), "{last}");
}

#[test]
fn a_member_that_has_missed_every_election_does_not_raise_an_existing_cluster() {
    let mut hosts = Hosts::default();
    for id in [1, 2, 3] {
        hosts.start(Memory::default(), settings(id, &[1, 2, 3], Start::Found));
    }
    hosts.until(|hosts| hosts.member(3).identity().is_some());
    hosts.cut.insert(3);
    hosts.write(1, "first");
    for id in [1, 2, 3] {
        set_clock(&mut hosts, id);
    }
    hosts.pass(6 * T);
    assert_eq!(hosts.member(3).view().term, Term(0));
    hosts.cut = [1].into();
    hosts.write(3, "second");
    assert!(led_terms(&hosts).last() < Some(&Term(10)));
}

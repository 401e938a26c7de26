//! Who gets round-trip probes.

use super::*;

/// How many probes a host has sent to another.
fn probes(hosts: &Hosts, from: u64, peer: u64) -> usize {
    let is_probe = |output: &&Output| {
        matches!(output, Output::Send { to, packet: packet @ Packet::Datagram(_) }
            if to.0 == peer && packet.message().is_none())
    };
    hosts.all[&from].outputs.iter().filter(is_probe).count()
}

#[test]
fn probes_are_sent_only_when_needed() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3, 4]);
    hosts.host(2).outputs.clear();
    hosts.pass(20 * T);
    // A follower sends five requests and five responses to each other one.
    assert_eq!([1, 3, 4].map(|peer| probes(&hosts, 2, peer)), [0, 10, 10]);

    // Members without a leader probe each other.
    (1..=4).for_each(|id| hosts.ask(id, Admin::SetPaused(true)));
    hosts.cut.insert(1);
    hosts.pass(20 * T);
    assert!(probes(&hosts, 2, 1) > 0 && probes(&hosts, 2, 4) > 10);
}

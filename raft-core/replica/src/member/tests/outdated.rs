//! Peers whose protocol level is too low take no part, and the operator learns why.

use raft_core::LogIndex;

use super::*;
use crate::member::wire::handshake::Level;

/// What each kind of early release makes of a current handshake.
const RELEASES: [Release; 4] = [
    |mut handshake| {
        handshake.process.as_mut()?.level = Level(Level::OWN.0 - 1);
        Some(handshake)
    },
    |handshake| {
        Some(Handshake {
            process: None,
            ..handshake
        })
    },
    |handshake| {
        Some(Handshake {
            history: None,
            process: None,
            ..handshake
        })
    },
    |_| None,
];

fn waits_for(hosts: &Hosts, id: u64) -> String {
    hosts.log(id).waits_for.unwrap_or_default()
}

#[test]
fn a_member_among_outdated_peers_follows_none_and_names_the_upgrade_step() {
    for release in RELEASES {
        let mut hosts = Hosts {
            outdated_for: Some((NodeId(3), release)),
            ..Hosts::default()
        };
        for id in 1..=3 {
            hosts.start(
                provisional(id, &[1, 2, 3]),
                settings(id, &[1, 2, 3], Start::Restart),
            );
        }
        hosts.pass(20 * T);
        hosts.write(1, "text");
        let leader = hosts.member(1).view().leader.unwrap();
        let successor = NodeId(3 - leader.0);
        hosts.ask(leader.0, Admin::Transfer(Some(successor)));
        hosts.pass(20 * T);
        assert_eq!(hosts.member(1).view().leader, Some(successor));
        assert_eq!(hosts.member(3).view().leader, None);
        assert_eq!(hosts.log(3).last, LogIndex(0));
        let reason = waits_for(&hosts, 3);
        assert!(reason.contains("Stop all nodes"), "{reason}");

        hosts.outdated_for = None;
        hosts.pass(10 * T);
        hosts.write(3, "text");
        assert_eq!(waits_for(&hosts, 3), "");
    }
}

#[test]
fn a_bootstrap_refuses_no_current_peer() {
    let mut hosts = Hosts::bootstrap(&[1, 2, 3]);
    hosts.pass(20 * T);
    let is_refusal = |output: &Output| matches!(output, Output::Notice(Notice::Dropped { reason, .. }) if *reason == "outdated_peer");
    assert!(
        !hosts
            .all
            .values()
            .any(|host| host.outputs.iter().any(is_refusal))
    );
}

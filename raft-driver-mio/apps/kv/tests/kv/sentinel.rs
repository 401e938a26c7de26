//! Sentinel clients recognize a sentinel, and follow a failover.

use std::time::Duration;

use raft_core::NodeId;
use raft_kv::{Leader, Members};

use super::service::Server;

/// Reports the members, which are `host1` and so on. The first is this member, which names itself
/// unless the leader is among them.
fn report(server: &mut Server, ids: &[u64], leader: Leader) {
    let leads = |id: &u64| leader == Leader::Known(NodeId(*id));
    server.service.set_members(Members {
        cluster: "billing".into(),
        addresses: ids.iter().map(|id| (format!("host{id}"), 6379)).collect(),
        leader: ids.iter().position(leads).unwrap_or(0),
    });
    server.service.set_leader(leader);
    server.pass(Duration::ZERO);
}

fn led_by(id: u64) -> Leader {
    Leader::Known(NodeId(id))
}

/// The strings and other values that a client has received.
fn heard(server: &Server, id: usize) -> String {
    let output = server.output(id);
    let words = output.lines().filter(|line| !line.starts_with(['*', '$']));
    words.collect::<Vec<_>>().join("|")
}

#[test]
fn subscribers_are_told_once_of_each_new_leader_and_never_of_an_election() {
    let server = &mut Server::new(true);
    report(server, &[1, 2, 3], led_by(2));
    server.send(&["SUBSCRIBE +switch-master", "PSUBSCRIBE +sw*", "SUBSCRIBE a"]);
    (0..3).for_each(|id| drop(server.output(id)));
    for (ids, leader) in [
        ([1, 3, 2], led_by(2)),
        ([1, 2, 3], Leader::Pending),
        ([1, 2, 3], Leader::Lost),
    ] {
        report(server, &ids, leader);
        assert_eq!(heard(server, 0), "", "{leader:?}");
    }
    for _ in 0..2 {
        report(server, &[1, 3, 4], led_by(4));
    }
    let message = "+switch-master|billing host2 6379 host4 6379";
    assert_eq!(heard(server, 0), format!("message|{message}"));
    assert_eq!(heard(server, 1), format!("pmessage|+sw*|{message}"));
    assert_eq!(heard(server, 2), "");
}

#[test]
fn a_failover_between_the_question_and_the_subscription_is_not_missed() {
    let server = &mut Server::new(false);
    report(server, &[1, 2, 3], led_by(2));
    server.send(&[
        "SENTINEL GET-MASTER-ADDR-BY-NAME billing",
        "SUBSCRIBE +switch-master",
    ]);
    report(server, &[1, 2, 3], led_by(3));
    server.host.has_leader = true;
    server.send_as(0, "SUBSCRIBE +switch-master");
    for id in [0, 1] {
        assert!(heard(server, id).ends_with("|billing host2 6379 host3 6379"));
    }
}

#[test]
fn a_member_that_knows_no_other_address_offers_itself_after_a_failover() {
    let server = &mut Server::new(true);
    report(server, &[1], led_by(2));
    server.send(&["SUBSCRIBE +switch-master"]);
    report(server, &[1], led_by(3));
    assert!(heard(server, 0).ends_with("|billing host1 6379 host1 6379"));
}

#[test]
fn a_member_that_is_cut_off_names_no_master() {
    let server = &mut Server::new(false);
    report(server, &[1, 2, 3], Leader::Lost);
    server.send(&[
        "SENTINEL GET-MASTER-ADDR-BY-NAME billing",
        "SENTINEL MASTERS",
    ]);
    assert_eq!(server.output(0), "*-1\r\n");
    assert!(heard(server, 1).contains("|flags|s_down,o_down,master|"));
}

#[test]
fn the_sentinel_port_identifies_itself_and_serves_no_keys() {
    let server = &mut Server::new(false);
    report(server, &[1, 2], led_by(2));
    server.connect_to_sentinel();
    for (line, expected) in [
        ("RESET\nROLE", "+RESET|sentinel|billing"),
        ("INFO", "|redis_mode:sentinel|"),
        (
            "INFO",
            "|master0:name=billing,status=ok,address=host2:6379,slaves=0,sentinels=2",
        ),
        ("HELLO", "|mode|sentinel|"),
        ("SENTINEL MASTER billing", "|ip|host2|port|6379|"),
        ("SENTINEL SENTINELS billing", "|ip|host2|port|26379|"),
        ("SET a 1", "-ERR this is the sentinel port"),
    ] {
        server.send_as(0, line);
        let reply = heard(server, 0);
        assert!(reply.contains(expected), "{line}: {reply}");
        assert!(!reply.contains("host1"), "{line} lists this member");
    }
}

//! What becomes of the commands of a client that has closed its connection.

use std::time::Duration;

use super::service::{SECOND, Server};

fn cut_off(server: &mut Server) {
    server.host.has_leader = false;
    server.host.is_leaderless = true;
}

fn heal(server: &mut Server) {
    server.host.has_leader = true;
    server.host.is_leaderless = false;
    server.pass(Duration::ZERO);
}

fn close(server: &mut Server, id: usize) {
    server.service.ready(id, true, true);
}

#[test]
fn without_a_leader_closed_connections_are_dropped_with_their_commands() {
    let mut server = Server::new(true);
    cut_off(&mut server);
    server.send(&["SET a 1\nGET a\nSET b 1", "GET a\nSET c 1", "INCR d"]);
    close(&mut server, 0);
    close(&mut server, 1);
    server.pass(2 * SECOND);
    assert_eq!([0, 1, 2].map(|id| server.is_open(id)), [false, false, true]);
    heal(&mut server);
    server.send(&["EXISTS a b c"]);
    assert_eq!([2, 3].map(|id| server.output(id)), [":1\r\n", ":0\r\n"]);
}

#[test]
fn a_batch_from_before_the_partition_is_not_retried_for_a_client_that_has_gone() {
    let mut server = Server::new(false);
    server.send(&["SET a 1", "SET b 1"]);
    cut_off(&mut server);
    close(&mut server, 0);
    server.pass(2 * SECOND);
    heal(&mut server);
    assert!(server.output(1).contains("may have run"));
    server.send(&["EXISTS a"]);
    assert_eq!(server.output(2), ":0\r\n");
}

#[test]
fn with_a_slow_leader_a_half_closed_client_gets_all_replies() {
    let mut server = Server::new(false);
    server.send(&["INCR a\nEXISTS a\nINCR a"]);
    close(&mut server, 0);
    server.pass(20 * SECOND);
    heal(&mut server);
    assert_eq!(server.output(0), ":1\r\n:1\r\n:2\r\n");
}

#[test]
fn short_elections_drop_nothing() {
    let mut server = Server::new(false);
    server.send(&["INCR a"]);
    close(&mut server, 0);
    for _ in 0..3 {
        cut_off(&mut server);
        server.pass(SECOND);
        server.host.is_leaderless = false;
        server.pass(SECOND);
    }
    heal(&mut server);
    assert_eq!(server.output(0), ":1\r\n");
}

#[test]
fn the_close_is_found_behind_a_long_pipeline() {
    let mut server = Server::new(false);
    server.send(&[&"INCR a\nGET a\n".repeat(200_000)]);
    assert!(server.has_unread(0));
    cut_off(&mut server);
    server.pass(SECOND);
    // TCP delivers the close only now.
    assert!(!server.has_unread(0));
    close(&mut server, 0);
    server.pass(2 * SECOND);
    assert!(!server.is_open(0));
    heal(&mut server);
    server.send(&["EXISTS a"]);
    assert_eq!(server.output(1), ":0\r\n");
}

#[test]
fn with_a_leader_all_commands_run_although_their_replies_cannot_be_sent() {
    let mut server = Server::new(false);
    server.send(&[&"INCR a\n".repeat(10_000)]);
    server.refuse_replies(0);
    heal(&mut server);
    assert!(!server.is_open(0));
    server.send(&["INCR a"]);
    assert_eq!(server.output(1), ":10001\r\n");
}

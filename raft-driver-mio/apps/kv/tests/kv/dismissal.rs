//! A member that cannot serve a client closes its connection, because only that makes a library go
//! elsewhere.

use raft_kv::{Service, Settings};
use raft_replica::Refusal;

use super::service::{SECOND, Server};

#[test]
fn a_connection_is_closed_only_if_another_member_could_do_better() {
    for (refusal, errors, stays_open) in [
        (Refusal::Stopped, 0, false),
        (Refusal::NoLeader, 2, false),
        (Refusal::Removed, 2, false),
        (Refusal::Busy, 2, true),
        (Refusal::Full, 2, true),
    ] {
        let mut server = Server::new(true);
        server.host.refusal = Some(refusal);
        server.send(&[
            "PING\nINCR a\nGET a",
            "PING\nGET a\nGET b",
            "MULTI\nEXISTS a\nEXEC\nINCR a",
        ]);
        for id in 0..3 {
            let output = server.output(id);
            assert!(output.starts_with('+'), "{output}");
            assert_eq!(output.matches("\n-").count(), errors, "{output}");
            assert_eq!(server.is_open(id), stays_open, "{refusal}");
        }
    }
}

#[test]
fn a_stopping_member_disconnects_waiting_clients_without_an_error() {
    let mut server = Server::new(true);
    server.send(&["SUBSCRIBE news", "XREAD BLOCK 0 STREAMS changes: $"]);
    server.output(0);
    server.host.refusal = Some(Refusal::Stopped);
    server.pass(3 * SECOND);
    for id in [0, 1] {
        assert_eq!((&*server.output(id), server.is_open(id)), ("", false));
    }
}

#[test]
fn the_rest_of_a_long_pipeline_is_read_but_does_not_run() {
    let mut server = Server::new(true);
    server.host.refusal = Some(Refusal::Stopped);
    server.send(&[&"INCR a\n".repeat(20_000)]);
    server.host.refusal = None;
    server.pass(SECOND);
    server.send_as(0, "INCR a");
    assert!(server.is_open(0) && !server.has_unread(0));
    server.pass(SECOND);
    assert_eq!((&*server.output(0), server.is_open(0)), ("", false));
    server.send(&["EXISTS a"]);
    assert_eq!(server.output(1), ":0\r\n");
}

#[test]
fn a_stopping_member_closes_no_connection_while_the_retry_would_come_back() {
    let mut server = Server::new(true);
    server.send(&["SUBSCRIBE news"]);
    server.output(0);
    server.host.refusal = Some(Refusal::Stopped);
    server.host.attracts_retries = true;
    server.send(&["INCR a", "GET a"]);
    server.pass(3 * SECOND);
    assert!((0..3).all(|id| server.is_open(id)));
    server.host.attracts_retries = false;
    server.pass(SECOND / 1000);
    for id in 0..3 {
        assert_eq!((&*server.output(id), server.is_open(id)), ("", false));
    }
}

#[test]
fn only_clients_with_the_password_can_use_up_the_connections() {
    let mut server = Server::new(true);
    server.service = Service::new(Settings::default(), 3, SECOND);
    server.service.set_password(Some("secret"));
    server.send(&["AUTH secret", "", "AUTH wrong"]);
    assert!(server.service.awaits_login(server.now));
    server.pass(SECOND);
    assert!(!server.service.awaits_login(server.now));
    server.send(&["AUTH secret"]);
    assert_eq!([0, 1, 2].map(|id| server.is_open(id)), [true, false, true]);
    server.send(&["AUTH secret"]);
    assert_eq!(
        [1, 3, 4].map(|id| server.output(id)),
        ["", "+OK\r\n", "+OK\r\n"]
    );
    server.send(&["AUTH secret"]);
    assert!(!server.service.awaits_login(server.now));
    assert!(server.output(5).starts_with("-ERR 3 clients"));
    assert_eq!(
        Vec::from_iter((0..6).filter(|id| server.is_open(*id))),
        [0, 3, 4]
    );
}

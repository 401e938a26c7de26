//! Clients are notified of changes without polling.

use std::assert_matches;
use std::time::Duration;

use raft_kv::{Connection, Contact, Next};
use raft_replica::Refusal;

use super::member::Member;

/// Notifies a connection of changes, and returns its output.
fn notify(member: &mut Member, connection: &mut Connection) -> String {
    connection.changed();
    let output = member.send(connection, b"");
    String::from_utf8(output).unwrap().replace("\r\n", " ")
}

#[test]
fn subscribers_get_messages_and_events_in_their_order() {
    let mut member = Member::new();
    let [mut writer, mut old, mut new] = [(); 3].map(|()| member.connect());
    member.run(&mut new, "HELLO 3");
    member.run(&mut writer, "SET before 1");
    let reply = member.run(&mut old, "SUBSCRIBE news other");
    assert!(reply.ends_with("*3\r\n$9\r\nsubscribe\r\n$5\r\nother\r\n:2\r\n"));
    member.run(&mut new, "PSUBSCRIBE __key*__:a set");
    member.run(
        &mut writer,
        "SET a 1 PX 10\r\nPUBLISH news hello\r\nSET b 1",
    );
    member.pass(Duration::from_secs(1));

    let message = "*3 $7 message $4 news $5 hello ";
    assert_eq!(notify(&mut member, &mut old), message);
    let event = |event: &str| {
        let length = event.len();
        format!(">4 $8 pmessage $10 __key*__:a $16 __keyspace@0__:a ${length} {event} ")
    };
    let events = ["set", "expire", "expired"].map(event).concat();
    assert_eq!(notify(&mut member, &mut new), events);

    // In RESP2, a message could be mistaken for the reply to another command.
    assert!(
        member
            .run(&mut old, "GET a")
            .starts_with("-ERR Can't execute 'get'")
    );
    assert_eq!(member.run(&mut new, "GET b"), "$1\r\n1\r\n");
    member.run(&mut old, "UNSUBSCRIBE");
    assert!(!old.follows());
    assert_eq!(member.run(&mut old, "GET a"), "$-1\r\n");
}

/// A client that reconnects resumes after the last change that it has seen.
#[test]
fn the_stream_of_changes_resumes_after_any_change() {
    let mut member = Member::new();
    let [mut writer, mut reader] = [(); 2].map(|()| member.connect());
    member.run(&mut writer, "SET config/a 1\r\nSET other 1\r\nDEL config/a");
    let index = member.replica.applied().index;
    let read = "XREAD STREAMS changes:config/";
    let first = member.run(&mut reader, &format!("{read} 0"));
    assert!(
        first.contains("\r\nset\r\n") && first.contains("\r\ndel\r\n"),
        "{first}"
    );
    assert!(!first.contains("other"), "{first}");
    let rest = member.run(&mut reader, &format!("{read} {index}-0"));
    assert!(
        !rest.contains("\r\nset\r\n") && rest.contains("\r\ndel\r\n"),
        "{rest}"
    );
    assert_eq!(
        member.run(&mut reader, &format!("{read} {index}-2")),
        "*-1\r\n"
    );
}

#[test]
fn a_reader_waits_for_the_next_change() {
    let mut member = Member::new();
    let [mut writer, mut reader] = [(); 2].map(|()| member.connect());
    let wait = "XREAD BLOCK 1000 STREAMS changes:a $\r\nPING";
    assert_eq!(member.run(&mut reader, wait), "");
    member.run(&mut writer, "SET b 1");
    assert_eq!(notify(&mut member, &mut reader), "");
    member.run(&mut writer, "SET a 1");
    let reply = notify(&mut member, &mut reader);
    assert!(
        reply.contains("$3 set $3 key $1 a ") && reply.ends_with("+PONG "),
        "{reply}"
    );

    assert_eq!(member.run(&mut reader, wait), "");
    let until = reader.waits_until().unwrap();
    member.pass(until - member.now.cluster);
    assert_eq!(member.send(&mut reader, b""), b"*-1\r\n+PONG\r\n");
}

/// Without the id, a client would miss a change between its read and the following wait.
#[test]
fn a_read_returns_the_id_to_resume_from() {
    let mut member = Member::new();
    let [mut writer, mut reader] = [(); 2].map(|()| member.connect());
    member.run(&mut writer, "MSET config 1 other 1");
    let reply = member.run(&mut reader, "MULTI\r\nGET config\r\nRAFT LAST\r\nEXEC");
    let id = reply.lines().last().unwrap();
    let wait = format!("XREAD BLOCK 0 STREAMS changes:config {id}");
    assert_eq!(member.run(&mut reader, &wait), "");
    member.run(&mut writer, "SET config 2");
    assert!(notify(&mut member, &mut reader).contains("$6 config"));
    member.run(&mut writer, "SET config 3");
    assert!(member.run(&mut reader, &wait).contains("config"));
}

/// Without an error, the client would keep a stale configuration forever.
#[test]
fn a_reader_that_lags_too_far_gets_an_error() {
    let mut member = Member::new();
    let [mut writer, mut reader, mut subscriber] = [(); 3].map(|()| member.connect());
    member.run(&mut subscriber, "PSUBSCRIBE *");
    for _ in 0..11 {
        member.send(&mut writer, "SET a 1\r\n".repeat(1_000).as_bytes());
    }
    member.pass(Duration::from_secs(3));
    member.run(&mut writer, "SET a 1");
    let reply = member.run(&mut reader, "XREAD STREAMS changes:a 1");
    assert!(
        reply.contains("are unknown: read all keys, then continue from"),
        "{reply}"
    );
    let id = reply.trim_end().rsplit(' ').next().unwrap();
    let reply = member.run(&mut reader, &format!("XREAD STREAMS changes:a {id}"));
    assert_eq!(reply, "*-1\r\n");
    assert_eq!(notify(&mut member, &mut subscriber), "");
    assert!(!subscriber.wants_input());

    // The store was lost, and a new cluster was bootstrapped.
    let reply = member.run(&mut reader, "XREAD BLOCK 0 STREAMS changes:a 99999999");
    assert!(reply.contains("are unknown: read all keys"), "{reply}");
}

/// Changes to other keys must not make this reader fall behind, however many there are.
#[test]
fn a_reader_of_quiet_keys_waits_while_others_change() {
    let mut member = Member::new();
    let [mut writer, mut reader] = [(); 2].map(|()| member.connect());
    assert_eq!(
        member.run(&mut reader, "XREAD BLOCK 0 STREAMS changes:quiet $"),
        ""
    );
    for _ in 0..11 {
        member.send(&mut writer, "SET a 1\r\n".repeat(1_000).as_bytes());
        member.pass(Duration::from_secs(3));
        assert_eq!(notify(&mut member, &mut reader), "");
    }
    member.run(&mut writer, "SET quiet 1");
    assert!(notify(&mut member, &mut reader).contains("$5 quiet"));
}

/// A new leader resumes cluster time from the last entry.
#[test]
fn a_timeout_holds_when_the_time_of_the_cluster_is_set_back() {
    let mut member = Member::new();
    let mut reader = member.connect();
    member.now.cluster = Duration::from_secs(100);
    member.shared.set_uptime(Duration::ZERO);
    member.run(&mut reader, "XREAD BLOCK 3000 STREAMS changes: $");
    member.now.cluster = Duration::ZERO;
    for (millis, reply) in [(2_999, ""), (3_000, "*-1\r\n")] {
        member.shared.set_uptime(Duration::from_millis(millis));
        assert_eq!(member.run(&mut reader, ""), reply);
    }
}

#[test]
fn a_member_notices_within_30_seconds_that_it_is_cut_off() {
    let mut contact = Contact::default();
    let noticed = (0..200).find(|second| {
        let now = Duration::from_secs(*second);
        if contact.ask(now) && *second <= 100 {
            contact.answer(Ok(()));
        }
        contact.lost(now).is_some()
    });
    assert_eq!(noticed, Some(126));
    contact.answer(Ok(()));
    assert_eq!(contact.lost(Duration::from_secs(200)), None);
}

#[test]
fn clients_that_wait_on_a_member_without_contact_get_an_error() {
    let mut member = Member::new();
    let [mut reader, mut subscriber, mut other] = [(); 3].map(|()| member.connect());
    member.run(&mut reader, "XREAD BLOCK 0 STREAMS changes: $");
    member.run(&mut subscriber, "HELLO 3\nSUBSCRIBE news");
    subscriber.receive(b"INCR a\n");
    assert_matches!(subscriber.next(&member.now), Next::Propose(_));
    let affected = [&mut reader, &mut subscriber, &mut other]
        .map(|connection| connection.cut_off(Refusal::NoLeader));
    assert_eq!(affected, [true, true, false]);
    let reply = member.run(&mut reader, "PING");
    assert!(
        reply.starts_with("-TRYAGAIN") && reply.ends_with("+PONG\r\n"),
        "{reply}"
    );
    let reply = notify(&mut member, &mut subscriber);
    assert_eq!(reply, "-ERR the command may have run or not ");
    assert_eq!(subscriber.next(&member.now), Next::Close);
}

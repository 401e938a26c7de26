//! No client can stall the others, or cause them to be disconnected.

use std::time::Duration;

use raft_kv::{Next, Stall};

use super::member::{Member, bulk};

#[test]
fn a_search_between_two_writes_stays_out_of_the_log() {
    for search in ["KEYS *", "SCAN 0", "INFO", "MULTI\nKEYS *\nEXEC"] {
        let mut member = Member::new();
        member.run(
            &mut member.connect(),
            &format!("SET a 1\n{search}\nSET b 1"),
        );
        assert_eq!((member.proposals, member.reads), (2, 1), "{search}");
    }
}

#[test]
fn keys_pauses_and_still_shows_one_state() {
    let mut member = Member::new();
    let mut reader = member.connect();
    member.set_many(11_000);
    reader.receive(b"KEYS *\n");
    assert_eq!(reader.next(&member.now), Next::Read);
    reader.read(member.replica.state(), &member.now);
    assert_eq!(reader.next(&member.now), Next::Peek);
    member.run(&mut member.connect(), "FLUSHALL");
    let reply = member.run(&mut reader, "DBSIZE");
    assert!(reply.starts_with("*11000\r\n") && reply.ends_with(":0\r\n"));
}

#[test]
fn a_costly_pattern_is_refused() {
    let mut member = Member::new();
    let [mut client, mut subscriber] = [(); 2].map(|()| member.connect());
    let pattern = format!("*[{}]", "x".repeat(60_000));
    member.run(&mut subscriber, &format!("PSUBSCRIBE {pattern}"));
    member.run(&mut client, &format!("SET {} 1", "k".repeat(1_000)));
    for command in ["KEYS", "SCAN 0 MATCH"] {
        assert!(
            member
                .run(&mut client, &format!("{command} {pattern}"))
                .contains("`work`")
        );
    }
    subscriber.changed();
    assert_eq!(member.run(&mut subscriber, ""), "");
    assert!(!subscriber.wants_input());
}

#[test]
fn one_large_command_ends_no_watch_or_subscription() {
    let mut member = Member::new();
    let waits = [
        "SUBSCRIBE news",
        "XREAD BLOCK 0 STREAMS changes:news $",
        "PSUBSCRIBE __keyspace@0__:*",
    ];
    let clients = waits.map(|line| {
        let mut client = member.connect();
        member.run(&mut client, line);
        client
    });
    member.set_many(30_000);
    member.run(&mut member.connect(), "PUBLISH news set\nSET news 1");
    let heard = clients.map(|mut client| {
        client.changed();
        member.run(&mut client, "").matches("\nset\r").count()
    });
    assert_eq!(heard, [1, 1, 30_001]);
}

#[test]
fn xread_returns_all_changes_up_to_the_reply_limit() {
    let mut member = Member::new();
    let mut client = member.connect_limited(|limits| limits.clients = 2_000_000);
    member.set_many(9_000);
    let mut count = |options| {
        member
            .run(&mut client, &format!("XREAD {options} STREAMS changes: 0"))
            .matches("event")
            .count()
    };
    assert_eq!(
        ["", "COUNT 0", "COUNT 2"].map(&mut count),
        [9_000, 9_000, 2]
    );
    assert!((2_500..9_000).contains(&count("BLOCK 0")));
    let many = format!(
        "XREAD STREAMS {}{}",
        "changes: ".repeat(200),
        "0 ".repeat(200)
    );
    assert!(member.run(&mut client, &many).contains("`answer`"));
}

#[test]
fn subscribers_share_a_large_message() {
    let mut member = Member::new();
    let mut clients = [(); 20].map(|()| member.connect());
    for client in &mut clients {
        member.run(client, "PSUBSCRIBE n* ne*");
    }
    let message = "m".repeat(500_000);
    member.send(&mut member.connect(), &bulk(&["PUBLISH", "news", &message]));
    for client in &mut clients {
        client.changed();
        client.peek(member.replica.state(), &member.now);
    }
    assert!(
        clients
            .iter()
            .map(|connection| connection.memory())
            .sum::<usize>()
            < 1_000_000
    );
    let expected = ["n*", "ne*"].map(|pattern| bulk(&["pmessage", pattern, "news", &message]));
    assert!(member.send(&mut clients[0], b"") == expected.concat());
}

#[test]
fn replies_of_once_have_their_own_limit_and_none_is_evicted_early() {
    let mut member = Member::new();
    let mut client = member.connect_limited(|limits| limits.memory = 10_000);
    let value = "v".repeat(1_000);
    member.run(&mut client, &format!("SET a {value}"));
    let mut once = |member: &mut Member, name| {
        member.run(
            &mut client,
            &format!("RAFT ONCE {name} GETSET a {name}{value}"),
        )
    };
    let replies = [1, 2, 3].map(|name| once(&mut member, name));
    assert!(replies[2].starts_with("-OOM the answers of RAFT ONCE"));
    let mut other = member.connect_limited(|limits| limits.memory = 10_000);
    assert_eq!(
        member.run(&mut other, &format!("SET b {}", value.repeat(8))),
        "+OK\r\n"
    );
    member.pass(Duration::from_secs(599));
    assert_eq!([1, 2, 3].map(|name| once(&mut member, name)), replies);
    member.pass(Duration::from_secs(2));
    assert!(once(&mut member, 3).contains("\n2v"));
}

#[test]
fn a_key_that_is_listed_twice_frees_its_memory_only_once() {
    let mut member = Member::new();
    let mut client = member.connect_limited(|limits| limits.memory = 2_000);
    let value = "v".repeat(1_500);
    member.run(&mut client, &format!("SET a {value}"));
    let reply = member.run(
        &mut client,
        &format!("MSET a 1 a 1 a 1 b {value} c {value}"),
    );
    assert!(reply.starts_with("-OOM"), "{reply}");
}

#[test]
fn a_client_that_sends_before_it_reads_is_buffered_up_to_the_limit() {
    let member = Member::new();
    let mut client = member.connect_limited(|limits| limits.clients = 1_000_000);
    for (seconds, used, stall) in [
        (0, 0, Stall::Wait),
        (1, 0, Stall::Receive),
        (2, 999_000, Stall::Wait),
        (5, 999_000, Stall::Close),
    ] {
        member.shared.set_uptime(Duration::from_secs(seconds));
        assert_eq!(client.stall(used, &member.now), stall);
    }
    client.receive(b"PING\n");
    client.next(&member.now);
    client.sent(1);
    assert_eq!(
        client.stall(999_000, &member.now),
        Stall::Wait,
        "a slow reader stays"
    );
}

//! No client can exceed its limits, and each error names the limit.

use raft_kv::{Limits, Next, Settings};

use super::member::{Member, bulk};

#[test]
fn what_is_above_a_limit_is_refused_before_it_enters_the_log() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let key = "k".repeat(1_025);
    let value = "v".repeat(1024 * 1024 + 1);
    let most = &value[1..];
    for (words, limit) in [
        (vec!["SET", &key, "v"], "`key`, 1024 bytes"),
        (vec!["SET", "k", &value], "`value`, 1048576 bytes"),
        (
            vec!["MSET", "a", most, "b", most, "c", most, "d", most],
            "`request`, 4194304 bytes",
        ),
    ] {
        let reply = member.send(&mut connection, &bulk(&words));
        let reply = String::from_utf8(reply).unwrap();
        assert!(reply.starts_with("-ERR"), "{reply}");
        assert!(reply.contains(limit), "{reply}");
    }
    assert_eq!(member.proposals, 0);
    assert_eq!(member.run(&mut connection, "PING"), "+PONG\r\n");
    member.send(&mut connection, &bulk(&["SET", "k", most]));
    let reply = member.run(&mut connection, "APPEND k v");
    assert!(reply.contains("`value`, 1048576 bytes"), "{reply}");
}

/// Otherwise a transaction would run without the command that was rejected.
#[test]
fn a_transaction_with_a_refused_command_does_not_run() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.run(&mut connection, "MULTI\r\nSET a 1");
    member.send(&mut connection, &bulk(&["SET", &"k".repeat(2_000), "v"]));
    let reply = member.run(&mut connection, "EXEC\r\nGET a");
    assert!(reply.starts_with("-EXECABORT"), "{reply}");
    assert!(reply.ends_with("$-1\r\n"), "{reply}");

    member.run(&mut connection, "MULTI");
    let value = "v".repeat(1024 * 1024);
    let set = bulk(&["SET", "a", &value]);
    let replies: Vec<_> = (0..5).map(|_| member.send(&mut connection, &set)).collect();
    let last = String::from_utf8_lossy(&replies[4]);
    assert!(last.contains("`request`, 4194304 bytes"), "{last}");
    assert!(
        member
            .run(&mut connection, "EXEC")
            .starts_with("-EXECABORT")
    );
}

/// Otherwise a full store could not even be emptied, and its locks could not be renewed.
#[test]
fn a_full_store_refuses_only_what_makes_it_larger() {
    let mut member = Member::new();
    let limits = Limits {
        memory: 1_000,
        ..Limits::default()
    };
    let mut connection = member.connect_with(Settings {
        limits,
        ..Settings::default()
    });
    let mut run = |line: &str| member.run(&mut connection, line);
    let large = "v".repeat(700);
    assert_eq!(run(&format!("SET a {large}")), "+OK\r\n");
    for line in [
        "SET b 1234",
        "MSET a 1 b 2 c 3 d 4 e 5 f 6 g 7 h 8",
        "INCR b",
        "SETNX b 2",
    ] {
        let reply = run(&format!("{line}{large}"));
        assert!(reply.starts_with("-OOM"), "{line}: {reply}");
        assert!(reply.contains("`memory` is 1000 bytes"), "{reply}");
    }
    let reply = run("CONFIG SET maxmemory 2000");
    assert!(reply.contains("the limits are fixed"), "{reply}");
    assert_eq!(run("SET a 1 EX 10"), "+OK\r\n");
    assert_eq!(run("INCR a"), ":2\r\n");
    assert_eq!(run("DEL a"), ":1\r\n");
    assert_eq!(run("SET b 1"), "+OK\r\n");
}

/// A client that sends and never reads costs a fixed amount of memory.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_client_that_never_reads_gets_backpressure_in_ci() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let value = "v".repeat(60_000);
    member.send(&mut connection, &bulk(&["SET", "a", &value]));
    let mut sent = 0;
    let mut reads = 0;
    while connection.wants_input() {
        connection.receive(&b"GET a\r\n".repeat(1_000));
        sent += 1_000;
        while connection.next(&member.now) == Next::Read {
            connection.read(member.replica.state(), &member.now);
            reads += 1;
        }
    }
    assert!(sent < 40_000, "{sent} commands were taken");
    assert!(reads < 10, "the state was read {reads} times");
    assert!(connection.output().len() < 200_000);
    let replies = connection.output().len() + member.send(&mut connection, b"").len();
    assert!(replies > sent * 60_000);
}

/// Otherwise its commands would fill an entry, and the others would wait for it.
#[test]
fn a_long_pipeline_is_taken_in_parts() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let replies = member.send(&mut connection, &b"INCR a\r\n".repeat(100_000));
    assert!(replies.ends_with(b":100000\r\n"));
    assert!(member.proposals > 100, "{} entries", member.proposals);
}

/// Idle connections must be cheap, because there may be 10,000 clients.
#[test]
fn a_client_keeps_only_the_memory_that_it_currently_needs() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let set = bulk(&["SET", "a", &"v".repeat(1_000_000)]);
    let (half, rest) = set.split_at(500_000);
    for _ in 0..3 {
        member.send(&mut connection, half);
        assert!((500_000..1_100_000).contains(&connection.memory()));
        member.send(&mut connection, rest);
        assert!(connection.memory() < 3_000, "{}", connection.memory());
    }
    connection.receive(b"GET a\r\n");
    assert_eq!(connection.next(&member.now), Next::Read);
    connection.read(member.replica.state(), &member.now);
    assert!(connection.memory() > 1_000_000);
    connection.sent(connection.output().len());
    assert!(connection.memory() < 3_000, "{}", connection.memory());

    let keys = "k".repeat(1_000);
    let names: Vec<String> = (0..10).map(|key| format!("{key}{keys}")).collect();
    for command in ["WATCH", "SUBSCRIBE", "PSUBSCRIBE"] {
        let before = connection.memory();
        member.run(&mut connection, &format!("{command} {}", names.join(" ")));
        assert!(connection.memory() > before + 10_000, "{command}");
    }
}

#[test]
fn a_key_that_is_watched_again_costs_nothing() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.run(&mut connection, "WATCH a");
    let before = connection.memory();
    member.run(&mut connection, "SET a 1");
    for _ in 0..100 {
        member.run(&mut connection, "WATCH a a");
    }
    assert!(connection.memory() < before + 100);
    let reply = member.run(&mut connection, "MULTI\r\nGET a\r\nEXEC");
    assert!(
        reply.ends_with("*-1\r\n"),
        "the first watch counts: {reply}"
    );
}

/// Every member stores the replies to an entry until they are delivered, so small requests must not
/// accumulate large replies.
#[test]
fn large_replies_are_spread_over_several_entries() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let value = "v".repeat(1024 * 1024);
    for key in 0..10 {
        member.send(&mut connection, &bulk(&["SET", &key.to_string(), &value]));
    }
    let before = member.proposals;
    let take: String = (0..10).map(|key| format!("GETDEL {key}\r\n")).collect();
    let replies = member.send(&mut connection, take.as_bytes());
    assert_eq!(replies.len(), 10 * (value.len() + 12));
    assert!(member.proposals - before >= 5);
    assert_eq!(member.run(&mut connection, "DBSIZE"), ":0\r\n");

    for key in 0..17 {
        member.send(&mut connection, &bulk(&["SET", &key.to_string(), &value]));
    }
    let all: Vec<String> = (0..17).map(|key| key.to_string()).collect();
    let reply = member.run(&mut connection, &format!("MGET {}", all.join(" ")));
    assert!(reply.contains("`answer`, 16777216 bytes"), "{reply:.100}");
}

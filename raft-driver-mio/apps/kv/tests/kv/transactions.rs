//! A transaction runs completely or not at all, and no command runs without the one that should
//! guard it.

use allocation_counter::measure;
use raft_kv::Next;
use raft_replica::{CommandError, Refusal};

use super::member::Member;

#[test]
fn a_transaction_that_reaches_any_limit_leaves_no_trace() {
    let large = "v".repeat(60_000);
    let stars = format!("KEYS *[{}]\n", "x".repeat(1_900));
    for (steps, limit) in [
        ("GETEX a PERSIST\n".repeat(300), "`answer`"),
        ("GET a\n".repeat(300), "`answer`"),
        ("COMMAND\n".repeat(2_000), "`answer`"),
        (format!("APPEND a {large}\n"), "`value`"),
        (
            format!("FLUSHALL\nSET b {large}\nSET c {large}\n"),
            "`memory` is",
        ),
        ("RAFT ONCE y GETDEL a\n".into(), "RAFT ONCE"),
        (
            format!("SET {} 1\n{}", "k".repeat(1_000), stars.repeat(30)),
            "`work`",
        ),
        ("APPEND a v\n".repeat(14_000), "`work`"),
        (stars.replace("KEYS", "CONFIG GET").repeat(450), "`work`"),
        ("EVALSHA abc 1 a me\n".into(), "NOSCRIPT"),
    ] {
        let mut member = Member::new();
        let mut client = member.connect_limited(|limits| {
            limits.memory = 100_000;
            limits.value = 100_000;
        });
        member.run(&mut client, &format!("SET a {large}"));
        let before = rmp_serde::to_vec(member.replica.state()).unwrap();
        member.run(
            &mut client,
            &format!("MULTI\nRAFT ONCE x INCR n\nPUBLISH c m\n{steps}INCR n"),
        );
        let reply = member.run(&mut client, "EXEC");
        assert!(
            reply.starts_with("-EXECABORT") && reply.contains(limit),
            "{limit}: {reply:.200}"
        );
        assert!(
            rmp_serde::to_vec(member.replica.state()).unwrap() == before,
            "{limit}"
        );
    }
}

#[test]
fn a_transaction_does_not_run_after_its_watch_was_refused() {
    let mut member = Member::new();
    let mut client = member.connect_limited(|limits| {
        limits.key = 5;
        limits.request = 100;
    });
    let transaction = "MULTI\nINCR n\nEXEC";
    for keys in ["toolong", "a b c d e f g", &"a ".repeat(50)] {
        let reply = member.run(&mut client, &format!("WATCH {keys}\n{transaction}"));
        assert!(
            reply.starts_with("-ERR") && reply.ends_with("*-1\r\n"),
            "{reply}"
        );
    }
    client.receive(b"WATCH a\n");
    assert_eq!(client.next(&member.now), Next::Read);
    client.refuse(&CommandError::Refused(Refusal::NoLeader));
    assert!(member.run(&mut client, transaction).ends_with("*-1\r\n"));
    assert!(member.run(&mut client, transaction).ends_with(":1\r\n"));
}

#[test]
fn a_connection_touches_no_key_after_a_refused_select() {
    let mut member = Member::new();
    let mut client = member.connect();
    member.run(&mut client, "SET a 1");
    for select in [
        "SELECT 1",
        "SELECT x",
        "SELECT 1 2",
        "MULTI\nDEL a\nSELECT 1\nEXEC",
    ] {
        for remedy in ["SELECT 0", "RESET"] {
            member.run(&mut client, select);
            for line in [
                "FLUSHDB",
                "GET a",
                "WATCH a",
                "RAFT SCAN 0",
                "EVALSHA x 0",
                "XREAD STREAMS changes: 0",
                "MULTI\nDEL a\nEXEC",
            ] {
                let reply = member.run(&mut client, line);
                assert!(reply.contains("-ERR SELECT was refused"), "{line}: {reply}");
            }
            assert_eq!(member.run(&mut client, "PING"), "+PONG\r\n");
            member.run(&mut client, remedy);
            assert_eq!(member.run(&mut client, "EXISTS a"), ":1\r\n");
        }
    }
}

#[test]
fn appending_in_a_transaction_does_not_copy_the_value() {
    const VALUE_BYTES: usize = 500_000;
    for steps in [
        "APPEND a x",
        "APPEND a x\nAPPEND b y\nAPPEND a z",
        "SET a new NX\nAPPEND a x\nEXPIRE a 90\nSTRLEN a",
        "RAFT ONCE id APPEND a x",
    ] {
        let mut member = Member::new();
        let mut client = member.connect();
        for key in ["a", "b"] {
            member.ask(&mut client, &["SET", key, &"v".repeat(VALUE_BYTES)]);
            member.ask(&mut client, &["APPEND", key, "makes space"]);
        }
        let used = measure(|| {
            let reply = member.run(&mut client, &format!("MULTI\n{steps}\nEXEC"));
            assert!(reply.contains(":500012"), "{reply}");
        });
        assert!(used.bytes_total < VALUE_BYTES as u64, "{steps}: {used:?}");
    }
}

#[test]
fn a_rollback_undoes_appends_in_place() {
    let start = "v".repeat(5_000);
    let too_long = "x".repeat(10_000);
    let beyond_spare = "x".repeat(3_000);
    for steps in [
        "APPEND a 1\nAPPEND a 2".to_owned(),
        "APPEND a 1\nDEL a\nAPPEND a 2".to_owned(),
        "APPEND a 1\nFLUSHALL".to_owned(),
        format!("APPEND a 1\nAPPEND a {beyond_spare}\nAPPEND a 2"),
        format!("APPEND a 1\nSET a {}", "w".repeat(5_000)),
        // This value stays in the old allocation, whose end the savepoint still needs.
        format!("SET a {start}\nAPPEND a 1"),
    ] {
        let mut member = Member::new();
        let mut client = member.connect_limited(|limits| limits.value = too_long.len());
        member.run(&mut client, &format!("SET a {start}\nAPPEND a end"));
        let before = rmp_serde::to_vec(member.replica.state()).unwrap();
        let transaction = format!("MULTI\n{steps}\nAPPEND a 3\nAPPEND a {too_long}\nEXEC");
        assert!(member.run(&mut client, &transaction).contains("EXECABORT"));
        let after = rmp_serde::to_vec(member.replica.state()).unwrap();
        assert!(after == before, "{steps:.40}");
        let reply = member.run(&mut client, "APPEND a !\nGET a");
        assert!(reply.ends_with("vend!\r\n"), "{steps:.40}");
    }
}

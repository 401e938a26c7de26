//! A transaction runs completely or not at all, and no command runs without the one that should guard it.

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
        let mut client = member.connect_limited(|it| (it.memory, it.value) = (100_000, 100_000));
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
    let mut client = member.connect_limited(|it| (it.key, it.request) = (5, 100));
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

//! Which commands share a log entry, and in which order they run.

use std::assert_matches;

use raft_kv::{Command, Next};
use raft_replica::{CommandError, Refusal};

use super::member::Member;

/// Multiplexing clients send everything through one connection. Without batching, each write would
/// wait for its own commit.
#[test]
fn commands_of_a_pipeline_share_an_entry() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let lines = "GET a\r\nINCR a\r\nPING\r\nGET a\r\nINCR a\r\nMULTI\r\nINCR a\r\nEXEC\r\nGET a";
    assert_eq!(
        member.run(&mut connection, lines),
        "$-1\r\n:1\r\n+PONG\r\n$1\r\n1\r\n:2\r\n+OK\r\n+QUEUED\r\n*1\r\n:3\r\n$1\r\n3\r\n"
    );
    assert_eq!((member.proposals, member.reads), (1, 2));
}

#[test]
fn reads_do_not_enter_the_log() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let lines = "GET a\r\nGETEX a\r\nSCAN 0\r\nWATCH a\r\nMULTI\r\nTTL a\r\nPING\r\nEXEC";
    let reply = member.run(&mut connection, lines);
    assert!(reply.ends_with("*2\r\n:-2\r\n+PONG\r\n"), "{reply}");
    assert_eq!(member.proposals, 0);
}

/// A client needs to know this to decide whether it can safely retry the command.
#[test]
fn errors_say_whether_a_command_may_have_run() {
    let member = Member::new();
    let mut connection = member.connect();
    let refused = CommandError::Refused(Refusal::NoLeader);
    connection.receive(b"SET a 1\r\nSET b 1\r\nGET a\r\n");
    assert_matches!(connection.next(&member.now), Next::Propose(_));
    assert_eq!(connection.next(&member.now), Next::Wait);
    connection.answer(Err(CommandError::Unknown(None)));
    assert_eq!(connection.next(&member.now), Next::Read);
    connection.refuse(&refused);
    connection.receive(b"SET a 1\r\n");
    assert_matches!(connection.next(&member.now), Next::Propose(_));
    connection.answer(Err(refused));
    let replies = String::from_utf8_lossy(connection.output()).into_owned();
    let unknown = "-ERR the command may have run or not";
    let refused = "-TRYAGAIN the command has not run: there was no leader in time";
    let expected = [unknown, unknown, refused, refused];
    assert_eq!(replies.lines().collect::<Vec<_>>(), expected);
}

/// `EXEC` compares with the versions that `WATCH` saw, so it waits for the reply to `WATCH`.
#[test]
fn a_pipeline_that_watches_notices_its_own_change() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let reply = member.run(
        &mut connection,
        "WATCH a\r\nSET a 1\r\nMULTI\r\nSET a 2\r\nEXEC\r\nGET a",
    );
    assert!(reply.ends_with("*-1\r\n$1\r\n1\r\n"), "{reply}");
}

#[test]
fn the_last_reply_is_sent_before_the_connection_closes() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let reply = member.run(&mut connection, "SET a 1\r\nQUIT\r\nSET a 2");
    assert_eq!(reply, "+OK\r\n+OK\r\n");
    assert_eq!(connection.next(&member.now), Next::Close);
    let mut other = member.connect();
    assert_eq!(member.run(&mut other, "GET a"), "$1\r\n1\r\n");
}

/// Otherwise replies would be matched to the wrong commands, and a write would run twice.
#[test]
fn a_command_that_stays_out_of_the_log_can_come_between_writes() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let lines = "INCR a\r\nRAFT SCAN 0 b\r\nINCR a\r\nXREAD STREAMS changes:b 0\r\nINCR a\r\nGET a";
    assert_eq!(
        member.run(&mut connection, lines),
        ":1\r\n*2\r\n$1\r\n0\r\n*0\r\n:2\r\n*-1\r\n:3\r\n$1\r\n3\r\n"
    );
}

/// A driver proposes the commands of its clients together. Each client must get its own replies,
/// even if the last ones are missing because the others are large.
#[test]
fn clients_share_an_entry() {
    let mut member = Member::new();
    let mut clients = [(); 2].map(|()| (member.connect(), Vec::new()));
    let value = "v".repeat(600_000);
    for key in 0..3 {
        let set = format!("*3\r\n$3\r\nSET\r\n$1\r\n{key}\r\n$600000\r\n{value}\r\n");
        member.send(&mut clients[0].0, set.as_bytes());
    }
    let before = member.proposals;
    clients[0]
        .0
        .receive(b"GETDEL 0\r\nGETDEL 1\r\nGETDEL 2\r\n");
    clients[1].0.receive(b"INCR a\r\nINCR a\r\n");
    loop {
        let mut shared = Command::default();
        let counts = clients.each_mut().map(|(connection, _)| {
            let Next::Propose(command) = connection.next(&member.now) else {
                return 0;
            };
            let count = command.answers();
            shared.append(command);
            count
        });
        if shared.answers() == 0 {
            break;
        }
        let mut replies = member.propose(shared).into_iter();
        for ((connection, output), count) in clients.iter_mut().zip(counts) {
            connection.answer(Ok(replies.by_ref().take(count).collect()));
            output.extend_from_slice(connection.output());
            connection.sent(connection.output().len());
        }
    }
    assert_eq!(member.proposals - before, 2);
    assert_eq!(clients[0].1.len(), 3 * (value.len() + 11));
    assert_eq!(clients[1].1, b":1\r\n:2\r\n");
}

#[test]
fn gets_that_are_looked_up_together_keep_their_order() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let mut gets = Vec::new();
    let mut expected = String::new();
    for key in 0..100 {
        let value = key.to_string().repeat([0, 1, 200, 20_000, 70_000][key % 5]);
        gets.push(format!("GET {key}"));
        if key % 7 == 0 {
            expected += "$-1\r\n";
        } else {
            member.ask(&mut connection, &["SET", &key.to_string(), &value]);
            expected += &format!("${}\r\n{value}\r\n", value.len());
        }
    }
    assert!(member.run(&mut connection, &gets.join("\r\n")) == expected);
    let info = member.run(&mut connection, "INFO stats");
    assert!(
        info.contains("keyspace_hits:85\r") && info.contains("keyspace_misses:15\r"),
        "{info}"
    );
}

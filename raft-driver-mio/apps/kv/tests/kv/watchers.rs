//! The service wakes a waiting client for exactly the changes that concern it.

use std::time::Duration;

use super::service::{SECOND, Server};

const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Every way to wait for the key or channel `config:#`, with what that client receives when it
/// changes.
const WAITS: [(&str, &str); 8] = [
    ("XREAD BLOCK 0 STREAMS changes:config:#: $", "set"),
    ("XREAD BLOCK 900000 STREAMS changes:config:#: $", "set"),
    ("SUBSCRIBE config:#:", "hello"),
    ("PSUBSCRIBE config:#:*", "hello"),
    ("SUBSCRIBE __keyspace@0__:config:#:", "set"),
    ("PSUBSCRIBE __keyspace@*__:config:#:*", "set"),
    ("PSUBSCRIBE *fig:#:*", "hello"),
    ("PSUBSCRIBE __key*__:[a-c]onfig:#:", "set"),
];

fn server_with(lines: impl Iterator<Item = String>) -> Server {
    let mut server = Server::new(true);
    let lines = lines.collect::<Vec<_>>();
    server.send(&lines.iter().map(String::as_str).collect::<Vec<_>>());
    (0..lines.len()).for_each(|id| drop(server.output(id)));
    server
}

#[test]
fn idle_clients_add_no_work_to_writes_of_other_keys() {
    let [few, many] = [WAITS.len(), 5_000].map(|count| {
        let wait = |id: usize| WAITS[id % WAITS.len()].0.replace('#', &id.to_string());
        let mut server = server_with((0..count).map(wait));
        server.send(&["PING"]);
        server.host.peeks.set(0);
        for number in 0..50 {
            let others = format!("SET config:{number}x 1\nSET xonfig:7: 1\nPUBLISH config:x 1");
            server.send_as(count, &others);
            server.pass(CHECK_INTERVAL);
        }
        let peeks = server.host.peeks.get();
        for (id, (line, expected)) in WAITS.iter().enumerate() {
            assert_eq!(server.output(id), "", "{line}");
            server.send_as(count, &format!("SET config:{id}: 1"));
            server.send_as(count, &format!("PUBLISH config:{id}: hello"));
            server.pass(CHECK_INTERVAL);
            assert!(server.output(id).contains(expected), "{line}");
        }
        peeks
    });
    assert_eq!(few, many, "each client that is woken looks at the state");
}

#[test]
fn a_few_subscribers_get_each_message_at_once_and_many_share_packets() {
    for (subscribers, expected) in [(1, 20..=20), (200, 1..=2)] {
        let mut server = server_with((0..subscribers).map(|_| "SUBSCRIBE news".to_owned()));
        server.send(&["PING"]);
        server.pass(CHECK_INTERVAL);
        let delivers = |_: &u32| {
            server.send_as(subscribers, "PUBLISH news hello");
            server.pass(Duration::from_micros(500));
            server.output(0).contains("hello")
        };
        let deliveries = (0..20).filter(delivers).count();
        assert!(
            expected.contains(&deliveries),
            "{deliveries} for {subscribers}"
        );
    }
}

#[test]
fn an_idle_client_does_not_fall_behind_the_history() {
    let lines = [
        "XREAD BLOCK 0 STREAMS changes:news $",
        "SUBSCRIBE news",
        "XREAD BLOCK 20000 STREAMS changes:none $",
        "SUBSCRIBE none",
    ];
    let mut server = server_with(lines.into_iter().map(String::from));
    for _ in 0..4 {
        server.host.member.set_many(11_000);
        server.host.member.pass(4 * SECOND);
        server.pass(4 * SECOND);
    }
    server.send_as(3, "SUBSCRIBE news");
    server.send(&["SET news 1\nPUBLISH news hello"]);
    server.pass(4 * SECOND);
    let endings = ["news\r\n", "hello\r\n", "*-1\r\n", "hello\r\n"];
    for (id, ending) in endings.into_iter().enumerate() {
        let output = server.output(id);
        assert!(output.ends_with(ending), "{}: {output}", lines[id]);
    }
}

#[test]
fn clients_learn_of_changes_that_were_discarded_before_they_were_examined() {
    let lines = ["XREAD BLOCK 0 STREAMS changes:news $", "SUBSCRIBE news"];
    let mut server = server_with(lines.into_iter().map(String::from));
    server.host.member.set_many(11_000);
    server.host.member.restart();
    server.pass(CHECK_INTERVAL);
    assert!(server.output(0).starts_with("-ERR"));
    assert_eq!((&*server.output(1), server.is_open(1)), ("", false));
}

#[test]
fn a_client_with_very_many_or_very_costly_names_still_gets_its_changes() {
    let names = |prefix: &str| {
        (0..300)
            .map(|number| format!(" {prefix}{number}"))
            .collect()
    };
    let [channels, streams]: [String; 2] = ["c", "changes:c"].map(names);
    let lines = [
        format!("SUBSCRIBE{channels}"),
        format!("XREAD BLOCK 0 STREAMS{streams}{}", " $".repeat(300)),
        format!("PSUBSCRIBE {}", "*a".repeat(200)),
    ];
    let mut server = server_with(lines.into_iter());
    let costly = format!("PUBLISH {} hello", "a".repeat(1_000));
    for (id, change) in ["PUBLISH c299 hello", "SET c299 1", &costly]
        .iter()
        .enumerate()
    {
        server.send(&[change]);
        server.pass(CHECK_INTERVAL);
        assert_ne!(server.output(id), "", "{change}");
    }
}

/// A connection without a service is woken for every entry, so it is the reference.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn random_clients_receive_what_they_would_if_every_change_woke_them_in_ci() {
    const COMMANDS: [&str; 11] = [
        "SUBSCRIBE k#",
        "SUBSCRIBE __keyevent@0__:del __keyspace@0__:k#",
        "PSUBSCRIBE *#",
        "PSUBSCRIBE __key*:k[#-#]",
        "UNSUBSCRIBE",
        "PUNSUBSCRIBE",
        "RESET\nHELLO 3",
        "PING",
        "XREAD BLOCK 0 STREAMS changes:k# $",
        "XREAD BLOCK 0 STREAMS changes:k## changes:k# $ $",
        "SUBSCRIBE k*",
    ];
    const CHANGES: [&str; 6] = [
        "SET k# 1",
        "MSET k## 1 k# 2",
        "DEL k# k##",
        "PUBLISH k# hello",
        "PUBLISH k* hello",
        "FLUSHALL",
    ];
    let mut state = 1_u64;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005) + 1;
        (state >> 33) as usize % bound
    };
    let mut server = server_with((0..8).map(|_| "HELLO 3".to_owned()));
    let mut references = [(); 8].map(|()| server.host.member.connect());
    let mut writer = server.host.member.connect();
    for reference in &mut references {
        server.host.member.run(reference, "HELLO 3");
    }
    for _ in 0..3_000 {
        let mut lines = [COMMANDS[below(11)], CHANGES[below(6)]].map(String::from);
        for line in &mut lines {
            while line.contains('#') {
                *line = line.replacen('#', &below(4).to_string(), 1);
            }
        }
        let sender = below(8);
        let mut expected = [const { Vec::new() }; 8];
        if references[sender].waits_until().is_none() {
            server.send_as(sender, &lines[0]);
            let reply = server.host.member.run(&mut references[sender], &lines[0]);
            let own = server.output(sender);
            // The reply to `HELLO` contains the id of the connection.
            assert!(own == reply || lines[0].contains("HELLO"), "{own} {reply}");
        }
        server.host.member.run(&mut writer, &lines[1]);
        for (reference, expected) in references.iter_mut().zip(&mut expected) {
            reference.changed();
            *expected = server.host.member.send(reference, b"");
        }
        server.pass(CHECK_INTERVAL);
        for (id, expected) in expected.iter().enumerate() {
            assert_eq!(server.output(id), String::from_utf8_lossy(expected));
        }
    }
}

//! Entries of store version 1 keep their meaning, including its bugs.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogIndex, Term};
use raft_kv::{Connection, Next, Now, Settings, Store};
use raft_replica::{At, StateMachine};

/// Commands that exercise each rule that version 2 changed.
fn history() -> Vec<String> {
    let large = "v".repeat(60_000);
    let transaction = |steps: &str| format!("MULTI\nINCR n\n{steps}INCR n\nEXEC\n");
    let each = |count, line: &dyn Fn(usize) -> String| (0..count).map(line).collect::<String>();
    vec![
        transaction(&each(5_500, &|key| format!("SET {key} 1 PX 1\n"))),
        transaction(&each(50, &|key| {
            format!("INCR {key}\nPTTL {key}\nDEL 1{key}\n")
        })),
        transaction("DBSIZE\nINFO\nKEYS 1?\nSCAN 0 COUNT 9000 MATCH *77\nRAFT LAST\n"),
        format!("FLUSHALL\nSET a {large}\n"),
        transaction(&format!("APPEND a {large}\n")),
        transaction(&"GETEX a PERSIST\n".repeat(300)),
        transaction(&"APPEND a v\n".repeat(13_000)),
        each(20, &|name| format!("RAFT ONCE {name} SET a v NX GET\n")),
        transaction(&format!("SET b {large}\n")),
        format!("MSET a 1 a 1 a 1 c {large}\n"),
        transaction("SET a 1 PXAT 1\nSET c 1 PX 9000\nPUBLISH news hello\nINFO\n"),
    ]
}

/// A checksum of all commands, their replies, and the image after each.
fn checksum(version: u32) -> u32 {
    let mut settings = Settings::default();
    settings.limits.memory = 1_000_000;
    settings.limits.value = 100_000;
    let mut connection = Connection::new(1, Arc::new(settings));
    let mut store = Store::default();
    let mut sum = crc32fast::Hasher::new();
    let mut index = 0;
    let now = Now {
        unix: Duration::from_secs(1_700_000_000),
        ..Now::default()
    };
    for line in history().concat().split_inclusive('\n') {
        connection.receive(line.as_bytes());
        if let Next::Propose(command) = connection.next(&now) {
            index += 1;
            let at = At {
                index: LogIndex(index),
                term: Term(1),
                time: Duration::from_secs(index),
                seed: 0,
                version,
            };
            sum.update(&rmp_serde::to_vec_named(&command).unwrap());
            connection.answer(Ok(store.apply(command, &at)));
            sum.update(&rmp_serde::to_vec_named(&store).unwrap());
        }
        sum.update(connection.output());
        connection.sent(connection.output().len());
    }
    sum.finalize()
}

/// The checksum comes from running this test on the last release that supported only version 1.
/// Never change it.
#[test]
fn version_1_entries_give_the_same_replies_and_images_as_the_old_release() {
    assert_eq!(checksum(1), 3_133_789_825);
}

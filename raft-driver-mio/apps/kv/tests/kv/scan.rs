//! `RAFT SCAN` returns a consistent view of the store in parts.

use std::collections::BTreeMap;
use std::time::Duration;

use super::member::Member;

/// An inconsistent backup could contain half of a transaction.
#[test]
fn a_scan_shows_one_state_whatever_changes() {
    let mut member = Member::new();
    let [mut reader, mut writer] = [(); 2].map(|()| member.connect());
    let value = "v".repeat(500);
    for key in 0..2_000 {
        member.run(&mut writer, &format!("SET {key} {value}"));
    }
    member.run(&mut writer, "SET ends 1 PX 10000");
    let end = member.now.unix + Duration::from_secs(10);
    let mut cursor = "0".to_owned();
    let mut parts = 0;
    let mut found = BTreeMap::new();
    while parts == 0 || cursor != "0" {
        let reply = member.run(&mut reader, &format!("RAFT SCAN {cursor}"));
        assert!(reply.len() < 300_000, "a part has {} bytes", reply.len());
        let mut values = reply.lines().filter(|line| !line.starts_with(['*', '$']));
        cursor = values.next().unwrap().to_owned();
        while let Some(key) = values.next() {
            let entry = [values.next().unwrap(), values.next().unwrap()];
            found.insert(key.to_owned(), entry.map(str::to_owned));
        }
        parts += 1;
        member.run(&mut writer, "FLUSHALL\r\nSET new 1");
    }
    assert_eq!(found.len(), 2_001);
    assert_eq!(found["1999"], [value, ":-1".into()]);
    assert_eq!(found["ends"], ["1".into(), format!(":{}", end.as_millis())]);
    let reply = member.run(&mut reader, "RAFT SCAN 0 n");
    assert!(reply.contains("$3\r\nnew\r\n"), "{reply}");
}

/// The scan's view keeps old values in memory.
#[test]
fn an_idle_scan_is_dropped() {
    let mut member = Member::new();
    let mut connection = member.connect();
    for key in 0..10 {
        let value = "v".repeat(50_000);
        member.run(&mut connection, &format!("SET {key} {value}"));
    }
    let part = member.run(&mut connection, "RAFT SCAN 0");
    let next = part.lines().nth(2).unwrap();
    member.now.cluster += Duration::from_secs(59);
    connection.clean(&member.now);
    let scan = format!("RAFT SCAN {next}");
    assert!(member.run(&mut connection, &scan).starts_with("*2"));
    member.run(&mut connection, "RAFT SCAN 0");
    member.now.cluster += Duration::from_secs(61);
    connection.clean(&member.now);
    assert!(member.run(&mut connection, &scan).starts_with("-ERR"));
}

#[test]
fn a_scan_without_its_copy_is_refused() {
    let mut member = Member::new();
    let mut connection = member.connect();
    for (line, error) in [
        ("RAFT SCAN 17", "begin with cursor 0"),
        ("RAFT SCAN x", "invalid cursor"),
        ("RAFT SCAN", "use RAFT SCAN cursor [prefix [FORCE]]"),
        ("MULTI\r\nRAFT SCAN 0\r\nEXEC", "outside a transaction"),
    ] {
        let reply = member.run(&mut connection, line);
        assert!(reply.contains(error), "{reply}");
    }
}

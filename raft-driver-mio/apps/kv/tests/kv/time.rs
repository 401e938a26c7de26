//! Keys expire by the time of the log.

use std::time::Duration;

use raft_replica::StateMachine;

use super::member::Member;

/// Members have different clocks. They would disagree on which keys exist if reads used the local
/// clock.
#[test]
fn a_key_exists_until_an_entry_removes_it() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.run(&mut connection, "SET a 1 PX 100");
    member.now.cluster += Duration::from_secs(5);
    assert_eq!(
        member.run(&mut connection, "GET a\r\nPTTL a"),
        "$1\r\n1\r\n:0\r\n"
    );
    member.run(&mut connection, "SET b 2");
    assert_eq!(
        member.run(&mut connection, "GET a\r\nPTTL a"),
        "$-1\r\n:-2\r\n"
    );
}

#[test]
fn a_key_never_expires_early() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.now.cluster += Duration::from_nanos(999);
    member.run(&mut connection, "SET a 1 PX 100");
    assert_eq!(member.run(&mut connection, "PTTL a"), ":100\r\n");
    member.pass(Duration::from_nanos(99_999_999));
    assert_eq!(member.run(&mut connection, "EXISTS a"), ":1\r\n");
    member.pass(Duration::from_micros(2));
    assert_eq!(member.run(&mut connection, "EXISTS a"), ":0\r\n");
}

/// The wall clock of a host may jump in either direction. That must not make a lock expire.
#[test]
fn the_time_of_day_does_not_matter_after_the_command() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let expiry = member.now.unix.as_secs() + 100;
    member.run(&mut connection, &format!("SET a 1 EXAT {expiry}"));
    member.now.unix += Duration::from_secs(1_000);
    member.pass(Duration::from_secs(99));
    let reply = member.run(&mut connection, "EXISTS a\r\nTTL a\r\nEXPIRETIME a");
    assert_eq!(reply, format!(":1\r\n:1\r\n:{expiry}\r\n"));
    member.pass(Duration::from_secs(2));
    assert_eq!(member.run(&mut connection, "EXISTS a"), ":0\r\n");
}

/// A new leader resumes cluster time from the last entry. Without regular entries, a lock in an
/// idle cluster could live twice as long.
#[test]
fn the_log_records_the_time_while_keys_expire() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.run(&mut connection, "SET lock me PX 30000");
    (0..299).for_each(|_| member.pass(Duration::from_millis(10)));
    let forgotten = member.now.cluster - member.replica.time();
    assert!(forgotten < Duration::from_millis(250), "{forgotten:?}");
    assert!(member.proposals < 15, "{} entries", member.proposals);
    assert_eq!(member.run(&mut connection, "EXISTS lock"), ":1\r\n");
}

/// Otherwise one command would wait for the removal of a million keys.
#[test]
fn a_command_removes_a_bounded_number_of_keys() {
    let mut member = Member::new();
    let mut connection = member.connect();
    for key in 0..2_500 {
        member.run(&mut connection, &format!("SET {key} v PX 10"));
    }
    let mut removed = Vec::new();
    for _ in 0..3 {
        member.pass(Duration::from_secs(1));
        let info = member.run(&mut connection, "INFO stats");
        removed.extend(
            info.lines()
                .filter_map(|line| line.strip_prefix("expired_keys:"))
                .map(String::from),
        );
    }
    assert_eq!(removed, ["1000", "2000", "2500"]);
    assert_eq!(member.replica.state().next_expiry(), None);
}

#[test]
fn a_key_is_gone_in_time_however_many_others_expire() {
    let mut member = Member::new();
    let mut client = member.connect();
    let others: String = (0..5_000)
        .map(|key| format!("SET {key} v PX 10\n"))
        .collect();
    member.run(
        &mut client,
        &format!("{others}SET lock 7 PX 20\nWATCH lock"),
    );
    member.pass(Duration::from_secs(1));
    member.restart();
    for (line, expected) in [
        ("MULTI\nEXEC", "+OK *-1"),
        (
            "GET lock\nEXISTS lock\nPTTL lock\nDBSIZE\nKEYS *",
            "$-1 :0 :-2 :0 *0",
        ),
        ("SCAN 0 COUNT 9000\nRAFT SCAN 0", "*2 $1 0 *0 *2 $1 0 *0"),
        (
            "PERSIST lock\nDEL lock\nSET lock 1 IFEQ 7\nINCR lock\nTTL lock\nDBSIZE",
            ":0 :0 $-1 :1 :-1 :1",
        ),
    ] {
        assert_eq!(
            member
                .run(&mut client, line)
                .trim_end()
                .replace("\r\n", " "),
            expected
        );
    }
}

/// The stored replies may have filled the disks, and then no client can write the entry that would
/// remove them.
#[test]
fn the_replies_of_once_expire_without_any_client() {
    let mut member = Member::new();
    let mut connection = member.connect();
    assert_eq!(member.replica.state().alarm(), None);
    for part in 0..15 {
        let lines: String = (0..100)
            .map(|name| format!("RAFT ONCE {part}-{name} DEL a\n"))
            .collect();
        member.pass(Duration::from_millis(10));
        member.run(&mut connection, &lines);
    }
    member.restart();
    let proposals = member.proposals;
    let size = member.replica.state().size_hint();
    member.pass(Duration::from_secs(599));
    assert_eq!(member.replica.state().size_hint(), size, "none goes early");
    for _ in 0..300 {
        member.pass(Duration::from_millis(10));
    }
    assert_eq!(member.replica.state().size_hint(), Some(0));
    assert_eq!(
        member.proposals - proposals,
        2,
        "an entry removes 1,000 replies that expire in the same second"
    );
    assert_eq!(member.replica.state().alarm(), None);
}

/// A host without a battery boots in 1970, and sets a key before NTP has corrected its clock.
#[test]
fn a_scan_dates_a_key_from_its_remaining_lifetime() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.now.unix = Duration::from_secs(20);
    member.run(&mut connection, "SET a 1 EX 100");
    let mut scan_at = |unix| {
        member.now.unix = Duration::from_millis(unix);
        let reply = member.run(&mut connection, "RAFT SCAN 0");
        reply.trim_end().rsplit(':').next().unwrap().to_owned()
    };
    assert_eq!(scan_at(20_500), "120000", "the stored date agrees");
    assert_eq!(scan_at(1_700_000_000_000), "1700000100000");
}

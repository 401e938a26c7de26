//! Keys end by the time of the log.

use std::time::Duration;

use super::member::Member;

/// Members have different clocks. They would disagree on what exists if a reader looked at his.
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
fn a_key_never_ends_too_early() {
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

/// The clock of a host may jump, also backwards. Then a lock must not end.
#[test]
fn the_time_of_day_does_not_matter_after_the_command() {
    let mut member = Member::new();
    let mut connection = member.connect();
    let expiry = member.now.unix.as_secs() + 100;
    member.run(&mut connection, &format!("SET a 1 EXAT {expiry}"));
    member.now.unix += Duration::from_secs(1_000);
    member.pass(Duration::from_secs(99));
    let answer = member.run(&mut connection, "EXISTS a\r\nTTL a\r\nEXPIRETIME a");
    assert_eq!(answer, format!(":1\r\n:1\r\n:{expiry}\r\n"));
    member.pass(Duration::from_secs(2));
    assert_eq!(member.run(&mut connection, "EXISTS a"), ":0\r\n");
}

/// A new leader goes on from the time of the last entry. Without one, a lock of a quiet cluster could live twice as long.
#[test]
fn the_log_knows_the_time_while_keys_expire() {
    let mut member = Member::new();
    let mut connection = member.connect();
    member.run(&mut connection, "SET lock me PX 30000");
    (0..29).for_each(|_| member.pass(Duration::from_secs(1)));
    let forgotten = member.now.cluster - member.replica.time();
    assert!(forgotten < Duration::from_secs(5), "{forgotten:?}");
    assert!(member.proposals < 10, "{} entries", member.proposals);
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
    let mut left = Vec::new();
    for _ in 0..3 {
        member.pass(Duration::from_secs(1));
        left.push(member.run(&mut connection, "DBSIZE"));
    }
    assert_eq!(left, [":1500\r\n", ":500\r\n", ":0\r\n"]);
    assert_eq!(member.replica.state().next_expiry(), None);
}

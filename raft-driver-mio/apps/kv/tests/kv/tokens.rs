//! Fencing tokens rise with the term after a disaster.

use std::time::Duration;

use raft_core::Term;
use raft_kv::{Command, Next, Store};
use raft_replica::{StateMachine, term_after_loss};

use super::member::Member;

fn token(member: &mut Member) -> u64 {
    let reply = member.run(&mut member.connect(), "SET lock me\nRAFT INDEX lock");
    reply["+OK\r\n:".len()..].trim().parse().unwrap()
}

#[test]
fn tokens_are_indexes_until_the_term_leaps_and_then_never_fall() {
    let mut member = Member::new();
    member.term = Term(70);
    assert_eq!(token(&mut member), member.replica.applied().index.0);
    member.term = term_after_loss(member.term, member.now.unix);
    let first = token(&mut member);
    assert_eq!(u128::from(first), member.now.unix.as_micros());
    member.restart();
    assert_eq!(token(&mut member), first + 1);
    // A jump in the term still raises the tokens beyond the last term that they track.
    member.term = Term(1 << 60);
    let last = token(&mut member);
    member.term = term_after_loss(member.term, member.now.unix);
    assert!((last + 1_000_000..1 << 53).contains(&token(&mut member)));
}

#[test]
fn version_1_keeps_the_index() {
    let mut member = Member::new();
    member.version = 1;
    member.term = Term(1_000_007);
    assert_eq!(token(&mut member), member.replica.applied().index.0);
    assert_eq!(
        Store::needs(&proposal(&member, "MULTI\nRAFT RAISE 5\nEXEC\n")),
        2
    );
}

fn proposal(member: &Member, lines: &str) -> Command {
    let mut connection = member.connect();
    connection.receive(lines.as_bytes());
    match connection.next(&member.now) {
        Next::Propose(command) => command,
        next => panic!("{next:?}"),
    }
}

#[test]
fn the_term_after_a_loss_follows_the_clock_unless_that_is_wrong() {
    let after = |known, millis| term_after_loss(Term(known), Duration::from_millis(millis)).0;
    let now = 1_700_000_000_000;
    assert_eq!(
        [after(7, now), after(now, now + 50), after(now, now + 60)],
        [now, now + 50, now + 60]
    );
    assert_eq!(
        [after(7, 9_000), after(now, now - 50)],
        [1_000_007, now + 1_000_000]
    );
}

#[test]
fn a_raise_is_limited_and_is_kept() {
    let mut member = Member::new();
    let mut connection = member.connect_limited(|limits| limits.memory = 0);
    for term in ["-1", "9000000000001", "x"] {
        assert!(
            member
                .ask(&mut connection, &["RAFT", "RAISE", term])
                .starts_with("-ERR")
        );
    }
    assert_eq!(
        member.run(&mut connection, "RAFT RAISE 500\nRAFT RAISE 9"),
        ":1\r\n:1\r\n"
    );
    assert!(
        member
            .run(&mut connection, "MULTI\nRAFT RAISE 900\nSET a 1\nEXEC")
            .contains("EXECABORT")
    );
    member.restart();
    assert_eq!(member.replica.state().least_term(), Term(500));
}

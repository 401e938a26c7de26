//! The recognition of lock scripts.

use raft_replica::StateMachine;
use raft_replica::kv::Store;

use super::member::{Keys, Member};
use super::wire::Answer;

const RELEASE: &str = "if redis . call ( 'get' , KEYS [ 1 ] ) == ARGV [ 1 ] then \
                       return redis . call ( 'del' , KEYS [ 1 ] ) else return 0 end";

/// Checks the bytes as a script, and as a choice of spellings for the usual script that releases a lock.
pub fn check(script: &[u8]) {
    let held = holder().keys();
    let (_, keys) = run(holder(), b"EVAL", script, b"stranger");
    assert_eq!(keys, held, "a stranger has changed the lock");

    let (answer, keys) = run(holder(), b"EVAL", script, b"owner");
    assert_eq!(keys.get(&b"other"[..]), held.get(&b"other"[..]));
    let is_refused = matches!(answer, Answer::Error(_));
    assert!(!is_refused || keys == held, "a refused script has run");
    let mut member = holder();
    match member.ask(&[b"SCRIPT", b"LOAD", script]) {
        Answer::Text(hash) => assert_eq!(run(member, b"EVALSHA", &hash, b"owner"), (answer, keys)),
        _ => assert!(is_refused, "EVAL runs a script that SCRIPT LOAD refuses"),
    }

    let release = spell(script);
    let (answer, keys) = run(holder(), b"EVAL", release.as_bytes(), b"owner");
    assert_eq!(
        (answer, keys.get(&b"lock"[..])),
        (Answer::Number(1), None),
        "{release}"
    );
}

fn holder() -> Member {
    let mut member = Member::new(Store::VERSION);
    for key in ["lock", "other"] {
        member.ask(&["SET", key, "owner", "PX", "1000"].map(str::as_bytes));
    }
    member
}

fn run(mut member: Member, command: &[u8], script: &[u8], token: &[u8]) -> (Answer, Keys) {
    let answer = member.ask(&[command, script, b"1", b"lock", token, b"5000", b"0"]);
    (answer, member.keys())
}

/// Each byte chooses the quotes and the case of a token, and the space after it.
fn spell(choices: &[u8]) -> String {
    let choices = choices.iter().chain(std::iter::repeat(&0));
    let spell = |(token, choice): (&str, &u8)| {
        let mut token = token.replace('\'', ["'", "\""][usize::from(choice & 1)]);
        if choice & 2 != 0 && token.starts_with(['\'', '"']) {
            token.make_ascii_uppercase();
        }
        token + [" ", "\t", "\r\n", " -- end\n"][usize::from(choice >> 2 & 3)]
    };
    RELEASE.split(' ').zip(choices).map(spell).collect()
}

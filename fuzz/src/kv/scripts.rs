//! The recognition of lock scripts.

use raft_kv::Store;
use raft_replica::StateMachine;

use super::member::{Keys, Member};
use super::wire::Response;

const RELEASE: &str = "if redis . call ( 'get' , KEYS [ 1 ] ) == ARGV [ 1 ] then \
                       return redis . call ( 'del' , KEYS [ 1 ] ) else return 0 end";

/// Checks the bytes as a script, and as a choice of spellings for the usual script that releases a
/// lock.
pub fn check(script: &[u8]) {
    let held = member_with_lock().keys();
    let (_, keys) = run(member_with_lock(), b"EVAL", script, b"intruder");
    assert_eq!(
        keys, held,
        "a client without the token has changed the lock"
    );

    let (response, keys) = run(member_with_lock(), b"EVAL", script, b"owner");
    assert_eq!(keys.get(&b"other"[..]), held.get(&b"other"[..]));
    let is_refused = matches!(response, Response::Error(_));
    assert!(!is_refused || keys == held, "a refused script has run");
    let mut member = member_with_lock();
    match member.ask(&[b"SCRIPT", b"LOAD", script]) {
        Response::Text(hash) => {
            assert_eq!(run(member, b"EVALSHA", &hash, b"owner"), (response, keys))
        }
        _ => assert!(is_refused, "EVAL runs a script that SCRIPT LOAD refuses"),
    }

    let release = spell(script);
    let (response, keys) = run(member_with_lock(), b"EVAL", release.as_bytes(), b"owner");
    assert_eq!(
        (response, keys.get(&b"lock"[..])),
        (Response::Number(1), None),
        "{release}"
    );
}

fn member_with_lock() -> Member {
    let mut member = Member::new(Store::VERSION);
    for key in ["lock", "other"] {
        member.ask(&["SET", key, "owner", "PX", "1000"].map(str::as_bytes));
    }
    member
}

fn run(mut member: Member, command: &[u8], script: &[u8], token: &[u8]) -> (Response, Keys) {
    let response = member.ask(&[command, script, b"1", b"lock", token, b"5000", b"0"]);
    (response, member.keys())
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

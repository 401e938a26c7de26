//! The commands of the store. Each line of an input is a command, and an empty line lets a second
//! pass.

use raft_kv::{Limits, Store};
use raft_replica::StateMachine;

use super::member::{Keys, Member, connect};
use super::wire::Response;

/// Runs the lines under each version of the rules.
pub fn check(bytes: &[u8]) {
    for version in 1..=Store::VERSION {
        run(bytes, version);
    }
}

fn run(bytes: &[u8], version: u32) {
    // A short input can reach each of them.
    let limits = Limits {
        key: 16,
        value: 64,
        request: 1024,
        memory: 2048,
        ..Limits::default()
    };
    // The twin is restored from a snapshot every second.
    let [(mut member, mut client), (mut twin, mut twins_client)] =
        [(); 2].map(|()| (Member::new(version), connect(limits)));
    let mut before = Keys::new();
    for line in bytes.split(|byte| *byte == b'\n').take(40) {
        if line.is_empty() {
            twin.restart();
            twin.tick();
            member.tick();
            let now = member.now.unix.as_millis() as i64;
            before.retain(|_, (_, expiry)| *expiry == -1 || *expiry > now);
            assert_eq!(member.keys(), before, "a key expires early or late");
            continue;
        }
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let shown = line.escape_ascii();
        let responses = member.send(&mut client, &words);
        let twins = twin.send(&mut twins_client, &words);
        if !responses.iter().any(has_counters) {
            assert_eq!(twins, responses, "{shown}");
        }
        let after = member.keys();
        match &responses[..] {
            // The client waits for a change, or was disconnected.
            [] => [client, twins_client] = [limits; 2].map(connect),
            [Response::Error(_)] => assert_eq!(after, before, "{shown} was refused"),
            [Response::Text(text)] if text == b"QUEUED" && after == before => {}
            [response] => {
                if let Some(expected) = model(&mut before, &words) {
                    assert_eq!((response, &after), (&expected, &before), "{shown}");
                }
            }
            _ => {}
        }
        let sizes = after.iter().map(|(key, (value, _))| {
            assert!(
                key.len() <= limits.key && value.len() <= limits.value,
                "{shown}"
            );
            (170 + key.len() + value.len()) as u64
        });
        assert!(sizes.sum::<u64>() <= limits.memory, "{shown}");
        before = after;
    }
    assert_eq!(twin.keys(), before);
}

/// The counters of `INFO` are reset when a member restarts.
fn has_counters(response: &Response) -> bool {
    match response {
        Response::Text(text) => String::from_utf8_lossy(text).contains("expired_keys:"),
        Response::List(responses) => responses.iter().any(has_counters),
        _ => false,
    }
}

/// The effect and the response of a simple command that was not refused. `None` for other commands.
fn model(keys: &mut Keys, words: &[&[u8]]) -> Option<Response> {
    let value = |entry: Option<(Vec<u8>, i64)>| {
        entry.map_or(Response::Nil, |(value, _)| Response::Text(value))
    };
    let number = |text: &[u8]| {
        String::from_utf8_lossy(text)
            .parse::<i64>()
            .expect("a number")
    };
    let count = |count: usize| Response::Number(count as i64);
    Some(match (&words[0].to_ascii_uppercase()[..], &words[1..]) {
        (b"GET", [key]) => value(keys.get(*key).cloned()),
        (b"GETDEL", [key]) => value(keys.remove(*key)),
        (b"GETSET", [key, new]) => value(keys.insert(key.to_vec(), (new.to_vec(), -1))),
        (b"MGET", names) => Response::List(
            names
                .iter()
                .map(|key| value(keys.get(*key).cloned()))
                .collect(),
        ),
        (b"EXISTS", names) => count(names.iter().filter(|key| keys.contains_key(**key)).count()),
        (b"DEL", names) => count(names.iter().filter_map(|key| keys.remove(*key)).count()),
        (b"SET", pairs @ [_, _]) | (b"MSET", pairs) => {
            keys.extend(
                pairs
                    .chunks(2)
                    .map(|pair| (pair[0].to_vec(), (pair[1].to_vec(), -1))),
            );
            Response::Text(b"OK".to_vec())
        }
        (b"APPEND", [key, more]) => {
            let (value, _) = keys.entry(key.to_vec()).or_insert((Vec::new(), -1));
            value.extend(*more);
            count(value.len())
        }
        (b"INCRBY", [key, by]) => {
            let (value, _) = keys.entry(key.to_vec()).or_insert((b"0".to_vec(), -1));
            let sum = number(value).checked_add(number(by)).expect("no overflow");
            *value = sum.to_string().into_bytes();
            Response::Number(sum)
        }
        _ => return None,
    })
}

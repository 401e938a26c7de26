//! Scripts that are identified by their SHA-1, so `EVALSHA` works without loading them. The
//! recogniser supports neither the counters of django-redis nor the loops of redlock, so this table
//! is the only way to accept them.

use crate::call::{Call, Parsed};
use crate::command::{Expiry, Only, When, Write};
use crate::reply::Reply;

#[derive(Clone, Copy)]
pub(super) enum Script {
    Lock(Action),
    Counter { creates_key: bool },
}

#[derive(Clone, Copy)]
pub(super) enum Action {
    /// Acquires all of several locks, or none.
    Take,
    /// Sets the expiry of held locks.
    Extend,
    /// Sets or extends the expiry of one held lock.
    Prolong,
    Release,
}

/// The scripts of the PyPI packages redis and valkey (3.5 to 8.2), and of the npm package redlock
/// (4 and 5).
static LOCKS: &[(&[u8], Action)] = &[
    // redis and valkey
    (b"c3f8721cbb97f72bc19e972846bd7aaf91901658", Action::Release),
    (b"a4e8783852e6b949f9ef3a97212805108459a890", Action::Prolong),
    (b"f335028e570b0f7f958d558097d9857b8dd9b09b", Action::Prolong),
    (b"1cac51482acf5858da00f6d685d68f886cd6b6b2", Action::Extend),
    (b"86adac77e1e4eac7090cbbe12386ad98a2b4124c", Action::Extend),
    // redlock 4
    (b"e5a322e2634ef59a516e8ea150cb085afafee684", Action::Take),
    (b"ce46f80993d5dac20dd066eb301a4e37994bdbed", Action::Extend),
    (b"0f0f23b9048b36752b5be114f357ba083449f908", Action::Release),
    // redlock 5
    (b"96da70f7716f27d278a5218544df37fd8b0a5e4c", Action::Take),
    (b"aed6f382e410db8ba7926d4e5e9aab410bf2a78a", Action::Extend),
    (b"e4612211c9f8f51c257e26e056b0a654b3187242", Action::Release),
];

/// The scripts of the PyPI package django-redis (4.12 to 7.0), and whether they create a missing
/// key.
static COUNTERS: &[(&[u8], bool)] = &[
    (b"f4a7da3e5d8ea3b46642af08427151cae0190400", false),
    (b"4d15273b16b10c15e1d9202cbe93c959ab7d250b", true),
];

pub(super) fn find(sha1: &str) -> Option<Script> {
    let lock = LOCKS.iter().find(|(known, _)| *known == sha1.as_bytes());
    let counter = COUNTERS.iter().find(|(known, _)| *known == sha1.as_bytes());
    let counter = counter.map(|&(_, creates_key)| Script::Counter { creates_key });
    lock.map(|&(_, action)| Script::Lock(action)).or(counter)
}

pub(super) fn write(script: Script, call: &Call) -> Parsed<Write> {
    match script {
        Script::Lock(action) => write_lock(action, call),
        Script::Counter { creates_key } => super::counter::write(creates_key, call),
    }
}

/// `EVALSHA sha1 number-of-keys key... token [milliseconds]`
fn write_lock(action: Action, call: &Call) -> Parsed<Write> {
    let keys = usize::try_from(call.integer(2)?).unwrap_or(0);
    let token = keys.saturating_add(3);
    if keys == 0 || token >= call.arguments.len() {
        return Err(Reply::error("ERR a lock needs its keys and its token"));
    }
    let value = call.bytes(token);
    let held = When::Equal(value.clone());
    let keys = (3..token).map(|position| call.key(position));
    Ok(match action {
        Action::Release => Write::Delete {
            keys: keys.collect(),
            when: held,
        },
        Action::Prolong => {
            let time = call.time(token + 1, "PX")?;
            let adds = call.arguments.at(token + 2) == b"0";
            Write::Expire {
                key: call.key(3),
                expiry: match time {
                    Expiry::In { millis, .. } if adds => Expiry::Later(millis),
                    time => time,
                },
                when: held,
                only: Only::With,
                get: false,
            }
        }
        Action::Take | Action::Extend => Write::SetMany {
            pairs: keys.map(|key| (key, value.clone())).collect(),
            expiry: call.time(token + 1, "PX")?,
            when: match action {
                Action::Take => When::Missing,
                _ => held,
            },
            counts: true,
        },
    })
}

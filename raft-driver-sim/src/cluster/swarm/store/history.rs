//! Records the clients' commands and replies, and checks that they are linearizable and that keys
//! expire on time.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::cluster::Promise;
use crate::time::Time;
use crate::{Operation, linearizable};

/// How much later a key may expire for each new leader.
const EXPIRY_DELAY_PER_LEADER: Duration = Duration::from_millis(500);

/// The time allowed for committing the entry that removes a key.
const COMMIT_TIME: Duration = Duration::from_millis(100);

/// A point in time, with how long the cluster has had a leader so far, and how many leaders it has
/// had.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Age {
    pub(super) now: Time,
    pub(super) led: Duration,
    pub(super) leaders: u32,
}

/// An operation on a counter. All but `Add` reply with the old value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Access {
    Get,
    Swap(u64),
    Add,
    Take,
}

#[derive(Clone, Debug)]
pub(super) enum Request {
    Counter(u64, Access),
    /// Sets a new key with an expiry.
    Lock(u64, Duration),
    IsLocked(u64),
    /// A command that is checked only by comparing the members' states.
    Other(String),
}

impl Request {
    pub(super) fn line(&self) -> String {
        match self {
            Request::Counter(key, Access::Get) => format!("GET counter{key}"),
            Request::Counter(key, Access::Swap(value)) => format!("SET counter{key} {value} GET"),
            Request::Counter(key, Access::Add) => format!("INCR counter{key}"),
            Request::Counter(key, Access::Take) => format!("GETDEL counter{key}"),
            Request::Lock(key, time) => format!("SET lock{key} 1 PX {}", time.as_millis()),
            Request::IsLocked(key) => format!("GET lock{key}"),
            Request::Other(line) => line.clone(),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Reply {
    /// A successful reply, with its value if that is a number.
    Value(Option<u64>),
    Refused,
    Unknown,
}

struct Lock {
    lasts: Duration,
    asked: Time,
    granted: Age,
}

#[derive(Default)]
pub(super) struct History {
    counters: BTreeMap<u64, Vec<Operation<Access, Option<u64>>>>,
    /// The locks that were granted, until a client sees that they have expired.
    locks: BTreeMap<u64, Lock>,
    pub(super) commands: u64,
    pub(super) reads: u64,
}

impl History {
    pub(super) fn locks(&self) -> Vec<u64> {
        self.locks.keys().copied().collect()
    }

    pub(super) fn add(
        &mut self,
        request: &Request,
        called: Age,
        reply: Reply,
        age: Age,
    ) -> Result<(), (Promise, String)> {
        let is_read = matches!(
            request,
            Request::Counter(_, Access::Get) | Request::IsLocked(_)
        );
        let response = match reply {
            Reply::Value(value) => Some(value),
            Reply::Unknown if !is_read => None,
            Reply::Unknown | Reply::Refused => return Ok(()),
        };
        self.reads += u64::from(is_read);
        self.commands += u64::from(!is_read && response.is_some());
        match (request, response) {
            (&Request::Counter(key, input), _) => {
                let response = response.map(|value| (value, age.now));
                self.counters.entry(key).or_default().push(Operation {
                    input,
                    called: called.now,
                    answer: response,
                });
            }
            (&Request::Lock(key, lasts), Some(_)) => {
                self.locks.insert(
                    key,
                    Lock {
                        lasts,
                        asked: called.now,
                        granted: age,
                    },
                );
            }
            (&Request::IsLocked(key), Some(value)) => {
                let checked = self.check_lock(key, value.is_some(), called, age);
                return checked.map_err(|text| (Promise::Expires, text));
            }
            _ => {}
        }
        Ok(())
    }

    fn check_lock(&mut self, key: u64, exists: bool, called: Age, age: Age) -> Result<(), String> {
        let Some(&Lock {
            lasts,
            asked,
            granted,
        }) = self.locks.get(&key)
        else {
            return Ok(());
        };
        let led = called.led - granted.led;
        let leaders = age.leaders - granted.leaders;
        if exists && led > lasts + EXPIRY_DELAY_PER_LEADER * leaders + COMMIT_TIME {
            return Err(format!(
                "a key of {lasts:?} is still there after {led:?} with a leader, and {leaders} new leaders"
            ));
        }
        if !exists {
            self.locks.remove(&key);
            let lasted = age.now.since(asked);
            if lasted < lasts {
                return Err(format!("a key of {lasts:?} is gone after {lasted:?}"));
            }
        }
        Ok(())
    }

    pub(super) fn check_counters(&self) -> Result<(), String> {
        let step = |&old: &Option<u64>, access: &Access, response: Option<&Option<u64>>| {
            let added = Some(old.unwrap_or(0) + 1);
            let (new, expected) = match *access {
                Access::Get => (old, old),
                Access::Swap(value) => (Some(value), old),
                Access::Add => (added, added),
                Access::Take => (None, old),
            };
            response
                .is_none_or(|response| *response == expected)
                .then_some(new)
        };
        self.counters.iter().try_for_each(|(key, operations)| {
            linearizable(None, operations, step).map_err(|error| {
                format!(
                    "no order explains {:?} of counter{key}",
                    operations[error.operation]
                )
            })
        })
    }
}

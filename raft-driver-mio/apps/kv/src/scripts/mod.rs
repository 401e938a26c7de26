//! Support for the Lua scripts of lock libraries, and for the counters of django-redis.
//!
//! The store does not run Lua. The member that receives a script recognises it, and proposes
//! ordinary commands with the same effect. Any other script is rejected.

mod counter;
mod known;
mod lock;
mod recognise;
mod tokens;
mod value;

use std::collections::{BTreeMap, VecDeque};

use super::call::{Call, Parsed};
use super::command::Write;
use super::reply::Reply;
use lock::Lock;
pub(crate) use lock::translate;

/// The maximum length of a script, in bytes.
const MAX_SCRIPT_BYTES: usize = 8 * 1024;

/// How many scripts a member caches. Libraries reload an evicted script when they get `NOSCRIPT`.
const MAX_CACHED_SCRIPTS: usize = 1_000;

/// How many rejected scripts may wait to be logged.
const MAX_UNREPORTED_SCRIPTS: usize = 8;

/// A script that was rejected because it is not a recognised lock script.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RefusedScript {
    /// The SHA-1 of the script. Its text is omitted, because it may contain secrets.
    pub sha1: String,
    /// Why the script was not recognised.
    pub reason: String,
}

/// The scripts that the clients of a member have sent, by their SHA-1.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    locks: BTreeMap<String, Lock>,
    by_age: VecDeque<String>,
    pub(crate) refused: u64,
    pub(crate) unreported: Vec<RefusedScript>,
}

impl Scripts {
    pub(crate) fn len(&self) -> usize {
        self.locks.len()
    }

    pub(crate) fn has(&self, name: &[u8]) -> bool {
        let name = String::from_utf8_lossy(name).to_ascii_lowercase();
        self.locks.contains_key(&name) || known::find(&name).is_some()
    }

    pub(crate) fn clear(&mut self) {
        self.locks.clear();
        self.by_age.clear();
    }

    /// Recognises and caches a script, and returns its SHA-1.
    pub(crate) fn load(&mut self, text: &[u8]) -> Parsed<String> {
        let sha1 = sha1_smol::Sha1::from(text).digest().to_string();
        if self.has(sha1.as_bytes()) {
            return Ok(sha1);
        }
        let lock = match text.len() {
            ..=MAX_SCRIPT_BYTES => Lock::recognise(text),
            _ => Err(format!("it has more than {MAX_SCRIPT_BYTES} bytes")),
        };
        let lock = lock.map_err(|reason| self.refuse(sha1.clone(), reason))?;
        if self.by_age.len() == MAX_CACHED_SCRIPTS
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.locks.remove(&oldest);
        }
        self.by_age.push_back(sha1.clone());
        self.locks.insert(sha1.clone(), lock);
        Ok(sha1)
    }

    fn refuse(&mut self, sha1: String, reason: String) -> Reply {
        let text = format!(
            "ERR this store runs no Lua, and this script is not a known lock script: {reason}. Use SET with IFEQ, DELEX or a transaction"
        );
        let script = RefusedScript { sha1, reason };
        self.refused += 1;
        if self.unreported.len() < MAX_UNREPORTED_SCRIPTS && !self.unreported.contains(&script) {
            self.unreported.push(script);
        }
        Reply::Error(text.into())
    }

    pub(crate) fn write(&self, name: &str, call: &Call) -> Parsed<Write> {
        match (self.locks.get(name), known::find(name)) {
            (Some(lock), _) => lock.write(call),
            (_, Some(script)) => known::write(script, call),
            _ => Err(Reply::error("NOSCRIPT No matching script.")),
        }
    }
}

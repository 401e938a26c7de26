//! Commands that change the state.

use crate::kv::budget::Budget;
use crate::kv::bytes::{Bytes, Key};
use crate::kv::command::{Expiry, Only, Set, When, Write};
use crate::kv::limits::above;
use crate::kv::reply::Reply;
use crate::kv::request::integer;

use super::run::Applying;
use super::{ENTRY, Entry, Event, NEVER, Refused, Store};

/// How many bytes are copied in one step of work.
const COPIED: usize = 16;

impl Store {
    pub(super) fn write(&mut self, write: Write, turn: &Applying, budget: &mut Budget) -> Reply {
        let reply = match write {
            Write::Set(set) => self.set(set, turn, budget),
            Write::SetMany {
                pairs,
                expiry,
                when,
                counts,
            } => self.set_many(pairs, expiry, &when, counts, turn, budget),
            Write::Add { key, by } => self.add(key, by, turn, budget),
            Write::Append { key, value } => self.append(key, &value, turn, budget),
            Write::Delete { keys, when } => {
                let removes =
                    |key: &&Key| self.allows(key, &when) && self.delete(key, turn).is_some();
                Ok(Reply::count(keys.iter().filter(removes).count()))
            }
            Write::Take { key } => Ok(Reply::value(self.delete(&key, turn))),
            Write::Expire {
                key,
                expiry,
                when,
                only,
                get,
            } => match self.allows(&key, &when) {
                true => Ok(self.set_expiry(key, expiry, only, get, turn)),
                false => Ok(Reply::Integer(0)),
            },
            Write::Flush => {
                self.flush(turn.index);
                Ok(Reply::OK)
            }
            Write::Publish { channel, message } => {
                let event = Event::Message(message);
                self.changes.add(turn.index, event, &channel);
                // Nobody counts the subscribers of all members.
                Ok(Reply::Integer(0))
            }
            Write::Transaction { watched, steps, .. } if self.keys.is_unchanged(&watched) => {
                return self.transact(steps, turn, budget);
            }
            Write::Transaction { .. } => Ok(Reply::Aborted),
            Write::Once { id, write } => return self.once(id, *write, turn, budget),
            Write::Read(read) => return self.read(&read, turn.now, budget),
        };
        let reply = reply.unwrap_or_else(|refused| refused);
        budget.room = budget.room.saturating_sub(reply.size());
        reply
    }

    fn delete(&mut self, key: &Key, turn: &Applying) -> Option<Bytes> {
        if self.keys.is_overdue(key) {
            return None;
        }
        let entry = self.keys.remove(key)?;
        self.changes.add(turn.index, Event::Deleted, key.name());
        Some(entry.value)
    }

    fn set(&mut self, set: Set, turn: &Applying, budget: &mut Budget) -> Result<Reply, Refused> {
        let old = set.get.then(|| self.keys.get(&set.key)).flatten();
        let old_value = old.map(|old| old.value.clone());
        let is_allowed = self.allows(&set.key, &set.when);
        if is_allowed {
            self.check_memory([(&set.key, &set.value)], turn, budget)?;
            self.replace(set.key, set.value, set.expiry, Event::Set, turn);
        }
        Ok(match (set.get, is_allowed) {
            (true, _) => Reply::value(old_value),
            (false, true) => Reply::OK,
            (false, false) => Reply::Nil,
        })
    }

    fn set_many(
        &mut self,
        pairs: Vec<(Key, Bytes)>,
        expiry: Expiry,
        when: &When,
        counts: bool,
        turn: &Applying,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        if !pairs.iter().all(|(key, _)| self.allows(key, when)) {
            return Ok(Reply::Integer(0));
        }
        self.check_memory(pairs.iter().map(|(key, value)| (key, value)), turn, budget)?;
        let count = if counts { pairs.len() } else { 1 };
        for (key, value) in pairs {
            self.replace(key, value, expiry, Event::Set, turn);
        }
        Ok(match when {
            When::Always => Reply::OK,
            _ => Reply::count(count),
        })
    }

    fn add(
        &mut self,
        key: Key,
        by: i64,
        turn: &Applying,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        let old = self.keys.get(&key).map(|entry| integer(&entry.value));
        let old = old.unwrap_or(Some(0)).ok_or(Reply::NO_INTEGER)?;
        let overflow = Reply::error("ERR increment or decrement would overflow");
        let new = old.checked_add(by).ok_or(overflow)?;
        let value = new.to_string().as_str().into();
        self.change(key, value, Event::Increased, turn, budget)?;
        Ok(Reply::Integer(new))
    }

    fn append(
        &mut self,
        key: Key,
        more: &[u8],
        turn: &Applying,
        budget: &mut Budget,
    ) -> Result<Reply, Refused> {
        let old = self.keys.get(&key).map(|entry| &entry.value[..]);
        let old = old.unwrap_or_default();
        let length = old.len() + more.len();
        if length as u64 > turn.value {
            return Err(budget.refuse(above("value", turn.value, "the value")));
        }
        budget.work((length / COPIED) as u64)?;
        let value = [old, more].concat();
        self.change(key, value.into(), Event::Appended, turn, budget)?;
        Ok(Reply::count(length))
    }

    /// Changes the value, and keeps the expiry.
    fn change(
        &mut self,
        key: Key,
        value: Bytes,
        event: Event,
        turn: &Applying,
        budget: &mut Budget,
    ) -> Result<(), Refused> {
        self.check_memory([(&key, &value)], turn, budget)?;
        self.replace(key, value, Expiry::Keep, event, turn);
        Ok(())
    }

    fn replace(&mut self, key: Key, value: Bytes, expiry: Expiry, event: Event, turn: &Applying) {
        if self.keys.is_overdue(&key) {
            self.expire(&key, turn.index);
        }
        self.written += ENTRY as usize + key.name().len() + value.len();
        let before = || {
            let old = self.keys.get(&key);
            old.map_or((NEVER, 0), |old| {
                (old.due, self.keys.unix_expiry(&key, old))
            })
        };
        let (due, unix) = match expiry {
            Expiry::Never => (NEVER, 0),
            Expiry::Keep => before(),
            Expiry::In { millis, unix } => (due(turn.now, millis), unix),
            Expiry::Later(millis) => {
                let (begin, unix) = before();
                (due(begin, millis), unix.saturating_add(millis))
            }
        };
        let entry = Entry {
            value,
            due,
            index: turn.index,
        };
        self.keys.put(key.clone(), entry, unix);
        if due <= turn.now {
            self.keys.remove(&key);
            self.changes.add(turn.index, Event::Deleted, key.name());
            return;
        }
        let also_expires = event == Event::Set && due != NEVER && expiry != Expiry::Keep;
        self.changes.add(turn.index, event, key.name());
        if also_expires {
            self.changes.add(turn.index, Event::Expires, key.name());
        }
    }

    fn set_expiry(
        &mut self,
        key: Key,
        expiry: Expiry,
        only: Only,
        get: bool,
        turn: &Applying,
    ) -> Reply {
        let Some(old) = self.keys.get(&key) else {
            return if get { Reply::Nil } else { Reply::Integer(0) };
        };
        let (value, before) = (old.value.clone(), old.due);
        let after = match expiry {
            Expiry::Never => NEVER,
            Expiry::Keep => before,
            Expiry::In { millis, .. } => due(turn.now, millis),
            Expiry::Later(millis) => due(before, millis),
        };
        let has_one = before != NEVER;
        let changes = match only {
            // To remove what is not there is no change.
            Only::Always => has_one || after != NEVER,
            Only::Without => !has_one,
            Only::With => has_one,
            Only::Earlier => before < after,
            Only::Later => after < before,
            Only::WithLater => has_one && after < before,
        };
        if changes {
            let event = match after {
                NEVER => Event::Persists,
                _ => Event::Expires,
            };
            self.replace(key, value.clone(), expiry, event, turn);
        }
        if get {
            Reply::Bytes(value)
        } else {
            Reply::count(changes.into())
        }
    }

    fn allows(&self, key: &Key, when: &When) -> bool {
        let value = || self.keys.get(key).map(|entry| &entry.value);
        match when {
            When::Always => true,
            When::Missing => value().is_none(),
            When::Exists => value().is_some(),
            When::Equal(expected) => value() == Some(expected),
            When::Differs(other) => value() != Some(other),
        }
    }
}

/// The time that is so much later. The log's time is exact to a microsecond, and no key may expire early.
fn due(begin: u64, millis: u64) -> u64 {
    let rounding = u64::from(millis > 0);
    let micros = millis.saturating_mul(1_000).saturating_add(rounding);
    begin.saturating_add(micros).min(NEVER - 1)
}

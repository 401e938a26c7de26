//! Applies the commands of one log entry, including limits, transactions and `RAFT ONCE`.

use crate::budget::{Budget, MAX_STEPS, STEPS_PER_SLICE, too_large};
use crate::bytes::Key;
use crate::command::{Read, Set, Write};
use crate::limits::{MAX_REPLY_BYTES, once_memory};
use crate::map::LOOKUP_BATCH;
use crate::reply::{Refused, Reply};

use super::Store;
use super::change::Event;
use super::data::ApplyContext;
use super::keys::KEY_OVERHEAD;

/// Every member stores the replies to an entry until they have been delivered. So once the replies
/// reach this size, the entry's remaining commands are skipped, and their clients propose them
/// again.
const MAX_ENTRY_REPLY_BYTES: usize = 1024 * 1024;

/// The corresponding limit for steps of work, so that one entry does not delay those of other
/// clients.
const MAX_ENTRY_STEPS: u64 = 10 * STEPS_PER_SLICE;

impl Store {
    /// Returns the replies of the commands that ran.
    pub(super) fn run(
        &mut self,
        mut writes: impl ExactSizeIterator<Item = Write>,
        context: &ApplyContext,
    ) -> Vec<Reply> {
        let mut replies = Vec::with_capacity(writes.len());
        let mut group = Vec::with_capacity(writes.len().min(LOOKUP_BATCH));
        let mut size = 0;
        let mut steps = 0;
        while writes.len() > 0 {
            group.extend(writes.by_ref().take(LOOKUP_BATCH));
            if group.len() > 1 {
                self.keys().prefetch(group.iter().filter_map(single_key));
            }
            for write in group.drain(..) {
                let is_too_long = steps > MAX_ENTRY_STEPS && !context.is_version_1;
                if size > MAX_ENTRY_REPLY_BYTES || is_too_long {
                    return replies;
                }
                let mut budget = Budget::new((!context.is_version_1).then_some(MAX_STEPS));
                replies.push(self.write(write, context, &mut budget));
                size += MAX_REPLY_BYTES - budget.reply_space;
                steps += budget.steps;
            }
        }
        replies
    }

    fn write(&mut self, write: Write, context: &ApplyContext, budget: &mut Budget) -> Reply {
        let context = &self.with_other_memory(context);
        let data = &mut self.data;
        let reply = match write {
            Write::Set(set) => data.set(set, context, budget),
            Write::SetMany {
                pairs,
                expiry,
                when,
                counts,
            } => data.set_many(pairs, expiry, &when, counts, context, budget),
            Write::Add { key, by } => data.add(key, by, context, budget),
            Write::Append { key, value } => data.append(key, &value, context, budget),
            Write::Delete { keys, when } => {
                let removes =
                    |key: &&Key| data.allows(key, &when) && data.delete(key, context).is_some();
                Ok(Reply::count(keys.iter().filter(removes).count()))
            }
            Write::Take { key } => Ok(Reply::value(data.delete(&key, context))),
            Write::Expire {
                key,
                expiry,
                when,
                only,
                get,
            } => {
                if data.allows(&key, &when) {
                    Ok(data.set_expiry(key, expiry, only, get, context))
                } else {
                    Ok(Reply::Integer(0))
                }
            }
            Write::Flush => {
                data.flush(context.index);
                Ok(Reply::OK)
            }
            Write::Publish { channel, message } => {
                let event = Event::Message(message);
                data.changes.add(context.index, event, &channel);
                // The reply should be the number of receivers, but subscribers are not counted
                // across members.
                Ok(Reply::Integer(0))
            }
            Write::Raise(term) => Ok(Reply::Integer(self.tokens.raise(term) as i64)),
            Write::Transaction { watched, steps, .. } if data.keys.is_unchanged(&watched) => {
                return self.transact(steps, context, budget);
            }
            Write::Transaction { .. } => Ok(Reply::Aborted),
            Write::Once { id, write } => return self.once(id, *write, context, budget),
            Write::Read(read) => return self.read(&read, context.now, budget),
        };
        let reply = reply.unwrap_or_else(|refused| refused);
        budget.reply_space = budget.reply_space.saturating_sub(reply.size());
        reply
    }

    /// In store version 1, the stored replies of `RAFT ONCE` count towards the memory limit of the
    /// keys.
    fn with_other_memory(&self, context: &ApplyContext) -> ApplyContext {
        let other_memory = if context.is_version_1 {
            self.replies.memory()
        } else {
            0
        };
        ApplyContext {
            other_memory,
            ..*context
        }
    }

    /// Runs all steps, or rolls them back if one exceeds a limit.
    fn transact(
        &mut self,
        steps: Vec<Write>,
        context: &ApplyContext,
        budget: &mut Budget,
    ) -> Reply {
        if context.is_version_1 {
            let run = |step| match budget.reply_space {
                0 => too_large(),
                _ => self.write(step, context, budget),
            };
            return Reply::Array(steps.into_iter().map(run).collect());
        }
        self.data.begin_transaction();
        let replies = self.replies.clone();
        let tokens = self.tokens;
        let reply = budget.all(steps, |step, budget| self.write(step, context, budget));
        match reply {
            Ok(reply) => {
                self.data.commit();
                reply
            }
            Err(refusal) => {
                self.data.roll_back();
                self.replies = replies;
                self.tokens = tokens;
                refusal
            }
        }
    }

    /// Runs `RAFT ONCE`. An error reply is not stored: the command had no effect, so a retry may
    /// run it.
    fn once(
        &mut self,
        id: Key,
        write: Write,
        context: &ApplyContext,
        budget: &mut Budget,
    ) -> Reply {
        if let Some(reply) = self.replies.get(&id) {
            budget.reply_space = budget.reply_space.saturating_sub(reply.size());
            return reply.clone();
        }
        let fits = if context.is_version_1 {
            self.data.check_memory([(&id, 0)], context, budget)
        } else {
            self.check_reply_memory(&id, &write, context)
        };
        if let Err(refused) = fits {
            return budget.refuse(refused);
        }
        let reply = self.write(write, context, budget);
        if !matches!(reply, Reply::Error(_)) {
            self.replies.keep(id, reply.clone(), context.now);
        }
        reply
    }

    fn check_reply_memory(
        &self,
        id: &Key,
        write: &Write,
        context: &ApplyContext,
    ) -> Result<(), Refused> {
        let limit = once_memory(context.memory);
        let needed = KEY_OVERHEAD + (id.name().len() + self.largest_reply(write)) as u64;
        if self.replies.memory() + needed <= limit {
            return Ok(());
        }
        // This text is the result of a log entry, which snapshots of client sessions store. It must
        // be the same in every release.
        let text = format!(
            "OOM the answers of RAFT ONCE are at their limit, {limit} bytes, a quarter of `memory`. Each expires after ten minutes: try again later"
        );
        Err(Reply::Error(text.into()))
    }

    fn largest_reply(&self, write: &Write) -> usize {
        let content = match write {
            Write::Set(Set { key, get: true, .. })
            | Write::Expire { key, get: true, .. }
            | Write::Take { key }
            | Write::Read(Read::Get(key)) => {
                self.data.keys.get(key).map_or(0, |entry| entry.value.len())
            }
            Write::Transaction { steps, .. } => {
                steps.iter().map(|step| self.largest_reply(step)).sum()
            }
            _ => 0,
        };
        content + Reply::OK.size()
    }
}

/// The key to prefetch for a write.
fn single_key(write: &Write) -> Option<&Key> {
    match write {
        Write::Set(Set { key, .. })
        | Write::Add { key, .. }
        | Write::Append { key, .. }
        | Write::Expire { key, .. }
        | Write::Take { key } => Some(key),
        Write::Delete { keys, .. } => keys.first(),
        _ => None,
    }
}

//! Applies the commands of one log entry, including limits, transactions and `RAFT ONCE`.

use crate::kv::budget::{Budget, SLICE, WORK, too_large};
use crate::kv::bytes::{Bytes, Key};
use crate::kv::command::{Read, Set, Write};
use crate::kv::limits::{ANSWER, once_memory};
use crate::kv::map::ABREAST;
use crate::kv::reply::{Refused, Reply};

use super::Store;
use super::change::Event;
use super::data::Applying;
use super::keys::ENTRY;

/// Every member stores the replies to an entry until they have been delivered. So once the replies reach this size, the entry's remaining
/// commands are skipped, and their clients propose them again.
const ANSWERS: usize = 1024 * 1024;

/// The corresponding limit for steps of work, so that one entry does not delay those of other clients.
const STEPS: u64 = 10 * SLICE;

impl Store {
    /// Returns the replies of the commands that ran.
    pub(super) fn run(&mut self, writes: Vec<Write>, turn: &Applying) -> Vec<Reply> {
        let mut answers = Vec::with_capacity(writes.len());
        let (mut size, mut steps) = (0, 0);
        let mut writes = writes.into_iter();
        while let Some(write) = writes.next() {
            if answers.len().is_multiple_of(ABREAST) {
                self.keys()
                    .prefetch(writes.as_slice().iter().take(ABREAST).filter_map(
                        |write| match write {
                            Write::Set(Set { key, .. }) | Write::Add { key, .. } => Some(key),
                            _ => None,
                        },
                    ));
            }
            if size > ANSWERS || (steps > STEPS && !turn.is_old) {
                break;
            }
            let mut budget = Budget::new((!turn.is_old).then_some(WORK));
            answers.push(self.write(write, turn, &mut budget));
            size += ANSWER - budget.room;
            steps += budget.steps;
        }
        answers
    }

    fn write(&mut self, write: Write, turn: &Applying, budget: &mut Budget) -> Reply {
        let (turn, data) = (&self.with_taken(turn), &mut self.data);
        let reply = match write {
            Write::Set(set) => data.set(set, turn, budget),
            Write::SetMany {
                pairs,
                expiry,
                when,
                counts,
            } => data.set_many(pairs, expiry, &when, counts, turn, budget),
            Write::Add { key, by } => data.add(key, by, turn, budget),
            Write::Append { key, value } => data.append(key, &value, turn, budget),
            Write::Delete { keys, when } => {
                let removes =
                    |key: &&Key| data.allows(key, &when) && data.delete(key, turn).is_some();
                Ok(Reply::count(keys.iter().filter(removes).count()))
            }
            Write::Take { key } => Ok(Reply::value(data.delete(&key, turn))),
            Write::Expire {
                key,
                expiry,
                when,
                only,
                get,
            } => match data.allows(&key, &when) {
                true => Ok(data.set_expiry(key, expiry, only, get, turn)),
                false => Ok(Reply::Integer(0)),
            },
            Write::Flush => {
                data.flush(turn.index);
                Ok(Reply::OK)
            }
            Write::Publish { channel, message } => {
                let event = Event::Message(message);
                data.changes.add(turn.index, event, &channel);
                // The reply should be the number of receivers, but subscribers are not counted across members.
                Ok(Reply::Integer(0))
            }
            Write::Raise(term) => Ok(Reply::Integer(self.tokens.raise(term) as i64)),
            Write::Transaction { watched, steps, .. } if data.keys.is_unchanged(&watched) => {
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

    /// In store version 1, the stored replies of `RAFT ONCE` count towards the memory limit of the keys.
    fn with_taken(&self, turn: &Applying) -> Applying {
        let taken = if turn.is_old {
            self.answers.memory()
        } else {
            0
        };
        Applying { taken, ..*turn }
    }

    /// Runs all steps, or rolls them back if one exceeds a limit.
    fn transact(&mut self, steps: Vec<Write>, turn: &Applying, budget: &mut Budget) -> Reply {
        if turn.is_old {
            let run = |step| match budget.room {
                0 => too_large(),
                _ => self.write(step, turn, budget),
            };
            return Reply::Array(steps.into_iter().map(run).collect());
        }
        let (data, others) = (self.data.before(), (self.answers.clone(), self.tokens));
        let answer = budget.all(steps, |step, budget| self.write(step, turn, budget));
        answer.unwrap_or_else(|refusal| {
            self.data.undo(data);
            (self.answers, self.tokens) = others;
            refusal
        })
    }

    /// Runs `RAFT ONCE`. An error reply is not stored: the command had no effect, so a retry may run it.
    fn once(&mut self, id: Key, write: Write, turn: &Applying, budget: &mut Budget) -> Reply {
        if let Some(answer) = self.answers.get(&id) {
            budget.room = budget.room.saturating_sub(answer.size());
            return answer.clone();
        }
        let room = match turn.is_old {
            true => self
                .data
                .check_memory([(&id, &Bytes::default())], turn, budget),
            false => self.check_answers(&id, &write, turn),
        };
        if let Err(refused) = room {
            return budget.refuse(refused);
        }
        let answer = self.write(write, turn, budget);
        if !matches!(answer, Reply::Error(_)) {
            self.answers.keep(id, answer.clone(), turn.now);
        }
        answer
    }

    fn check_answers(&self, id: &Key, write: &Write, turn: &Applying) -> Result<(), Refused> {
        let limit = once_memory(turn.memory);
        let needed = ENTRY + (id.name().len() + self.largest_answer(write)) as u64;
        if self.answers.memory() + needed <= limit {
            return Ok(());
        }
        let text = format!(
            "OOM the answers of RAFT ONCE are at their limit, {limit} bytes, a quarter of `memory`. Each expires after ten minutes: try again later"
        );
        Err(Reply::Error(text.into()))
    }

    fn largest_answer(&self, write: &Write) -> usize {
        let content = match write {
            Write::Set(Set { key, get: true, .. })
            | Write::Expire { key, get: true, .. }
            | Write::Take { key }
            | Write::Read(Read::Get(key)) => self.data.keys.get(key).map_or(0, |it| it.value.len()),
            Write::Transaction { steps, .. } => {
                steps.iter().map(|it| self.largest_answer(it)).sum()
            }
            _ => 0,
        };
        content + Reply::OK.size()
    }
}

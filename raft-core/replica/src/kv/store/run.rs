//! The commands of one entry: their limits, transactions, and `RAFT ONCE`.

use crate::kv::budget::{Budget, SLICE, WORK, too_large};
use crate::kv::bytes::{Bytes, Key};
use crate::kv::command::{Command, Read, Set, Write};
use crate::kv::limits::{ANSWER, once_memory};
use crate::kv::reply::Reply;

use super::{ENTRY, Refused, Store};

/// The members keep the answers to an entry until they have arrived. So when they have this size, the entry's other commands do not run,
/// and their client proposes them again.
const ANSWERS: usize = 1024 * 1024;

/// The same for the steps of work, so that the entries of other clients get their turn.
const STEPS: u64 = 10 * SLICE;

/// Where and when a write runs, and the limits of the member that proposed it.
pub(super) struct Applying {
    pub(super) index: u64,
    pub(super) now: u64,
    pub(super) memory: u64,
    pub(super) value: u64,
    /// Whether the entry has the rules of version 1.
    pub(super) is_old: bool,
}

impl Store {
    /// Returns the answers of the commands that have run.
    pub(super) fn run(&mut self, command: Command, index: u64, is_old: bool) -> Vec<Reply> {
        let turn = Applying {
            index,
            now: self.time,
            memory: command.memory,
            value: command.value,
            is_old,
        };
        let mut answers = Vec::new();
        let (mut size, mut steps) = (0, 0);
        for write in command.writes {
            if size > ANSWERS || (steps > STEPS && !is_old) {
                break;
            }
            let mut budget = Budget::new((!is_old).then_some(WORK));
            answers.push(self.write(write, &turn, &mut budget));
            size += ANSWER - budget.room;
            steps += budget.steps;
        }
        answers
    }

    /// Runs all steps, or undoes them if one reaches a limit.
    pub(super) fn transact(
        &mut self,
        steps: Vec<Write>,
        turn: &Applying,
        budget: &mut Budget,
    ) -> Reply {
        if turn.is_old {
            let run = |step| match budget.room {
                0 => too_large(),
                _ => self.write(step, turn, budget),
            };
            return Reply::Array(steps.into_iter().map(run).collect());
        }
        let before = (self.keys.clone(), self.answers.clone());
        let (last, flushed) = (self.changes.last(), self.flushed.len());
        let answer = budget.all(steps, |step, budget| self.write(step, turn, budget));
        answer.unwrap_or_else(|refusal| {
            (self.keys, self.answers) = before;
            self.changes.undo_after(last);
            self.flushed.truncate(flushed);
            refusal
        })
    }

    /// An error is not kept: the command did nothing, so a repeat may run.
    pub(super) fn once(
        &mut self,
        id: Key,
        write: Write,
        turn: &Applying,
        budget: &mut Budget,
    ) -> Reply {
        if let Some(answer) = self.answers.get(&id) {
            budget.room = budget.room.saturating_sub(answer.size());
            return answer.clone();
        }
        let room = match turn.is_old {
            true => self.check_memory([(&id, &Bytes::default())], turn, budget),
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
            | Write::Read(Read::Get(key)) => self.keys.get(key).map_or(0, |it| it.value.len()),
            Write::Transaction { steps, .. } => {
                steps.iter().map(|it| self.largest_answer(it)).sum()
            }
            _ => 0,
        };
        content + Reply::OK.size()
    }

    /// At the limit only writes that make the state larger are refused.
    pub(super) fn check_memory<'a>(
        &self,
        new: impl IntoIterator<Item = (&'a Key, &'a Bytes), IntoIter: Clone>,
        turn: &Applying,
        budget: &mut Budget,
    ) -> Result<(), Refused> {
        let size = |(key, value): (&Key, &Bytes)| ENTRY + (key.name().len() + value.len()) as u64;
        let used = self.keys.memory
            + if turn.is_old {
                self.answers.memory()
            } else {
                0
            };
        let new = new.into_iter();
        if used + new.clone().map(size).sum::<u64>() <= turn.memory {
            return Ok(());
        }
        let mut new: Vec<_> = new.collect();
        if !turn.is_old {
            // A key that is named twice frees its old value once, and keeps the last one.
            new.reverse();
            new.sort_by_key(|(key, _)| *key);
            new.dedup_by_key(|(key, _)| *key);
        }
        let grows: u64 = new.iter().copied().map(size).sum();
        let shrinks: u64 = new.iter().map(|(key, _)| self.keys.memory_of(key)).sum();
        if grows > shrinks && used + grows - shrinks > turn.memory {
            let limit = turn.memory;
            let text = format!(
                "OOM command not allowed when used memory > 'maxmemory': the limit `memory` is {limit} bytes. Delete keys"
            );
            return Err(budget.refuse(Reply::Error(text.into())));
        }
        Ok(())
    }
}

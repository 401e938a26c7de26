//! The cost of a command. It is counted instead of timed, so all members refuse the same commands.
//!
//! A step of work is the comparison of one byte with a pattern. The costs are rules of the log: a change needs a new version.

use super::bytes::Bytes;
use super::limits::{ANSWER, above};
use super::reply::Reply;

/// The steps of a command that cannot pause, such as a transaction.
pub(crate) const WORK: u64 = 50_000_000;

/// The steps after which a command that can pause lets other clients run.
pub(crate) const SLICE: u64 = 100_000;

/// The steps for a look at one key or change.
pub(crate) const VISIT: u64 = 32;

pub(crate) const TOO_MUCH_WORK: Reply = Reply::error(
    "ERR the command is above the limit `work`: use SCAN, a simpler pattern or a shorter transaction",
);

/// The room and the work that are left for a command.
#[derive(Debug)]
pub(crate) struct Budget {
    /// The bytes that the answer may still take.
    pub(crate) room: usize,
    pub(crate) steps: u64,
    /// None for entries of version 1, which had no such limit.
    most_steps: Option<u64>,
    /// The first limit that the command has reached.
    pub(crate) refusal: Option<Reply>,
}

impl Default for Budget {
    fn default() -> Self {
        Budget::new(Some(WORK))
    }
}

impl Budget {
    pub(crate) fn new(most_steps: Option<u64>) -> Self {
        Budget {
            room: ANSWER,
            steps: 0,
            most_steps,
            refusal: None,
        }
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.most_steps.is_some()
    }

    /// Notes that a limit was reached, and returns its error.
    pub(crate) fn refuse(&mut self, error: Reply) -> Reply {
        self.refusal.get_or_insert_with(|| error.clone());
        error
    }

    pub(crate) fn work(&mut self, steps: u64) -> Result<(), Reply> {
        self.steps += steps;
        match self.most_steps {
            Some(most) if self.steps > most => Err(self.refuse(TOO_MUCH_WORK)),
            _ => Ok(()),
        }
    }

    /// Takes room for a value in an answer, and its frame.
    pub(crate) fn answer(&mut self, value: &Bytes) -> Result<Reply, Reply> {
        let rest = self.room.checked_sub(value.len() + 16);
        self.room = rest.ok_or_else(|| self.refuse(too_large()))?;
        Ok(Reply::Bytes(value.clone()))
    }

    /// Runs the steps of a transaction, until one of them reaches a limit.
    pub(crate) fn all<T>(
        &mut self,
        steps: impl IntoIterator<Item = T>,
        mut run: impl FnMut(T, &mut Budget) -> Reply,
    ) -> Result<Reply, Reply> {
        let mut answers = Vec::new();
        for step in steps {
            let room = self.room;
            let answer = run(step, self);
            match room.checked_sub(answer.size()) {
                Some(rest) => self.room = rest,
                None => drop(self.refuse(too_large())),
            }
            if let Some(refusal) = &self.refusal {
                return Err(discarded(refusal));
            }
            answers.push(answer);
        }
        Ok(Reply::Array(answers))
    }
}

pub(crate) fn too_large() -> Reply {
    above("answer", ANSWER, "the answer")
}

/// The answer to a transaction that has reached a limit.
pub(crate) fn discarded(cause: &Reply) -> Reply {
    match cause {
        Reply::Error(cause) => {
            Reply::Error(format!("EXECABORT Transaction discarded because of: {cause}").into())
        }
        other => other.clone(),
    }
}

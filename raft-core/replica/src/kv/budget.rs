//! Limits the cost of a command. The cost is counted rather than timed, so that every member rejects the same commands.
//!
//! One step is the work of comparing one byte with a pattern. The costs decide what a log entry does, so changing one requires a new store
//! version.

use super::bytes::Bytes;
use super::limits::{ANSWER, above};
use super::reply::Reply;

/// The step limit for a command that cannot pause, such as a transaction.
pub(crate) const WORK: u64 = 50_000_000;

/// The number of steps after which a command that can pause yields to other clients.
pub(crate) const SLICE: u64 = 100_000;

/// The cost in steps of visiting one key or change.
pub(crate) const VISIT: u64 = 32;

pub(crate) const TOO_MUCH_WORK: Reply = Reply::error(
    "ERR the command is above the limit `work`: use SCAN, a simpler pattern or a shorter transaction",
);

/// Tracks a command's reply size and work against their limits.
#[derive(Debug)]
pub(crate) struct Budget {
    /// How many more bytes the reply may contain.
    pub(crate) room: usize,
    pub(crate) steps: u64,
    /// `None` for entries of store version 1, which has no work limit.
    most_steps: Option<u64>,
    /// The error for the first limit that the command exceeded.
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

    /// Records that a limit was exceeded, and returns `error`.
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

    /// Charges a value and its framing to the reply size, and returns the value as a reply.
    pub(crate) fn answer(&mut self, value: &Bytes) -> Result<Reply, Reply> {
        let rest = self.room.checked_sub(value.len() + 16);
        self.room = rest.ok_or_else(|| self.refuse(too_large()))?;
        Ok(Reply::Bytes(value.clone()))
    }

    /// Runs the commands of a transaction, and stops at the first one that exceeds a limit.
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

/// The reply to a transaction that exceeded a limit.
pub(crate) fn discarded(cause: &Reply) -> Reply {
    match cause {
        Reply::Error(cause) => {
            Reply::Error(format!("EXECABORT Transaction discarded because of: {cause}").into())
        }
        other => other.clone(),
    }
}

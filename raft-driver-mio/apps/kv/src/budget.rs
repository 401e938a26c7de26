//! Limits the cost of a command. The cost is counted rather than timed, so that every member
//! rejects the same commands.
//!
//! One step is the work of comparing one byte with a pattern. The costs decide what a log entry
//! does, so changing one requires a new store version.

use super::bytes::Bytes;
use super::limits::{MAX_REPLY_BYTES, limit_exceeded};
use super::reply::Reply;

/// The step limit for a command that cannot pause, such as a transaction.
pub(crate) const MAX_STEPS: u64 = 50_000_000;

/// The number of steps after which a command that can pause yields to other clients.
pub(crate) const STEPS_PER_SLICE: u64 = 100_000;

/// The cost in steps of visiting one key or change.
pub(crate) const VISIT_STEPS: u64 = 32;

pub(crate) const TOO_MUCH_WORK: Reply = Reply::error(
    "ERR the command is above the limit `work`: use SCAN, a simpler pattern or a shorter transaction",
);

/// Tracks a command's reply size and work against their limits.
#[derive(Debug)]
pub(crate) struct Budget {
    /// How many more bytes the reply may contain.
    pub(crate) reply_space: usize,
    pub(crate) steps: u64,
    /// `None` for entries of store version 1, which has no work limit.
    max_steps: Option<u64>,
    /// The error for the first limit that the command exceeded.
    pub(crate) refusal: Option<Reply>,
}

impl Default for Budget {
    fn default() -> Self {
        Budget::new(Some(MAX_STEPS))
    }
}

impl Budget {
    pub(crate) fn new(max_steps: Option<u64>) -> Self {
        Budget {
            reply_space: MAX_REPLY_BYTES,
            steps: 0,
            max_steps,
            refusal: None,
        }
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.max_steps.is_some()
    }

    /// Records that a limit was exceeded, and returns `error`.
    pub(crate) fn refuse(&mut self, error: Reply) -> Reply {
        self.refusal.get_or_insert_with(|| error.clone());
        error
    }

    pub(crate) fn work(&mut self, steps: u64) -> Result<(), Reply> {
        self.steps += steps;
        match self.max_steps {
            Some(limit) if self.steps > limit => Err(self.refuse(TOO_MUCH_WORK)),
            _ => Ok(()),
        }
    }

    /// Charges a value and its framing to the reply size, and returns the value as a reply.
    pub(crate) fn charge(&mut self, value: &Bytes) -> Result<Reply, Reply> {
        let rest = self.reply_space.checked_sub(value.len() + 16);
        self.reply_space = rest.ok_or_else(|| self.refuse(too_large()))?;
        Ok(Reply::Bytes(value.clone()))
    }

    /// Runs the commands of a transaction, and stops at the first one that exceeds a limit.
    pub(crate) fn all<T>(
        &mut self,
        steps: impl IntoIterator<Item = T>,
        mut run: impl FnMut(T, &mut Budget) -> Reply,
    ) -> Result<Reply, Reply> {
        let mut replies = Vec::new();
        for step in steps {
            let reply_space = self.reply_space;
            let reply = run(step, self);
            match reply_space.checked_sub(reply.size()) {
                Some(rest) => self.reply_space = rest,
                None => drop(self.refuse(too_large())),
            }
            if let Some(refusal) = &self.refusal {
                return Err(discarded(refusal));
            }
            replies.push(reply);
        }
        Ok(Reply::Array(replies))
    }
}

pub(crate) fn too_large() -> Reply {
    limit_exceeded("answer", MAX_REPLY_BYTES, "the answer")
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

//! `WATCH`, `MULTI` and `EXEC`.

use std::collections::BTreeMap;

use crate::budget::{Budget, discarded, too_large};
use crate::bytes::Key;
use crate::call::Call;
use crate::command::{Read, Version, Write};
use crate::limits::limit_exceeded;
use crate::reply::Reply;
use crate::request::Arguments;
use crate::store::Store;
use crate::table::Spec;

use super::steps::{Step, Work};

/// The size of a watched key in a log entry, excluding its name.
const WATCHED_KEY_OVERHEAD: usize = 16;

/// The commands between `MULTI` and `EXEC`.
#[derive(Debug, Default)]
pub(super) struct Queue {
    commands: Vec<(&'static Spec, Arguments)>,
    pub(super) size: usize,
    /// A command was rejected, so none of them will run.
    pub(super) is_broken: bool,
}

/// The keys on which the next transaction depends.
#[derive(Debug, Default)]
pub(super) struct Watched {
    keys: BTreeMap<Key, Version>,
    size: usize,
    /// A `WATCH` was rejected. Its transaction may already be in the pipeline, and must not run
    /// unguarded.
    pub(super) is_broken: bool,
}

impl Watched {
    pub(super) fn memory(&self) -> usize {
        self.size + 80 * self.keys.len()
    }

    pub(super) fn clear(&mut self) {
        *self = Watched::default();
    }

    pub(super) fn add(&mut self, keys: Vec<Key>, store: &Store, max_size: usize) -> Reply {
        for key in keys {
            self.keys.entry(key).or_insert_with_key(|key| {
                self.size += WATCHED_KEY_OVERHEAD + key.name().len();
                store.keys().version(key)
            });
            if self.size > max_size {
                self.clear();
                self.is_broken = true;
                return limit_exceeded("request", max_size, "the list of watched keys");
            }
        }
        Reply::OK
    }
}

impl Queue {
    /// Queues a command and returns its reply. `max_size` limits the whole transaction.
    pub(super) fn add(
        &mut self,
        spec: &'static Spec,
        arguments: Arguments,
        max_size: usize,
    ) -> Reply {
        self.size += arguments.size() + size_of::<Arguments>();
        if self.size > max_size {
            self.commands = Vec::new();
            self.size = max_size;
            self.is_broken = true;
            return limit_exceeded("request", max_size, "the transaction");
        }
        if !self.is_broken {
            self.commands.push((spec, arguments));
        }
        Reply::Status("QUEUED".into())
    }

    /// `EXEC`
    pub(super) fn execute(
        self,
        watched: Watched,
        call: &Call,
        mut parse: impl FnMut(&Spec, &Call, &mut Budget) -> Work,
    ) -> Result<Step, Reply> {
        if self.is_broken {
            return Err(Reply::error(
                "EXECABORT Transaction discarded because of previous errors.",
            ));
        }
        if watched.is_broken {
            return Err(Reply::Aborted);
        }
        let mut own = Vec::new();
        let mut steps = Vec::new();
        let mut budget = Budget::default();
        let mut size = watched.memory();
        for (position, (spec, arguments)) in self.commands.iter().enumerate() {
            size += arguments.parsed_size() + size_of::<Write>();
            let work = parse(spec, &Call { arguments, ..*call }, &mut budget);
            if let Some(refusal) = &budget.refusal {
                return Err(discarded(refusal));
            }
            match work {
                // Abort the whole transaction, because its other commands may rely on the lock that
                // the script checks.
                Work::Done(error) if spec.name.starts_with("eval") => {
                    return Err(discarded(&error));
                }
                Work::Done(reply) => {
                    let reply_space = budget.reply_space.checked_sub(reply.size());
                    budget.reply_space = reply_space.ok_or_else(|| discarded(&too_large()))?;
                    size += reply.size();
                    own.push((position, reply));
                }
                Work::Read(read) => steps.push(Write::Read(read)),
                Work::Write(write) => steps.push(write),
                _ => {}
            }
        }
        let watched = watched.keys.into_iter().collect();
        let only_reads = steps.iter().map(|step| match step {
            Write::Read(read) => Some(read.clone()),
            _ => None,
        });
        let work = match only_reads.collect() {
            Some(reads) => Work::Read(Read::Transaction(watched, reads)),
            None => Work::Write(Write::Transaction {
                watched,
                steps,
                script: None,
            }),
        };
        Ok(Step { work, own, size })
    }
}

//! The order in which commands were applied, for checking the history of any state machine.
//!
//! Every member applies every command, so the same command is seen many times. Its first
//! application on any node fixes its position and its result, and all later ones must have the same
//! result.

use std::collections::{BTreeMap, BTreeSet};

use raft_replica::{Outcome, SessionId, Shape};
use serde::Serialize;

use super::failure::Promise;
use super::versions::as_old_binary;

#[derive(Default)]
pub(crate) struct AppliedCommands {
    results: Vec<Vec<u8>>,
    /// The index in `results` of each command, by its session and sequence number.
    positions: BTreeMap<(SessionId, u64), usize>,
    /// The positions of the commands that were applied after a later one of their session.
    pub(crate) overtaken: BTreeSet<usize>,
}

impl AppliedCommands {
    /// The encoded results, in the order in which their commands were first applied.
    pub(crate) fn results(&self) -> &[Vec<u8>] {
        &self.results
    }

    /// Records the commands that a member has applied. Fails if one of them had a different result
    /// before.
    pub(crate) fn record<A: Serialize>(
        &mut self,
        outcomes: &[Outcome<A>],
    ) -> Result<(), (Promise, String)> {
        for outcome in outcomes {
            if let Outcome::Answered {
                session,
                number,
                answer,
            } = outcome
            {
                self.insert((*session, *number), encode_result(answer)?)?;
            }
        }
        Ok(())
    }

    fn insert(
        &mut self,
        command: (SessionId, u64),
        result: Vec<u8>,
    ) -> Result<(), (Promise, String)> {
        let position = *self.positions.entry(command).or_insert(self.results.len());
        match self.results.get(position) {
            None => {
                let mut later = self.positions.range(command..=(command.0, u64::MAX));
                self.overtaken.extend(later.nth(1).map(|_| position));
                self.results.push(result);
            }
            Some(first) if *first == result => {}
            Some(_) => {
                let text = format!(
                    "two results of command {position} differ, either between nodes or because it was applied twice"
                );
                return Err((Promise::ExactlyOnce, text));
            }
        }
        Ok(())
    }
}

/// Encodes a result so that it can be compared, because its type need not implement `PartialEq`.
/// The order of a map does not count.
pub(crate) fn encode_result(result: &impl Serialize) -> Result<Vec<u8>, (Promise, String)> {
    let shape = as_old_binary(|| Shape::of(result))
        .map_err(|error| (Promise::Answers, error.to_string()))?;
    Ok(shape.to_string().into_bytes())
}

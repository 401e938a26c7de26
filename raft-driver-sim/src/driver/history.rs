//! The requests of a run and their replies.
//!
//! Each write appends its own id to a list, so the longest list that was read gives the order of
//! the writes, and the length of any other list gives the place of its read. That leaves only one
//! order for the linearizability checker to try.

use core::fmt;
use std::collections::{BTreeMap, BTreeSet};

use super::{Operation, Reply, Request, Totals};
use crate::linearizable::{self, linearizable};
use crate::time::Time;

#[derive(Clone, PartialEq, Eq)]
pub(super) enum Asked {
    Request(Request),
    Operation(Operation),
}

impl Asked {
    /// The number that a write appends.
    fn number(&self) -> Option<u64> {
        match self {
            Asked::Request(Request::Append(number))
            | Asked::Operation(Operation::AppendLarge { number, .. }) => Some(*number),
            _ => None,
        }
    }

    fn needs_reply(&self) -> bool {
        match self {
            Asked::Request(_) => true,
            Asked::Operation(operation) => operation.needs_reply(),
        }
    }
}

impl From<Request> for Asked {
    fn from(request: Request) -> Self {
        Asked::Request(request)
    }
}

impl From<Operation> for Asked {
    fn from(operation: Operation) -> Self {
        Asked::Operation(operation)
    }
}

impl fmt::Display for Asked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Asked::Request(request) => write!(f, "the request {request:?}"),
            Asked::Operation(operation) => write!(f, "the request {operation:?}"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// No reply has arrived. Unless the call is open, its node has crashed.
    Pending,
    Done(Time),
    /// A read has returned this many numbers.
    Read(Time, usize),
    NoEffect,
    Unknown,
}

pub(super) struct Call {
    node: usize,
    asked: Asked,
    pub(super) called: Time,
    outcome: Outcome,
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} to node {} at {} s",
            self.asked, self.node, self.called
        )
    }
}

#[derive(Default)]
pub(super) struct History {
    /// The index of a call is its id.
    calls: Vec<Call>,
    /// The calls that still need a reply.
    open: BTreeSet<usize>,
    longest: Vec<u64>,
    /// The place of each number in `longest`.
    places: BTreeMap<u64, usize>,
}

impl History {
    pub(super) fn next_id(&self) -> u64 {
        self.calls.len() as u64
    }

    pub(super) fn submit(&mut self, node: usize, asked: Asked, called: Time) -> u64 {
        let id = self.next_id();
        if asked.needs_reply() {
            self.open.insert(self.calls.len());
        }
        self.calls.push(Call {
            node,
            asked,
            called,
            outcome: Outcome::Pending,
        });
        id
    }

    /// The driver does not offer this operation.
    pub(super) fn withdraw(&mut self, id: u64) {
        self.open.remove(&(id as usize));
        self.calls[id as usize].outcome = Outcome::NoEffect;
    }

    /// The nodes that were ever asked to pause their candidacy.
    pub(super) fn paused(&self) -> BTreeSet<usize> {
        let pauses = self
            .calls
            .iter()
            .filter(|call| call.asked == Operation::Pause.into());
        pauses.map(|call| call.node).collect()
    }

    /// Whether a change of address from the id `first` on was acknowledged.
    pub(super) fn has_set_address(&self, first: u64) -> bool {
        self.calls[first as usize..].iter().any(|call| {
            matches!(call.asked, Asked::Operation(Operation::SetAddress(..)))
                && matches!(call.outcome, Outcome::Done(_))
        })
    }

    pub(super) fn crashed(&mut self, node: usize) {
        self.open.retain(|index| self.calls[*index].node != node);
    }

    pub(super) fn oldest_open(&self) -> Option<&Call> {
        self.open.first().map(|index| &self.calls[*index])
    }

    /// The nodes that have served a read since the last acknowledged write. `None` if no write from
    /// the id `first` on was acknowledged.
    pub(super) fn readers_of_last_write(&self, first: u64) -> Option<Vec<usize>> {
        let calls = &self.calls[first as usize..];
        let is_write =
            |call: &Call| call.asked.number().is_some() && matches!(call.outcome, Outcome::Done(_));
        let write = calls.iter().rposition(is_write)?;
        let reads = calls[write..]
            .iter()
            .filter(|call| matches!(call.outcome, Outcome::Read(..)));
        Some(reads.map(|call| call.node).collect())
    }

    pub(super) fn reply(
        &mut self,
        node: usize,
        id: u64,
        reply: Reply,
        now: Time,
        totals: &mut Totals,
    ) -> Result<(), String> {
        let index = id as usize;
        let call = self.calls.get(index).filter(|call| call.node == node);
        let call = call.ok_or_else(|| {
            format!("node {node} replies to the id {id}, which none of its requests had")
        })?;
        if !call.asked.needs_reply() {
            return Err(format!("{call} gets a reply, although it needs none"));
        }
        if !self.open.remove(&index) {
            return Err(format!("{call} gets a second reply"));
        }
        self.calls[index].outcome = match (&call.asked, reply) {
            (Asked::Request(Request::Read), Reply::List(list)) => {
                totals.reads += 1;
                self.merge(&list)
                    .map_err(|error| format!("{} {error}", self.calls[index]))?;
                Outcome::Read(now, list.len())
            }
            (Asked::Request(Request::Read), Reply::Done) | (_, Reply::List(_)) => {
                return Err(format!(
                    "{call} gets the wrong kind of reply: a read needs `List`, and any other request `Done`"
                ));
            }
            (asked, Reply::Done) if asked.number().is_some() => {
                totals.writes += 1;
                Outcome::Done(now)
            }
            (_, Reply::Done) => {
                totals.changes += 1;
                Outcome::Done(now)
            }
            (_, Reply::NoEffect) => Outcome::NoEffect,
            (_, Reply::Unknown) => {
                totals.unknown += 1;
                Outcome::Unknown
            }
        };
        Ok(())
    }

    /// Checks that a list agrees with all earlier ones, and keeps it if it is the longest.
    fn merge(&mut self, list: &[u64]) -> Result<(), String> {
        if let Some(place) = list
            .iter()
            .zip(&self.longest)
            .position(|(new, old)| new != old)
        {
            let new = list[place];
            let old = self.longest[place];
            return Err(format!(
                "reads {new} at index {place} of the list, where an earlier read had {old}"
            ));
        }
        for (place, &number) in list.iter().enumerate().skip(self.longest.len()) {
            if self
                .calls
                .get(number as usize)
                .is_none_or(|call| call.asked.number() != Some(number))
            {
                return Err(format!("reads {number}, which nobody has written"));
            }
            if self.places.insert(number, place).is_some() {
                return Err(format!(
                    "reads {number} twice, so a write was applied twice"
                ));
            }
            self.longest.push(number);
        }
        Ok(())
    }

    /// Checks that the history is linearizable, and that no write with the reply `NoEffect` was
    /// applied.
    pub(super) fn check_order(&self) -> Result<(), String> {
        // A read of n numbers sorts before the write at index n. Acknowledged writes that no read
        // has seen come last.
        let mut order: Vec<((usize, bool), &Call, Option<Time>)> = Vec::new();
        for (id, call) in (0..).zip(&self.calls) {
            let (place, replied) = match (call.outcome, self.places.get(&id)) {
                (Outcome::NoEffect, Some(_)) => {
                    return Err(format!(
                        "{call} was applied, although its reply was `NoEffect`"
                    ));
                }
                (Outcome::Read(time, length), _) => ((length, false), Some(time)),
                (Outcome::Done(time), Some(place)) => ((*place, true), Some(time)),
                (Outcome::Done(time), None) if call.asked.number().is_some() => {
                    ((usize::MAX, true), Some(time))
                }
                (_, Some(place)) => ((*place, true), None),
                (_, None) => continue,
            };
            order.push((place, call, replied));
        }
        // The sort is stable, so calls with the same place stay in the order in which they began.
        order.sort_by_key(|(place, ..)| *place);
        let operation = |(rank, (_, call, replied)): (usize, &(_, &Call, Option<Time>))| {
            linearizable::Operation {
                input: rank,
                called: call.called,
                answer: replied.map(|time| ((), time)),
            }
        };
        let operations: Vec<_> = order.iter().enumerate().map(operation).collect();
        let order_holds = linearizable(0, &operations, |next, rank, _| {
            (next == rank).then_some(next + 1)
        });
        order_holds.map_err(|error| {
            let (_, earlier, replied) = order[error.operation];
            let later = order
                .iter()
                .find(|(_, call, _)| Some(call.called) > replied);
            let later = later.map_or_else(
                || "a later request".to_owned(),
                |(_, call, _)| call.to_string(),
            );
            format!(
                "the history is not linearizable: {earlier} had its reply before {later} began, \
                 but the list shows the opposite order"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a history in which each request has its reply before the next begins.
    fn check(calls: &[(Request, Reply)]) -> Result<(), String> {
        let mut history = History::default();
        for (request, reply) in calls {
            let time = Time::from_nanos(history.next_id() * 2);
            let id = history.submit(0, request.clone().into(), time);
            history.reply(
                0,
                id,
                reply.clone(),
                Time::from_nanos(id * 2 + 1),
                &mut Totals::default(),
            )?;
        }
        history.check_order()
    }

    fn write(id: u64, reply: Reply) -> (Request, Reply) {
        (Request::Append(id), reply)
    }

    fn read(list: &[u64]) -> (Request, Reply) {
        (Request::Read, Reply::List(list.to_vec()))
    }

    #[test]
    fn a_write_with_an_unknown_outcome_may_be_applied_late_or_never() {
        let calls = [
            write(0, Reply::Unknown),
            write(1, Reply::Unknown),
            write(2, Reply::Done),
            read(&[2]),
            read(&[2, 0]),
        ];
        assert_eq!(check(&calls), Ok(()));
    }

    #[test]
    fn each_violation_is_named() {
        let done = |id| write(id, Reply::Done);
        for (calls, expected) in [
            (vec![done(0), read(&[])], "not linearizable"),
            (vec![done(0), done(1), read(&[1, 0])], "not linearizable"),
            (
                vec![write(0, Reply::Unknown), read(&[0]), read(&[])],
                "not linearizable",
            ),
            (
                vec![done(0), done(1), read(&[0, 1]), read(&[1])],
                "where an earlier read had 0",
            ),
            (vec![done(0), read(&[0, 0])], "applied twice"),
            (vec![read(&[0])], "nobody has written"),
            (
                vec![write(0, Reply::NoEffect), read(&[0])],
                "its reply was `NoEffect`",
            ),
            (vec![(Request::Read, Reply::Done)], "wrong kind of reply"),
        ] {
            let error = check(&calls).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}

//! A linearizability checker. See [`linearizable`].

use core::fmt;
use core::hash::{Hash, Hasher};
use std::collections::HashSet;
use std::hash::DefaultHasher;

use crate::time::Time;

/// An operation of a client on a shared object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Operation<I, O> {
    /// The request.
    pub input: I,
    /// When the request was sent.
    pub called: Time,
    /// The response, and when it arrived. Without a response, the operation may have taken effect
    /// at any later time, or not at all.
    pub answer: Option<(O, Time)>,
}

/// Checks that a history is linearizable: that some order of the operations explains all responses,
/// and has each operation take effect between its call and its response.
///
/// `step` applies an operation to a state. It returns the next state, or `None` if the operation
/// would have had a different response. The operations may be listed in any order, but the check is
/// fastest if that is close to the order in which they took effect, such as the order of their
/// responses. Check independent objects, such as the keys of a store, separately, because the time
/// grows with the number of concurrent operations.
///
/// ```
/// use raft_driver_sim::{Operation, Time, linearizable};
///
/// // A register that is written and read.
/// let step = |value: &u32, write: &Option<u32>, read: Option<&u32>| match write {
///     Some(written) => Some(*written),
///     None => read.is_none_or(|read| read == value).then_some(*value),
/// };
/// let operation = |input, called, output, answered| Operation {
///     input,
///     called: Time::from_nanos(called),
///     answer: Some((output, Time::from_nanos(answered))),
/// };
/// let write = operation(Some(7), 10, 0, 50);
/// // While the write runs, one reader sees it. A later one must see it, too.
/// let seen = operation(None, 20, 7, 30);
/// assert!(linearizable(0, &[write, seen, operation(None, 31, 7, 40)], step).is_ok());
/// let error = linearizable(0, &[write, seen, operation(None, 31, 0, 40)], step).unwrap_err();
/// assert_eq!(error.operation, 2);
/// ```
///
/// # Errors
///
/// [`NotLinearizable`] if there is no such order.
pub fn linearizable<S: Clone + Hash, I, O>(
    initial: S,
    operations: &[Operation<I, O>],
    mut step: impl FnMut(&S, &I, Option<&O>) -> Option<S>,
) -> Result<(), NotLinearizable> {
    let responded_at = |index: usize| operations[index].answer.as_ref().map(|(_, at)| *at);
    let mut by_response: Vec<(Time, usize)> = (0..operations.len())
        .filter_map(|index| Some((responded_at(index)?, index)))
        .collect();
    by_response.sort_unstable();

    // Wing and Gong's depth-first search. Each stack frame holds a state, and tracks which
    // operations have been tried from it.
    let mut done = vec![false; operations.len()];
    let mut stack = vec![Frame {
        state: initial,
        ran: None,
        set: 0,
        start: 0,
        responses: 0,
        next: 0,
    }];
    // Lowe's optimization: explore each combination of completed operations and state only once.
    let mut seen = HashSet::new();
    let mut furthest = (0, 0);
    while let Some(frame) = stack.last_mut() {
        let responses = by_response[frame.responses..].iter();
        frame.responses += responses.take_while(|(_, index)| done[*index]).count();
        let Some((due, first)) = by_response.get(frame.responses) else {
            return Ok(());
        };
        furthest = furthest.max((frame.responses, *first));
        // Any operation that was called before the earliest unexplained response may take effect
        // next.
        frame.start += done[frame.start..].iter().take_while(|done| **done).count();
        let mut untried = frame.next.max(frame.start)..operations.len();
        let can_run = |index: &usize| !done[*index] && operations[*index].called <= *due;
        let Some(index) = untried.find(can_run) else {
            if let Some(ran) = stack.pop().and_then(|frame| frame.ran) {
                done[ran] = false;
            }
            continue;
        };
        frame.next = index + 1;
        let Operation { input, answer, .. } = &operations[index];
        let output = answer.as_ref().map(|(output, _)| output);
        let Some(state) = step(&frame.state, input, output) else {
            continue;
        };
        let set = frame.set ^ hash(&index);
        if seen.insert(hash(&(set, &state))) {
            done[index] = true;
            let start = frame.start;
            let responses = frame.responses;
            stack.push(Frame {
                state,
                ran: Some(index),
                set,
                start,
                responses,
                next: 0,
            });
        }
    }
    Err(NotLinearizable {
        operation: furthest.1,
    })
}

/// A stack frame of the search.
struct Frame<S> {
    state: S,
    /// The operation that led here.
    ran: Option<usize>,
    /// The hash of the set of completed operations.
    set: u64,
    /// All operations before this index are completed.
    start: usize,
    /// How many of the earliest responses are explained.
    responses: usize,
    /// The next operation to try.
    next: usize,
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// No order of the operations explains all responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotLinearizable {
    /// The index of the first operation whose response cannot be explained.
    pub operation: usize,
}

impl fmt::Display for NotLinearizable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "no order of the operations explains the response to operation {}",
            self.operation
        )
    }
}

impl std::error::Error for NotLinearizable {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::{Random, Stream};

    type Access = Operation<Option<u64>, u64>;

    fn step(value: &u64, write: &Option<u64>, read: Option<&u64>) -> Option<u64> {
        match write {
            Some(written) => Some(*written),
            None => read.is_none_or(|read| read == value).then_some(*value),
        }
    }

    /// Up to seven operations at random times on a register.
    fn random_history(random: &mut Random) -> Vec<Access> {
        let access = |random: &mut Random| {
            let called = random.below(20);
            let responded = called + random.below(12);
            let answer =
                (random.below(8) > 0).then(|| (random.below(3), Time::from_nanos(responded)));
            Operation {
                input: (random.below(2) == 0).then(|| random.below(3)),
                called: Time::from_nanos(called),
                answer,
            }
        };
        (0..random.below(8)).map(|_| access(random)).collect()
    }

    /// Tries all orders, one operation after another.
    fn can_explain(value: u64, left: &[Access]) -> bool {
        let responses = left
            .iter()
            .filter_map(|operation| Some(operation.answer?.1));
        let Some(due) = responses.min() else {
            return true;
        };
        (0..left.len()).any(|index| {
            let mut rest = left.to_vec();
            let next = rest.remove(index);
            let output = next.answer.map(|(output, _)| output);
            let value = step(&value, &next.input, output.as_ref());
            next.called <= due && value.is_some_and(|value| can_explain(value, &rest))
        })
    }

    #[test]
    fn it_agrees_with_a_search_of_all_orders() {
        let mut random = Random::new(1, Stream::Script);
        let mut explained = 0;
        for _ in 0..3_000 {
            let history = random_history(&mut random);
            let expected = can_explain(0, &history);
            assert_eq!(
                linearizable(0, &history, step).is_ok(),
                expected,
                "{history:?}"
            );
            explained += u32::from(expected);
        }
        assert!((500..2_500).contains(&explained), "{explained}");
    }

    #[test]
    #[ignore = "slow: .ci/run runs it"]
    fn a_stale_read_is_found_in_a_long_history_in_ci() {
        let mut history: Vec<Access> = Vec::new();
        // Each value is written by one client, and read by five at once.
        for round in 0..500 {
            for reader in 0..6 {
                history.push(Operation {
                    input: (reader == 0).then_some(round),
                    called: Time::from_nanos(100 * round + reader),
                    answer: Some((round, Time::from_nanos(100 * round + 50 + reader))),
                });
            }
        }
        assert_eq!(linearizable(0, &history, step), Ok(()));
        let stale = 6 * 300 + 5;
        history[stale].answer = Some((298, Time::from_nanos(30_060)));
        assert_eq!(
            linearizable(0, &history, step),
            Err(NotLinearizable { operation: stale })
        );
    }
}

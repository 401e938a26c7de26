//! Shrinks the counterexample of a random walk, in which most steps are irrelevant to the
//! violation.

use raft_core::Message;
use raft_core::message::AppendResult;

use super::run::{Effect, Run};
use super::step::{Input, Step};
use super::trace::Trace;

/// Removes ever smaller groups of steps, down to single steps, as long as the same invariant is
/// violated.
pub(super) fn shrink(mut best: Trace) -> Trace {
    let mut size = best.len();
    while size > 0 {
        let mut shorter = false;
        let mut from = 0;
        while from < best.len() {
            let to = best.len().min(from + size);
            let rest = best.steps[..from].iter().chain(&best.steps[to..]);
            match attempt(&best, rest) {
                Some(found) if found.len() < best.len() => {
                    best = found;
                    shorter = true;
                }
                _ => from = to,
            }
        }
        if !shorter || size > 1 {
            size /= 2;
        }
    }
    best
}

/// Executes those steps that are possible, and returns them if they violate the same invariant as
/// `wanted`. Removing an election lowers all later terms, so a message that is no longer sent is
/// replaced with the latest similar one.
fn attempt<'a>(wanted: &Trace, steps: impl Iterator<Item = &'a Step>) -> Option<Trace> {
    let mut run = Run::new(wanted.bounds).ok()?;
    let mut taken = Vec::new();
    let mut violation = None;
    for step in steps {
        let mut step = *step;
        let mut effect = run.take(&step);
        if effect == Ok(Effect::Impossible)
            && let Some(similar) = similar(&run, &step)
        {
            step = similar;
            effect = run.take(&step);
        }
        if !matches!(effect, Ok(Effect::Impossible | Effect::Nothing)) {
            taken.push(step);
        }
        if let Err(what) = effect {
            violation = Some(what);
            break;
        }
    }
    let dead_end = || Some(wanted.recovery().try_all(&run.rafts()).err()?.what);
    let violation = violation.or_else(dead_end)?;
    let invariant = |violation: &str| violation.split(':').next().map(str::to_owned);
    (invariant(&violation) == invariant(&wanted.violation)).then(|| Trace {
        steps: taken,
        violation,
        ..wanted.clone()
    })
}

/// The step with the latest similar message from the same sender.
fn similar(run: &Run, step: &Step) -> Option<Step> {
    let Input::Receive { from, message } = step.input else {
        return None;
    };
    let kind = |message: &Message| (message.kind(), is_positive(message));
    let received = run.received.get(usize::from(step.node))?.iter().rev();
    let mut similar = received.filter(|envelope| envelope.from == from);
    let similar = similar.find(|envelope| kind(&envelope.message) == kind(&message))?;
    let message = similar.message;
    let input = Input::Receive { from, message };
    Some(Step { input, ..*step })
}

fn is_positive(message: &Message) -> bool {
    match message {
        Message::RequestVoteResponse(response) => response.vote_granted,
        Message::RequestPreVoteResponse(response) => response.vote_granted,
        Message::HeartbeatResponse(response) => response.success,
        Message::RequestVote(request) => request.leadership_transfer,
        Message::AppendEntriesResponse(response) => {
            matches!(response.result, AppendResult::Matched { .. })
        }
        Message::RequestPreVote(_)
        | Message::Heartbeat(_)
        | Message::AppendEntries(_)
        | Message::TimeoutNow(_) => false,
    }
}

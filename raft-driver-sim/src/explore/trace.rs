//! Counterexamples: the steps that lead to a violation, in a form that can be printed, saved and
//! replayed.

use core::fmt;

use serde::{Deserialize, Serialize};

use super::ExploreError;
use super::bounds::Bounds;
use super::key::{Key, KeyRole};
use super::links::Links;
use super::messages::Envelope;
use super::recovery::Recovery;
use super::run::{Effect, Run};
use super::search::{Found, Search, pack, unpack};
use super::step::Step;
use super::store::Number;
use super::symmetry::Global;
use super::tables::Tables;
use super::transitions::{Interrupt, Taken, successors};

/// A counterexample: the steps from the initial state to a violation. It can be saved and loaded
/// with serde.
#[doc(alias = "counterexample")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trace {
    pub(super) bounds: Bounds,
    pub(super) steps: Vec<Step>,
    pub(super) violation: String,
    /// The links that work after the steps. `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) links: Option<Links>,
}

/// The result of a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replayed {
    /// A description of each step.
    pub lines: Vec<String>,
    /// A description of the violation, if the replay reproduced one.
    pub violation: Option<String>,
}

impl Trace {
    /// The bounds of the search that found the violation.
    pub fn bounds(&self) -> &Bounds {
        &self.bounds
    }

    /// The number of steps.
    pub fn len(&self) -> usize {
        self.steps.len()
    }

    /// Whether the trace has no steps, which means that the initial state is already a violation.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// A description of the violation.
    pub fn violation(&self) -> &str {
        &self.violation
    }

    /// The trace of a violation that a search found.
    ///
    /// The search permutes the node ids of every state. So this repeats the transitions with fixed
    /// ids, and then applies the permutation that yields the violating state. That matters because
    /// the order of a node's messages depends on the ids.
    pub(super) fn to(search: &Search, found: &Found) -> Trace {
        let mut tables = search.tables_mut();
        let mut state = tables.initial;
        let mut steps = Vec::new();
        for next in path(search, &tables, &found.state).iter().skip(1) {
            let Some((taken, reached)) = transition(&mut tables, &state, next) else {
                break;
            };
            steps.push(taken.step(&tables));
            state = reached;
        }
        let permutations = &tables.permutations;
        let reaches =
            |(number, _): &(usize, _)| permutations.renamed(*number, &state) == found.state;
        if let Some((_, image)) = permutations.images().enumerate().find(reaches) {
            steps = steps.iter().map(|step| step.renamed(image)).collect();
        }
        steps.extend(found.taken.map(|taken| taken.step(&tables)));
        let mut trace = Trace {
            bounds: tables.bounds,
            steps,
            violation: found.what.clone(),
            links: found.links,
        };
        if let Ok(Some(violation)) = trace.replay().map(|replayed| replayed.violation) {
            trace.violation = violation;
        }
        trace
    }

    /// The recoveries that must succeed after the steps.
    pub(super) fn recovery(&self) -> Recovery {
        let all = Links::all(self.bounds.nodes);
        Recovery::new(vec![self.links.unwrap_or(all)])
    }

    /// Replays and describes the steps, with the built-in checks. A [property of your
    /// own](super::explore_with) is not checked again.
    ///
    /// # Errors
    ///
    /// Returns [`ExploreError`] if the bounds are invalid or a step cannot be executed.
    pub fn replay(&self) -> Result<Replayed, ExploreError> {
        let mut run = Run::new(self.bounds)?;
        let mut lines = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            let before = run.keys.clone();
            let number = index + 1;
            let mut line = format!("{number:>3}. {step}");
            match run.take(step) {
                Err(violation) => {
                    lines.push(line);
                    let violation = Some(violation);
                    return Ok(Replayed { lines, violation });
                }
                Ok(Effect::Impossible) => return Err(ExploreError::Impossible { step: number }),
                Ok(Effect::Nothing) => {}
                Ok(Effect::Change { sent, .. }) => line += &changes(&before, &run.keys, &sent),
            }
            lines.push(line);
        }
        let dead_end = self.recovery().try_all(&run.rafts()).err();
        let violation = dead_end.map(|dead_end| dead_end.what);
        Ok(Replayed { lines, violation })
    }
}

/// The states from the first to `last`, as the search stored them.
fn path(search: &Search, tables: &Tables, last: &Global) -> Vec<Global> {
    let row = pack(last, &tables.bounds, search.store.width());
    let mut number = search.store.find(&row).unwrap_or(Number(0));
    let mut path = Vec::new();
    loop {
        let (row, from) = search.store.get(number);
        path.push(unpack(&row, &tables.bounds));
        if path.last() == Some(&tables.initial) {
            path.reverse();
            return path;
        }
        number = from;
    }
}

/// The transition from `state` to a state that equals `wanted` up to a permutation of the node ids.
fn transition(tables: &mut Tables, state: &Global, wanted: &Global) -> Option<(Taken, Global)> {
    loop {
        let mut found = None;
        let result = successors(tables, state, &mut |taken, next| {
            if found.is_none() && tables.permutations.canonical(next).0 == *wanted {
                found = Some((taken, *next));
            }
        });
        match result {
            Err(Interrupt::Missing { local, input }) => tables.fill(local, input).ok()?,
            Ok(()) | Err(Interrupt::Violation { .. }) => return found,
        }
    }
}

/// Describes each changed node and each new message on a line of its own.
fn changes(before: &[Key], after: &[Key], sent: &[Envelope]) -> String {
    let mut text = String::new();
    for (node, (before, after)) in before.iter().zip(after).enumerate() {
        if before != after {
            text += &format!("\n       node {node}: {after}");
        }
    }
    for Envelope { from, to, message } in sent {
        text += &format!("\n       sent {from} to {to}: {message:?}");
    }
    text
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term {}", self.term)?;
        if let Some(vote) = self.voted_for {
            write!(f, ", voted for {vote}")?;
        }
        if let Some(leader) = self.leader {
            write!(f, ", leader {leader} at round {}", self.round)?;
        }
        let ids = |mask: u8| Vec::from_iter((0..u8::BITS).filter(|id| mask >> id & 1 == 1));
        match &self.role {
            KeyRole::Follower { part_one: true } => f.write_str(", follower in part one")?,
            KeyRole::Follower { part_one: false } => f.write_str(", follower in part two")?,
            KeyRole::PreCandidate {
                granted,
                stood_back,
            } => write!(
                f,
                ", PreCandidate {{ granted by: {:?}, stood_back: {stood_back} }}",
                ids(*granted)
            )?,
            KeyRole::Candidate {
                granted,
                transfer,
                stopped,
            } => write!(
                f,
                ", Candidate {{ granted by: {:?}, transfer: {transfer}, stopped: {stopped} }}",
                ids(*granted)
            )?,
            role => write!(f, ", {role:?}")?,
        }
        let Some(log) = &self.log else {
            return Ok(());
        };
        let terms: Vec<u64> = log.entries.iter().map(|entry| entry.term.0).collect();
        write!(f, ", log of terms {terms:?} committed to {}", log.commit)
    }
}

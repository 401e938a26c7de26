//! Executes and checks one sequence of steps, for replays and random walks. Unlike a search, a run
//! uses no tables, so its length is unlimited.

use raft_core::{NodeId, Raft};

use super::ExploreError;
use super::bounds::Bounds;
use super::committed::Committed;
use super::facts;
use super::history::{History, contradiction};
use super::key::Key;
use super::local::{Local, Zero};
use super::messages::Envelope;
use super::outcome::{Outcome, QuorumEvents, Written};
use super::ranges::{covers, snapshot};
use super::step::{Input, Step};
use crate::conformance::Conformance;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// The step cannot be executed in this state, or exceeds the bounds.
    Impossible,
    Nothing,
    Change {
        quorum_events: QuorumEvents,
        /// The messages that were not sent before.
        sent: Vec<Envelope>,
    },
}

#[derive(Clone)]
pub(super) struct Run {
    pub(super) bounds: Bounds,
    pub(super) nodes: Vec<Local>,
    pub(super) keys: Vec<Key>,
    /// For each node, the distinct messages ever sent to it, oldest first.
    pub(super) received: Vec<Vec<Envelope>>,
    committed: Committed,
    conformance: Conformance,
}

impl Run {
    /// A run of new nodes.
    pub(super) fn new(bounds: Bounds) -> Result<Run, ExploreError> {
        let nodes = Local::all(&bounds, true)?;
        Ok(Run {
            bounds,
            keys: nodes.iter().map(Local::key).collect(),
            received: vec![Vec::new(); nodes.len()],
            committed: Committed::default(),
            conformance: Conformance::new(nodes.len(), nodes[0].raft.state().membership()),
            nodes,
        })
    }

    pub(super) fn rafts(&self) -> Vec<Raft<Zero>> {
        self.nodes.iter().map(|node| node.raft.clone()).collect()
    }

    /// Executes a step. The error describes the invariant that it violates.
    pub(super) fn take(&mut self, step: &Step) -> Result<Effect, String> {
        let node = usize::from(step.node);
        if !self.is_possible(step) {
            return Ok(Effect::Impossible);
        }
        let crashes = step.input.restarts() || step.crash.is_some();
        let bounds = Bounds {
            crashes: self.bounds.crashes && crashes,
            ..self.bounds
        };
        let outcomes = self.nodes[node].outcomes(&step.input, &bounds)?;
        let wanted = |outcome: &Outcome| outcome.crash == step.crash;
        let Some(outcome) = outcomes.into_iter().find(wanted) else {
            return Ok(Effect::Impossible);
        };
        for record in &outcome.journal {
            let checked = record.check(&mut self.conformance, NodeId(step.node.into()));
            checked.map_err(|mismatch| format!("Specification: {mismatch}"))?;
        }
        let mut sent = Vec::new();
        for (to, message) in outcome.sent {
            let from = step.node;
            self.send(Envelope { from, to, message }, &mut sent)?;
        }
        let key = outcome.local.key();
        let same_log = || {
            let [before, after] = [&self.nodes[node], &outcome.local].map(|node| node.raft.state());
            before.log().is_none() || before == after
        };
        if sent.is_empty() && key == self.keys[node] && same_log() {
            return Ok(Effect::Nothing);
        }
        self.nodes[node] = outcome.local;
        self.keys[node] = key;
        let quorum_events = outcome.quorum_events;
        let written = outcome.written;
        if written != Written::default() || quorum_events.gained.is_some() {
            let keys = self.keys.iter();
            self.committed = self.committed.check(keys, node, &quorum_events, &written)?;
        }
        if quorum_events != QuorumEvents::default() {
            let history = History {
                nodes: self.keys.iter().collect(),
                sent: self.received.concat(),
            };
            history.check(node, &quorum_events)?;
        }
        Ok(Effect::Change {
            quorum_events,
            sent,
        })
    }

    /// Whether the node exists and, if the step delivers a message, whether that message was sent.
    /// A fact must be true.
    fn is_possible(&self, step: &Step) -> bool {
        let Some(received) = self.received.get(usize::from(step.node)) else {
            return false;
        };
        let (from, message) = match step.input {
            Input::Receive { from, message } => (from, message),
            Input::Snapshot { .. } => {
                let offers = |sent: &Envelope| snapshot(&sent.message) == Some(step.input);
                return received.iter().any(offers);
            }
            Input::RaiseTerm(_) | Input::LearnCommit(..) => {
                return facts::is_true(step.input, self.keys.iter());
            }
            _ => return true,
        };
        let stands = |sent: &Envelope| sent.message == message || covers(&sent.message, &message);
        received
            .iter()
            .any(|sent| sent.from == from && stands(sent))
    }

    fn send(&mut self, envelope: Envelope, new: &mut Vec<Envelope>) -> Result<(), String> {
        let to = usize::from(envelope.to);
        if self.received[to].contains(&envelope) {
            return Ok(());
        }
        let mut sent = self.received.iter().flatten();
        if let Some(other) = sent.find(|other| envelope.contradicts(other)) {
            return Err(contradiction(&envelope, other));
        }
        self.received[to].push(envelope);
        new.push(envelope);
        Ok(())
    }
}

//! Records the actions of a run for `spec/proof/sample.py`, which repeats them with the prover's
//! own formulas.
//!
//! A correct run cannot show that a guard here is too weak. So each action is followed by variants
//! of recent ones, with the verdict of the guards.

use core::mem::{Discriminant, discriminant};
use std::collections::HashMap;

use raft_core::{LogIndex, NodeId};
use serde_json::{Value, json};

use super::Conformance;
use super::actions::{Action, check};
use super::logs::{EMPTY, Log};
use super::state::{Role, Spec};
use crate::random::Random;

/// How many variants are tried after each action.
const VARIANTS_PER_ACTION: usize = 32;
/// How many variants of one kind are certain to be recorded.
const RECORDED_VERDICTS: u64 = 4;

/// The name of a variant, its verdict, and whether it compares two entries that differ only in
/// their terms.
type Kind = (Discriminant<Action>, Option<&'static str>, bool);

#[derive(Clone, Debug)]
pub(super) struct Sample {
    random: Random,
    /// The latest action of each name.
    latest: Vec<(NodeId, Action)>,
    verdicts: HashMap<Kind, u64>,
    lines: Vec<Value>,
}

impl Conformance {
    /// Starts to record. No action may have been taken yet.
    pub(crate) fn start_sample(&mut self, random: Random) {
        let voters = self.spec.logs.config(EMPTY).members.voters;
        // These actions are rare, so their variants do not wait for the first real one.
        let entry = EMPTY;
        let own = EMPTY;
        let quorum = voters;
        let rare = [
            Action::LearnCommit { entry, own },
            Action::ConfirmRead { read: 0, quorum },
        ];
        self.sample = Some(Box::new(Sample {
            random,
            latest: rare.map(|action| (NodeId(0), action)).into(),
            verdicts: HashMap::new(),
            lines: vec![json!({ "nodes": self.drivers.len(), "voters": voters })],
        }));
    }

    /// The record: the cluster, and then each action.
    pub(crate) fn sample(&self) -> &[Value] {
        self.sample.as_ref().map_or(&[], |sample| &sample.lines)
    }
}

impl Sample {
    /// Records an action that was taken, and the part of the state that it may have changed.
    pub(super) fn record(&mut self, spec: &Spec, id: NodeId, action: &Action) {
        self.lines.push(json!({
            "node": id,
            "action": action,
            "after": spec.node(id),
            "terms": spec.logs.branches,
            "applied": spec.applied,
            "lost": spec.lost,
        }));
        let kind = discriminant(action);
        self.latest.retain(|entry| discriminant(&entry.1) != kind);
        self.latest.push((id, *action));
    }

    /// Records the verdicts on variants of the latest actions.
    pub(super) fn try_variants(&mut self, spec: &Spec) {
        for _ in 0..VARIANTS_PER_ACTION {
            let Some(&(id, action)) = self.random.pick(&self.latest) else {
                return;
            };
            let (id, action) = self.vary(spec, id, action);
            let refused = check(spec, id, &action).err();
            let kind = (discriminant(&action), refused, compares_terms(&action));
            let seen = self.verdicts.entry(kind);
            let seen = seen.and_modify(|count| *count += 1).or_insert(1_u64);
            // Every rare verdict is recorded, and ever fewer of a frequent one.
            if self.random.below(*seen) < RECORDED_VERDICTS {
                self.lines
                    .push(json!({ "node": id, "action": action, "refused": refused }));
            }
        }
    }

    /// Replaces about half of the parameters with values that matter to some node, most often the
    /// one that acts.
    fn vary(&mut self, spec: &Spec, id: NodeId, action: Action) -> (NodeId, Action) {
        let nodes = spec.nodes.len() as u64;
        let other = NodeId(self.random.below(nodes));
        let leaders = (0..nodes).map(NodeId);
        let leader = self
            .random
            .pick(leaders.filter(|id| spec.node(*id).role == Role::Leader));
        let id = [id, other, leader.unwrap_or(id)][self.random.below(3) as usize];
        let owner = [id, id, other][self.random.below(3) as usize];
        let log = self.some_log(spec, owner);
        let mut varied = json!(action);
        for (name, value) in varied.as_object_mut().into_iter().flatten() {
            let keeps = self.random.below(2) == 0;
            match name.as_str() {
                // The checker forgets a read that has ended, so this is one in progress, or one
                // that never begins.
                "read" => *value = json!(spec.reads.keys().next().filter(|_| keeps).unwrap_or(&0)),
                "name" => {}
                _ if keeps => {}
                "candidate" => *value = json!(self.random.below(nodes)),
                "term" => *value = json!(spec.node(owner).term.0 + self.random.below(4) / 3),
                "through" => *value = json!(log.index),
                "quorum" => *value = json!(self.random.below(1 << nodes)),
                "members" => value["voters"] = json!(self.random.below(1 << nodes)),
                _ => *value = json!(log),
            }
        }
        let mut action = serde_json::from_value(varied).expect("the parameters have their types");
        if let Action::AppendCommands { entry } | Action::ChangeMembers { entry, .. } = &mut action
        {
            let node = spec.node(id);
            entry.index = LogIndex(node.log.index.0 + self.random.below(3));
            entry.term = [entry.term, node.term][self.random.below(2) as usize];
        }
        self.vary_branch(spec, id, &mut action);
        (id, action)
    }

    /// Sometimes lets the action compare an entry of the node with one at the same index on another
    /// branch.
    fn vary_branch(&mut self, spec: &Spec, id: NodeId, action: &mut Action) {
        let mine = self.some_log(spec, id);
        let branches = spec.logs.branches.values();
        let rivals = branches.filter_map(|branch| spec.logs.at(branch.latest_log, mine.index));
        let rival = self
            .random
            .pick(rivals.filter(|position| *position != mine));
        match (action, rival.filter(|_| self.random.below(2) == 0)) {
            (
                Action::ReceiveEntries {
                    previous,
                    entry,
                    own,
                },
                Some(rival),
            ) => {
                *previous = rival;
                *entry = rival;
                *own = mine;
            }
            (Action::LearnCommit { entry, own }, Some(rival)) => {
                *entry = rival;
                *own = mine;
            }
            _ => {}
        }
    }

    fn some_log(&mut self, spec: &Spec, id: NodeId) -> Log {
        let node = spec.node(id);
        let deleted = node.deleted.last().map_or(EMPTY, |deletion| deletion.0);
        let logs = [node.log, node.log, node.durable, node.commit, deleted];
        let log = logs[self.random.below(logs.len() as u64) as usize];
        let shorter = self.random.below(6).saturating_sub(3);
        let index = LogIndex(log.index.0.saturating_sub(shorter));
        spec.logs.at(log, index).unwrap_or(log)
    }
}

fn compares_terms(action: &Action) -> bool {
    let (Action::ReceiveEntries {
        previous: entry,
        own,
        ..
    }
    | Action::LearnCommit { entry, own }) = action
    else {
        return false;
    };
    entry.index == own.index && entry.term != own.term
}

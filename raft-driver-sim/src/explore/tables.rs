//! Memoizes the steps of local states. Many global states share a local state, so each local state
//! and message gets a number, and each step is executed only once.

use std::collections::HashMap;

use raft_core::Raft;

use super::bounds::Bounds;
use super::committed::Committed;
use super::facts;
use super::key::Key;
use super::local::{Local, Zero};
use super::messages::{Envelope, MAX_WORDS, MessageSet, Messages, insert};
use super::obsolete::Obsolete;
use super::outcome::{Outcome, QuorumEvents, Written};
use super::ranges::{is_carried, pieces, snapshot};
use super::step::{Crash, Input};
use super::symmetry::{Global, Permutations};
use super::{ExploreError, Options};

/// The effect of a step on a local state.
#[derive(Clone, Debug)]
pub(super) struct Transition {
    pub(super) local: u32,
    pub(super) sends: Box<[u32]>,
    /// Which piece was delivered, if the message covers several.
    pub(super) piece: u16,
    pub(super) crash: Option<Crash>,
    pub(super) quorum_events: QuorumEvents,
    pub(super) written: Written,
}

impl Transition {
    /// Whether two different pieces of one message have the same effect.
    fn equals(&self, other: &Transition) -> bool {
        self.piece != other.piece
            && (self.local, &self.sends) == (other.local, &other.sends)
            && (self.quorum_events, self.written) == (other.quorum_events, other.written)
    }
}

/// Why a step could not be added.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// The step violates an invariant. The number identifies the piece of the message that was
    /// delivered.
    Violation(String, u16),
    TooManyMessages,
}

impl From<String> for Failure {
    fn from(violation: String) -> Self {
        Failure::Violation(violation, 0)
    }
}

struct Entry {
    local: Local,
    key: Key,
    /// The numbers of the possible inputs, messages excluded.
    inputs: Vec<u32>,
    /// By the number of an input: 0 if unknown, otherwise the index of a list of transitions,
    /// plus 1.
    known: Vec<u32>,
    /// Messages that have no effect.
    inert: MessageSet,
    obsolete: Obsolete,
}

pub(super) struct Tables {
    pub(super) bounds: Bounds,
    forget: bool,
    /// The number of an input is its index here. The number of a message follows these.
    inputs: Vec<Input>,
    pub(super) messages: Messages,
    pub(super) permutations: Permutations,
    entries: Vec<Entry>,
    numbers: HashMap<Key, u32>,
    /// The first list is empty.
    lists: Vec<Box<[Transition]>>,
    pub(super) initial: Global,
}

impl Tables {
    pub(super) fn new(bounds: Bounds, options: &Options) -> Result<Tables, ExploreError> {
        let recovers = options.dead_ends || options.network.is_some();
        let first = Local::all(&bounds, recovers)?;
        let mut inputs = Input::without_messages(&bounds);
        if bounds.facts {
            inputs.extend(facts::all(&bounds));
        }
        let mut tables = Tables {
            bounds,
            forget: options.forget,
            inputs,
            messages: Messages::new(bounds.nodes),
            permutations: Permutations::new(bounds.nodes, options.symmetry),
            entries: Vec::new(),
            numbers: HashMap::new(),
            lists: vec![Box::default()],
            initial: Global {
                locals: [0; Bounds::MAX_NODES],
                committed: Committed(0),
                sent: [0; MAX_WORDS],
            },
        };
        for (node, local) in first.iter().enumerate() {
            let number = tables.enter(local.clone(), |_, image| {
                Ok(first[usize::from(image[node])].clone())
            });
            tables.initial.locals[node] = number.map_err(ExploreError::Start)?;
        }
        Ok(tables)
    }

    /// The number of local states.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    fn entry(&self, local: u32) -> &Entry {
        &self.entries[local as usize]
    }

    pub(super) fn local(&self, local: u32) -> &Local {
        &self.entry(local).local
    }

    pub(super) fn key(&self, local: u32) -> &Key {
        &self.entry(local).key
    }

    pub(super) fn rafts(&self, state: &Global) -> Vec<Raft<Zero>> {
        let nodes = state.locals[..self.bounds.nodes].iter();
        nodes
            .map(|local| self.entry(*local).local.raft.clone())
            .collect()
    }

    /// The numbers of the possible inputs, messages excluded.
    pub(super) fn inputs(&self, local: u32) -> &[u32] {
        &self.entry(local).inputs
    }

    /// Whether one of these inputs is a fact that does not hold in this state.
    pub(super) fn is_false(&self, input: u32, state: &Global) -> bool {
        let nodes = state.locals[..self.bounds.nodes].iter();
        let keys = nodes.map(|local| self.key(*local));
        self.inputs
            .get(input as usize)
            .is_some_and(|input| !facts::is_true(*input, keys))
    }

    /// The messages that have no effect, as far as known.
    pub(super) fn inert(&self, local: u32) -> &MessageSet {
        &self.entry(local).inert
    }

    pub(super) fn obsolete(&self, local: u32) -> &Obsolete {
        &self.entry(local).obsolete
    }

    #[cfg(test)]
    pub(super) fn obsolete_mut(&mut self, local: u32) -> &mut Obsolete {
        &mut self.entries[local as usize].obsolete
    }

    /// The local states to which the known steps lead.
    pub(super) fn next(&self, local: u32) -> impl Iterator<Item = u32> + '_ {
        let lists = self.entry(local).known.iter().filter(|list| **list != 0);
        lists.flat_map(|list| self.lists[*list as usize - 1].iter().map(|next| next.local))
    }

    /// Removes the obsolete messages, unless the search keeps them.
    pub(super) fn forget_obsolete(&self, state: &mut Global) {
        if self.forget {
            self.remove_obsolete(state);
        }
    }

    pub(super) fn remove_obsolete(&self, state: &mut Global) {
        let nodes = &state.locals[..self.bounds.nodes];
        for (word, set) in state.sent[..self.messages.words()].iter_mut().enumerate() {
            let nodes = nodes.iter().map(|local| self.obsolete(*local));
            *set &= Obsolete::useful(nodes, word);
        }
    }

    /// The number of the input that delivers a message.
    pub(super) fn message_number(&self, message: usize) -> u32 {
        (self.inputs.len() + message) as u32
    }

    /// The inputs that a number represents: a single input, or every piece of a message.
    pub(super) fn pieces(&self, number: u32) -> Vec<Input> {
        let number = number as usize;
        if let Some(input) = self.inputs.get(number) {
            return vec![*input];
        }
        let Envelope { from, message, .. } = self.messages.get(number - self.inputs.len());
        let pieces = pieces(&message).into_iter();
        let received = pieces.map(|message| Input::Receive { from, message });
        received.chain(snapshot(&message)).collect()
    }

    pub(super) fn piece(&self, number: u32, piece: u16) -> Input {
        self.pieces(number)[usize::from(piece)]
    }

    /// The effects of an input, if they are known.
    pub(super) fn look_up(&self, local: u32, input: u32) -> Option<&[Transition]> {
        match self.entry(local).known.get(input as usize) {
            None | Some(0) => None,
            Some(list) => Some(&self.lists[*list as usize - 1]),
        }
    }

    /// Executes a step without memoizing it.
    pub(super) fn outcomes(&self, local: u32, input: &Input) -> Result<Vec<Outcome>, String> {
        let mut outcomes = self.entry(local).local.outcomes(input, &self.bounds)?;
        for outcome in &mut outcomes {
            outcome.sent.retain(|(_, message)| is_carried(message));
        }
        Ok(outcomes)
    }

    /// Executes a step and memoizes its effects.
    pub(super) fn fill(&mut self, local: u32, number: u32) -> Result<(), Failure> {
        if self.look_up(local, number).is_some() {
            return Ok(());
        }
        let mut list: Vec<Transition> = Vec::new();
        for (piece, input) in self.pieces(number).into_iter().enumerate() {
            if !self.ignores(local, number, &input) {
                let filled = self.fill_piece(local, piece as u16, input, &mut list);
                filled.map_err(|failure| match failure {
                    Failure::Violation(what, _) => Failure::Violation(what, piece as u16),
                    Failure::TooManyMessages => failure,
                })?;
            }
        }
        self.remember(local, number as usize, list);
        Ok(())
    }

    fn ignores(&self, local: u32, number: u32, input: &Input) -> bool {
        let (Input::Receive { message, .. }, Some(whole)) =
            (input, (number as usize).checked_sub(self.inputs.len()))
        else {
            return false;
        };
        self.key(local)
            .ignores(message, &self.messages.get(whole).message)
    }

    fn fill_piece(
        &mut self,
        local: u32,
        piece: u16,
        input: Input,
        list: &mut Vec<Transition>,
    ) -> Result<(), Failure> {
        for (nth, outcome) in self.outcomes(local, &input)?.into_iter().enumerate() {
            let sends = self.enter_messages(self.key(local).me, &outcome)?;
            let next = self.enter(outcome.local, |tables, image| {
                let renamed = tables.renamed(local, image);
                let outcomes = tables.outcomes(renamed, &input.renamed(image))?;
                let same = outcomes.into_iter().nth(nth);
                same.map_or_else(|| Err(asymmetric(tables.key(local))), |same| Ok(same.local))
            })?;
            let transition = Transition {
                local: next,
                sends: sends.into(),
                piece,
                crash: outcome.crash,
                quorum_events: outcome.quorum_events,
                written: outcome.written,
            };
            let idle = next == local && transition.sends.is_empty();
            if !idle && !list.iter().any(|known| known.equals(&transition)) {
                list.push(transition);
            }
        }
        Ok(())
    }

    fn remember(&mut self, local: u32, number: usize, list: Vec<Transition>) {
        let entry = &mut self.entries[local as usize];
        if entry.known.len() <= number {
            entry.known.resize(number + 1, 0);
        }
        if list.is_empty() {
            entry.known[number] = 1;
            if let Some(message) = number.checked_sub(self.inputs.len()) {
                insert(&mut entry.inert, message);
            }
        } else {
            self.lists.push(list.into());
            entry.known[number] = self.lists.len() as u32;
        }
    }

    /// The numbers of the messages that a node sends.
    fn enter_messages(&mut self, from: u8, outcome: &Outcome) -> Result<Vec<u32>, Failure> {
        let known = self.messages.len();
        let mut numbers = Vec::new();
        for (to, message) in outcome.sent.iter().copied() {
            let entered = self.messages.enter(&Envelope { from, to, message });
            numbers.push(entered.ok_or(Failure::TooManyMessages)? as u32);
        }
        if self.messages.len() > known {
            self.permutations.add_messages(&self.messages);
            for Entry { key, obsolete, .. } in &mut self.entries {
                obsolete.extend(key, &self.messages, known, &self.bounds);
            }
        }
        Ok(numbers)
    }

    /// The number of the local state after the nodes were renamed.
    fn renamed(&self, local: u32, image: &[u8]) -> u32 {
        let number = self.permutations.images().position(|other| other == image);
        self.permutations.renamed_local(local, number.unwrap_or(0))
    }

    /// Returns the number of a local state. A new state is registered under every permutation of
    /// the node ids. `make` repeats the step with permuted ids, which also checks that the core
    /// behaves symmetrically.
    fn enter(
        &mut self,
        local: Local,
        make: impl Fn(&Tables, &[u8]) -> Result<Local, String>,
    ) -> Result<u32, String> {
        let key = local.key();
        if let Some(number) = self.numbers.get(&key) {
            return Ok(*number);
        }
        let first = self.entries.len();
        let mut orbit = Vec::new();
        let mut new: Vec<(Key, Local)> = Vec::new();
        for image in self.permutations.images() {
            let renamed = key.renamed(image);
            let known = new.iter().position(|(known, _)| *known == renamed);
            orbit.push((first + known.unwrap_or(new.len())) as u32);
            if known.is_none() {
                let local = make(self, image)?;
                if local.key() != renamed {
                    return Err(asymmetric(&key));
                }
                new.push((renamed, local));
            }
        }
        for (key, local) in new {
            self.push(local, key);
        }
        self.permutations.add_locals(first as u32, &orbit);
        Ok(orbit[0])
    }

    fn push(&mut self, local: Local, key: Key) {
        self.numbers.insert(key.clone(), self.entries.len() as u32);
        let mut obsolete = Obsolete::default();
        obsolete.extend(&key, &self.messages, 0, &self.bounds);
        let inputs = self.inputs.iter().enumerate();
        let possible = inputs.filter(|(_, input)| local.accepts(input, &self.bounds));
        self.entries.push(Entry {
            inputs: possible.map(|(number, _)| number as u32).collect(),
            local,
            key,
            known: Vec::new(),
            inert: [0; MAX_WORDS],
            obsolete,
        });
    }
}

fn asymmetric(key: &Key) -> String {
    format!("Symmetry: a node behaves differently when the nodes have other names, after {key:?}")
}

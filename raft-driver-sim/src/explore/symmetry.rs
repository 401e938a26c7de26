//! Symmetry reduction. Permuting the node ids of a state does not change its behaviour, so the
//! search stores only one representative of all states that differ only in their node ids.

use super::bounds::Bounds;
use super::committed::Committed;
use super::messages::{MAX_WORDS, MessageSet, Messages, insert, members};

/// A state of the cluster: the numbers of the nodes' local states, the last committed entry, and
/// the set of all messages ever sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Global {
    pub(super) locals: [u32; Bounds::MAX_NODES],
    pub(super) committed: Committed,
    pub(super) sent: MessageSet,
}

/// A permutation of the nodes.
struct Permutation {
    /// By node, its new name.
    image: Vec<u8>,
    /// By new name, the node.
    origin: Vec<usize>,
    /// By message, the renamed message.
    messages: Vec<u32>,
}

/// The permutations that the search uses: all, or only the identity. The identity is the first.
pub(super) struct Permutations {
    list: Vec<Permutation>,
    /// `local state * permutations + permutation`: the renamed local state.
    locals: Vec<u32>,
    /// Indexed by `second * permutations + first`: the composition of the two permutations.
    composed: Vec<u32>,
}

impl Permutations {
    pub(super) fn new(nodes: usize, all: bool) -> Permutations {
        let mut images = vec![(0..nodes as u8).collect()];
        if all {
            images.clear();
            permute(&mut Vec::new(), nodes as u8, &mut images);
        }
        let mut composed = Vec::new();
        for second in &images {
            for first in &images {
                let both: Vec<u8> = first
                    .iter()
                    .map(|node| second[usize::from(*node)])
                    .collect();
                let number = images.iter().position(|image| *image == both);
                composed.push(number.unwrap_or(0) as u32);
            }
        }
        let permutation = |image: Vec<u8>| {
            let mut origin = vec![0; nodes];
            for (node, name) in image.iter().enumerate() {
                origin[usize::from(*name)] = node;
            }
            Permutation {
                image,
                origin,
                messages: Vec::new(),
            }
        };
        Permutations {
            list: images.into_iter().map(permutation).collect(),
            locals: Vec::new(),
            composed,
        }
    }

    /// By permutation, the new names of the nodes.
    pub(super) fn images(&self) -> impl Iterator<Item = &[u8]> {
        self.list
            .iter()
            .map(|permutation| permutation.image.as_slice())
    }

    pub(super) fn renamed_local(&self, local: u32, permutation: usize) -> u32 {
        self.locals[local as usize * self.list.len() + permutation]
    }

    /// Adds new messages.
    pub(super) fn add_messages(&mut self, table: &Messages) {
        for Permutation {
            image, messages, ..
        } in &mut self.list
        {
            let new = messages.len()..table.len();
            messages.extend(new.map(|message| table.renamed(message, image) as u32));
        }
    }

    /// Registers new local states, numbered from `first`. `orbit` lists one of them under every
    /// permutation, which yields all of them.
    pub(super) fn add_locals(&mut self, first: u32, orbit: &[u32]) {
        let count = self.list.len();
        let end = orbit.iter().max().map_or(first, |last| last + 1);
        for local in first..end {
            let before = orbit.iter().position(|member| *member == local);
            let composed = (0..count).map(|next| next * count + before.unwrap_or(0));
            let images = composed.map(|both| orbit[self.composed[both] as usize]);
            self.locals.extend(images);
        }
    }

    /// The representative of all states that differ from `state` only in their node ids, and the
    /// number of these states.
    pub(super) fn canonical(&self, state: &Global) -> (Global, u32) {
        if self.list.len() == 1 {
            return (*state, 1);
        }
        let mut best = *state;
        let mut best_locals = [u32::MAX; Bounds::MAX_NODES];
        let mut same = 0;
        for permutation in 0..self.list.len() {
            let Some((locals, smaller)) = self.rename_locals(permutation, state, &best_locals)
            else {
                continue;
            };
            let sent = self.rename_sent(permutation, &state.sent);
            if smaller || sent < best.sent {
                best = Global {
                    locals,
                    sent,
                    ..*state
                };
                best_locals = locals;
                same = 1;
            } else if sent == best.sent {
                same += 1;
            }
        }
        (best, self.list.len() as u32 / same.max(1))
    }

    /// The renamed local states, and whether they are smaller than `best`. `None` if they are
    /// larger.
    #[inline]
    fn rename_locals(
        &self,
        permutation: usize,
        state: &Global,
        best: &[u32; Bounds::MAX_NODES],
    ) -> Option<([u32; Bounds::MAX_NODES], bool)> {
        let mut locals = [0; Bounds::MAX_NODES];
        let mut smaller = false;
        for (name, node) in self.list[permutation].origin.iter().enumerate() {
            locals[name] = self.renamed_local(state.locals[*node], permutation);
            if !smaller {
                if locals[name] > best[name] {
                    return None;
                }
                smaller = locals[name] < best[name];
            }
        }
        Some((locals, smaller))
    }

    /// The state with renamed nodes.
    pub(super) fn renamed(&self, permutation: usize, state: &Global) -> Global {
        let mut locals = [0; Bounds::MAX_NODES];
        for (name, node) in self.list[permutation].origin.iter().enumerate() {
            locals[name] = self.renamed_local(state.locals[*node], permutation);
        }
        let sent = self.rename_sent(permutation, &state.sent);
        Global {
            locals,
            sent,
            ..*state
        }
    }

    fn rename_sent(&self, permutation: usize, sent: &MessageSet) -> MessageSet {
        if permutation == 0 {
            return *sent;
        }
        let table = &self.list[permutation].messages;
        let mut renamed = [0; MAX_WORDS];
        for message in members(&sent[..table.len().div_ceil(64)]) {
            insert(&mut renamed, table[message] as usize);
        }
        renamed
    }
}

/// Adds all orders of the nodes that start with `start`, in ascending order.
fn permute(start: &mut Vec<u8>, nodes: u8, all: &mut Vec<Vec<u8>>) {
    if start.len() == usize::from(nodes) {
        all.push(start.clone());
    }
    for next in 0..nodes {
        if !start.contains(&next) {
            start.push(next);
            permute(start, nodes, all);
            start.pop();
        }
    }
}

//! A set of glob patterns that is matched against a text all at once.
//!
//! The patterns form a radix tree of their tokens, which is run as a nondeterministic automaton.
//! The work depends on the length of the text and on how many `*` it has passed, but not on the
//! number of patterns.

use crate::bytes::Bytes;
use crate::store::{Token, tokens};

/// The tokens after this many are replaced by `*`. This bounds the depth of the tree, and with it
/// the recursion.
const MAX_TOKENS: usize = 256;

/// A tree, or one of its subtrees. Every node but the root has a pattern or at least two children.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Trie {
    /// The tokens between the parent and this node. Empty only in the root.
    label: Vec<Token>,
    /// Ordered by the first token of their label, which differs.
    children: Vec<Trie>,
    /// The patterns that end here. There can be several, because tokens do not tell character
    /// classes apart.
    patterns: Vec<Bytes>,
}

impl Trie {
    pub(super) fn is_empty(&self) -> bool {
        self.children.is_empty() && self.patterns.is_empty()
    }

    /// Adds a pattern that is not in the set.
    pub(super) fn insert(&mut self, pattern: &Bytes) {
        let path = path(pattern);
        let mut node = self;
        let mut rest = &path[..];
        while let Some(&first) = rest.first() {
            let at = node.find(first).unwrap_or_else(|at| {
                let label = rest.to_vec();
                node.children.insert(at, Trie::labelled(label));
                at
            });
            node = &mut node.children[at];
            let common = node.label.iter().zip(rest).take_while(|(a, b)| a == b);
            let common = common.count();
            if common < node.label.len() {
                let upper = Trie::labelled(node.label.drain(..common).collect());
                let lower = std::mem::replace(node, upper);
                node.children = vec![lower];
            }
            rest = &rest[common..];
        }
        let (Ok(at) | Err(at)) = node.patterns.binary_search(pattern);
        node.patterns.insert(at, pattern.clone());
    }

    pub(super) fn remove(&mut self, pattern: &Bytes) {
        self.remove_at(&path(pattern), pattern);
    }

    fn remove_at(&mut self, path: &[Token], pattern: &Bytes) {
        let Some(&first) = path.first() else {
            return self.patterns.retain(|other| other != pattern);
        };
        let Ok(at) = self.find(first) else {
            return;
        };
        let child = &mut self.children[at];
        if let Some(rest) = path.strip_prefix(&child.label[..]) {
            child.remove_at(rest, pattern);
        }
        if child.patterns.is_empty() && child.children.len() <= 1 {
            match child.children.pop() {
                Some(mut only) => {
                    only.label = [&child.label[..], &only.label[..]].concat();
                    *child = only;
                }
                None => drop(self.children.remove(at)),
            }
        }
    }

    fn labelled(label: Vec<Token>) -> Trie {
        Trie {
            label,
            ..Trie::default()
        }
    }

    fn find(&self, token: Token) -> Result<usize, usize> {
        self.children
            .binary_search_by_key(&token, |child| child.label[0])
    }
}

fn path(pattern: &[u8]) -> Vec<Token> {
    let mut path: Vec<_> = tokens(pattern).take(MAX_TOKENS + 1).collect();
    if let Some(rest) = path.get_mut(MAX_TOKENS) {
        *rest = Token::Many;
    }
    path
}

/// A place in the tree: a node, and how many tokens of its label have been matched.
#[derive(Clone, Copy)]
struct Place<'a>(&'a Trie, usize);

impl<'a> Place<'a> {
    fn after(self, token: Token) -> Option<Place<'a>> {
        let Place(node, matched) = self;
        match node.label.get(matched) {
            Some(next) => (*next == token).then_some(Place(node, matched + 1)),
            // Wildcards sort last, so most nodes need no search for them.
            None if node.children.last()?.label[0] < token => None,
            None => Some(Place(&node.children[node.find(token).ok()?], 1)),
        }
    }
}

/// The state of the automaton after some bytes of a text.
#[derive(Default)]
pub(super) struct Walk<'a> {
    /// The places right after a `*`. They stay active to the end of the text.
    open: Vec<Place<'a>>,
    /// The other places that the text has reached.
    reached: Vec<Place<'a>>,
    /// An empty list whose memory is used again.
    spare: Vec<Place<'a>>,
}

impl<'a> Walk<'a> {
    pub(super) fn new(trie: &'a Trie) -> Self {
        let mut walk = Walk::default();
        walk.enter(Place(trie, 0));
        walk
    }

    /// Whether no pattern can match, however the text continues.
    pub(super) fn has_ended(&self) -> bool {
        self.open.is_empty() && self.reached.is_empty()
    }

    /// Returns to the state of `other`.
    pub(super) fn reset_to(&mut self, other: &Walk<'a>) {
        self.open.clone_from(&other.open);
        self.reached.clone_from(&other.reached);
    }

    /// Returns the work, in steps.
    fn enter(&mut self, mut place: Place<'a>) -> u64 {
        self.reached.push(place);
        let mut steps = 0;
        while let Some(next) = place.after(Token::Many) {
            steps += self.open.len() as u64;
            let is_same = |place: &Place| std::ptr::eq(place.0, next.0) && place.1 == next.1;
            if self.open.iter().any(is_same) {
                break;
            }
            self.open.push(next);
            place = next;
        }
        steps
    }

    /// Consumes `text`, and subtracts the work from `steps`. Returns `None` if they do not suffice.
    pub(super) fn feed(&mut self, text: &[u8], steps: &mut u64) -> Option<()> {
        for &byte in text {
            if self.has_ended() {
                break;
            }
            let mut active = std::mem::replace(&mut self.reached, std::mem::take(&mut self.spare));
            active.extend(&self.open);
            *steps = steps.checked_sub(active.len() as u64)?;
            for place in active.drain(..) {
                for token in [Token::Byte(byte), Token::One] {
                    if let Some(next) = place.after(token) {
                        *steps = steps.checked_sub(self.enter(next))?;
                    }
                }
            }
            self.spare = active;
        }
        Some(())
    }

    /// The patterns whose tokens match the text so far. They include all that match it.
    pub(super) fn candidates(&self) -> impl Iterator<Item = &'a Bytes> {
        let places = self.open.iter().chain(&self.reached);
        let ends = places.filter(|Place(node, matched)| *matched == node.label.len());
        ends.flat_map(|Place(node, _)| &node.patterns)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::budget::Budget;
    use crate::store::matches;

    /// All strings over `alphabet` of at most `length` bytes.
    fn strings(alphabet: &[u8], length: u32) -> Vec<Bytes> {
        let base = alphabet.len();
        let of_length = |length| {
            (0..base.pow(length)).map(move |number| {
                let digits = (0..length).map(|at| alphabet[number / base.pow(at) % base]);
                Bytes::from(digits.collect::<Vec<_>>())
            })
        };
        (0..=length).flat_map(of_length).collect()
    }

    fn trie<'a>(patterns: impl IntoIterator<Item = &'a Bytes>) -> Trie {
        let mut trie = Trie::default();
        patterns
            .into_iter()
            .for_each(|pattern| trie.insert(pattern));
        trie
    }

    #[test]
    fn the_candidates_are_the_matching_patterns_and_some_with_a_class() {
        let patterns = strings(b"ab*?[]\\", 4);
        let trie = trie(&patterns);
        let start = Walk::new(&trie);
        let mut walk = Walk::default();
        for text in strings(b"ab\\", 4) {
            walk.reset_to(&start);
            walk.feed(&text, &mut { u64::MAX }).unwrap();
            let found: BTreeSet<_> = walk.candidates().collect();
            for pattern in &patterns {
                let is_match = matches(pattern, &text, &mut Budget::default()).unwrap();
                let is_exact = is_match || !pattern.contains(&b'[');
                assert!(
                    !is_exact || found.contains(pattern) == is_match,
                    "{pattern:?} and {text:?}"
                );
            }
        }
    }

    #[test]
    fn a_removed_pattern_leaves_no_trace() {
        let mut patterns = strings(b"ab*[", 5);
        patterns.push(vec![b'a'; 2 * MAX_TOKENS].into());
        let mut all = trie(patterns.iter().rev());
        for (at, pattern) in patterns.iter().enumerate() {
            if at % 7 != 3 {
                all.remove(pattern);
            }
        }
        assert_eq!(all, trie(patterns.iter().skip(3).step_by(7)));
    }

    #[test]
    fn the_work_does_not_grow_with_the_number_of_patterns() {
        for shape in ["config:#*", "*:#", "*fig:#:*", "[bc]onfig:#", "c*g:#"] {
            let [few, many] = [1, 5_000].map(|count| {
                let pattern = |number| shape.replace('#', &format!("x{number}"));
                let patterns: Vec<Bytes> = (0..count)
                    .map(|number| pattern(number)[..].into())
                    .collect();
                let trie = trie(&patterns);
                let mut steps = 1_000;
                let mut walk = Walk::new(&trie);
                walk.feed(b"config:xy", &mut steps).unwrap();
                assert_eq!(walk.candidates().count(), 0);
                steps
            });
            assert_eq!(few, many, "{shape}");
        }
    }
}

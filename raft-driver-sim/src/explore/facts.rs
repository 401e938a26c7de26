//! Models the facts that a member gives its core: a higher term, and a commit that a peer has
//! reported.
//!
//! A node may be asked at any time to raise its term. A report of a commit must be true, so each
//! node remembers what it has committed as leader, and its term at that time. From then on, any
//! node may learn of such an entry, either with that term or a later one, or without a term. This
//! covers reports that are late, repeated, or older than a crash of their sender. It also covers
//! those of followers, whose term is at least that of the leader that told them.

use raft_core::report::DropReason;
use raft_core::state::State;
use raft_core::{Action, LogIndex, LogPosition, Report, Term};

use super::bounds::Bounds;
use super::ensure::ensure;
use super::key::Key;
use super::log::Log;
use super::step::Input;
use crate::random::Random;

/// The entries that a node has committed as leader, each with the node's term when it first did so.
pub(super) type Commits = Vec<(LogPosition, Term)>;

/// Adds the committed entries of a log that are new.
pub(super) fn remember(commits: &mut Commits, log: &Log, term: Term) {
    for position in (1..=log.committed.0).filter_map(|index| log.position(LogIndex(index))) {
        if commits.iter().all(|(known, _)| *known != position) {
            commits.push((position, term));
        }
    }
}

/// All facts within the bounds, whether they are true or not.
pub(super) fn all(bounds: &Bounds) -> Vec<Input> {
    let terms = |first| (first..=bounds.terms).map(Term);
    let mut facts: Vec<Input> = terms(1).map(Input::RaiseTerm).collect();
    // Each term adds a no-op entry.
    let longest = bounds
        .entries
        .map(|commands| commands + bounds.changes + bounds.terms);
    for index in (1..=longest.unwrap_or(0)).map(LogIndex) {
        for position in terms(1).map(|term| LogPosition { term, index }) {
            let terms = terms(position.term.0).map(Some).chain([None]);
            facts.extend(terms.map(|term| Input::LearnCommit(position, term)));
        }
    }
    facts
}

/// A true fact for a random walk, with a term near the lowest possible one.
pub(super) fn draw(random: &mut Random, nodes: &[Key]) -> Option<Input> {
    let node = &nodes[random.below(nodes.len() as u64) as usize];
    let kind = random.below(8);
    if kind == 0 {
        let at_least = Term(node.term + random.below(3));
        return Some(Input::RaiseTerm(at_least));
    }
    let mut newest_first = node.commits.iter().rev();
    let (position, term) = *newest_first.nth(random.below(4) as usize)?;
    let term = (kind > 3).then(|| Term(term.0 + random.below(2)));
    Some(Input::LearnCommit(position, term))
}

/// Whether an input states nothing false about a cluster of these nodes.
pub(super) fn is_true<'a>(input: Input, nodes: impl Iterator<Item = &'a Key>) -> bool {
    let Input::LearnCommit(position, term) = input else {
        return true;
    };
    let mut commits = nodes.flat_map(|key| &key.commits);
    commits.any(|(entry, since)| *entry == position && term.is_none_or(|term| term >= *since))
}

/// Checks that no leader contradicts what a node has committed, because a member takes that for
/// lost data and exits. It takes five nodes to get there, so this also checks the rule that
/// prevents it: a node commits an entry only in the reported term or a later one.
pub(super) fn check(
    input: &Input,
    before: &State,
    actions: &[Action],
    after: &State,
) -> Result<(), String> {
    if let Input::LearnCommit(_, term) = *input {
        let own = after.current_term();
        ensure(
            after.commit() == before.commit() || Some(own) >= term,
            || {
                format!(
                    "LeaderCompleteness: {input:?} commits in term {own}, whose leader may not have the entry"
                )
            },
        )?;
    }
    let conflict = DropReason::CommittedConflict;
    let contradicts = |action: &Action| match action {
        Action::Report(Report::Dropped { reason, .. }) => *reason == conflict,
        _ => false,
    };
    ensure(!actions.iter().any(contradicts), || {
        format!("LeaderCompleteness: {input:?} contradicts a committed entry")
    })
}

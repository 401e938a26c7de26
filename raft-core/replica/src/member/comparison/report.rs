//! The members that are known to differ.
//!
//! A member stays in the report until a comparison finds it equal to a majority of the voters. A
//! restart must not hide a difference, so the report is stored in the data directory. The
//! [status](crate::member::comparison::divergence) of each member follows from it.

use std::collections::BTreeSet;

use raft_core::NodeId;
use tracing::{error, info, warn};

use super::divergence::Divergence;
use crate::files::differences::{Differences, MAX_MEMBERS};
use crate::member::context::Context;
use crate::member::jobs::Task;
use crate::member::markers::Marker;
use crate::member::status::report::stats::LogStatus;
use crate::member::wire::compared::Comparison;
use crate::member::wire::handshake::DivergenceStatus;

const REMEDY: &str = "find the cause, and replace the data of these members, unless it is an upgrade with a harmless difference";

#[derive(Default)]
pub(super) struct Report {
    /// The latest result, with its round.
    latest: Option<(u64, Comparison)>,
    pub(super) divergence: Divergence,
    file: File,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum File {
    #[default]
    Current,
    Outdated,
}

fn list<'a>(ids: impl IntoIterator<Item = &'a NodeId>) -> String {
    let ids: Vec<_> = ids.into_iter().map(NodeId::to_string).collect();
    ids.join(", ")
}

fn log(
    cx: &Context,
    divergence: &Divergence,
    comparison: &Comparison,
    confirmed: &BTreeSet<NodeId>,
    found: &[NodeId],
) {
    let node = cx.id.0;
    let index = comparison.index.0;
    let was_reported = |id: &&NodeId| divergence.of(cx, **id) != DivergenceStatus::Clear;
    let cleared = list(confirmed.iter().filter(was_reported));
    if !cleared.is_empty() {
        info!(event = "replicas_equal", node, index, members = cleared);
    }
    if !found.is_empty() {
        error!(
            event = "replicas_differ",
            node,
            index,
            members = list(found),
            remedy = REMEDY
        );
    }
}

impl Report {
    /// Whether no result for a later entry is known. Each leader begins with an entry, so its
    /// comparisons follow those of earlier leaders.
    pub(super) fn precedes(&self, comparison: &Comparison) -> bool {
        self.latest
            .as_ref()
            .is_none_or(|latest| latest.1.index <= comparison.index)
    }

    pub(super) fn compared(&mut self, cx: &mut Context, round: u64, comparison: &Comparison) {
        if self.latest.as_ref().is_some_and(|latest| latest.0 == round) {
            return;
        }
        self.latest = Some((round, comparison.clone()));
        let voters = cx.state().membership().voters().collect();
        let mut confirmed = comparison.confirmed(&voters);
        let mut found = comparison.differing();
        // A state that has spread from the minority must not outvote the last correct copy.
        let has_spread = !confirmed.is_empty()
            && confirmed
                .intersection(&voters)
                .all(|id| self.divergence.is_outvoted(cx, *id));
        if has_spread {
            found.extend(std::mem::take(&mut confirmed));
            found.sort_unstable();
        }
        log(cx, &self.divergence, comparison, &confirmed, &found);

        let mut differing = &self.divergence.differences.differing - &confirmed;
        differing.extend(found);
        // A former member is kept as long as there is space, because it may return with its state.
        if differing.len() > MAX_MEMBERS {
            differing.retain(|id| cx.votes(*id).is_some());
        }
        let is_compared = |id: &NodeId| {
            let mut members = comparison.members.iter();
            members.any(|member| member.id == *id && member.fingerprint.is_some())
        };
        let minority = if !confirmed.is_empty() {
            differing.clone()
        } else if has_spread || !voters.iter().all(is_compared) {
            // While an equal voter is down or heals, the others are no majority. That is when the
            // minority must not lead.
            &self.divergence.differences.minority & &differing
        } else {
            BTreeSet::new()
        };
        let times = &mut self.divergence.confirmed;
        for id in &confirmed {
            times.insert(*id, cx.now);
        }
        times.retain(|id, _| cx.handshakes.contains_key(id));
        self.update(
            cx,
            Differences {
                differing,
                minority,
            },
        );
    }

    /// The receiver of a snapshot has the divergence status of its sender, unless its own is worse.
    pub(super) fn state_received(&mut self, cx: &mut Context, from: NodeId) {
        let divergence_status = self.divergence.of(cx, from);
        let mut differences = self.divergence.differences.clone();
        if divergence_status == DivergenceStatus::Clear {
            return;
        }
        cx.mark(Marker::DifferingStateReceived);
        warn!(
            event = "differing_state_received",
            node = cx.id.0,
            peer = from.0,
            remedy = REMEDY
        );
        differences.differing.insert(cx.id);
        if divergence_status == DivergenceStatus::Minority {
            differences.minority.insert(cx.id);
        }
        self.update(cx, differences);
    }

    fn update(&mut self, cx: &mut Context, differences: Differences) {
        if differences != self.divergence.differences {
            self.divergence.differences = differences;
            self.file = File::Outdated;
            self.store(cx);
        }
    }

    pub(super) fn store(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.file) == File::Outdated {
            cx.run(Task::StoreDifferences(self.divergence.differences.clone()));
        }
    }

    pub(super) fn store_failed(&mut self) {
        self.file = File::Outdated;
    }

    pub(super) fn complete(&self, cx: &Context, status: &mut LogStatus) {
        let members = cx.state().membership().iter();
        status.differing = members
            .filter(|id| self.divergence.of(cx, *id) != DivergenceStatus::Clear)
            .collect();
        status.differing.sort_unstable();
        status.comparison = self.latest.as_ref().map(|latest| latest.1.clone());
    }
}

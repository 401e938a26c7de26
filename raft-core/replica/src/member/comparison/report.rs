//! The members that are known to differ.
//!
//! A member stays in the report until a comparison finds it equal to a majority of the voters. A restart must not hide a difference, so
//! the report is stored in the data directory.

use std::collections::BTreeSet;

use raft_core::NodeId;
use tracing::{error, info};

use crate::files::differences::MAX_MEMBERS;
use crate::member::context::Context;
use crate::member::jobs::Task;
use crate::member::report::stats::LogStatus;
use crate::member::wire::compared::Comparison;

#[derive(Default)]
pub(super) struct Report {
    differing: BTreeSet<NodeId>,
    /// The latest result, with its round.
    latest: Option<(u64, Comparison)>,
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

impl Report {
    pub(super) fn new(differing: BTreeSet<NodeId>) -> Report {
        Report {
            differing,
            ..Report::default()
        }
    }

    pub(super) fn compared(&mut self, cx: &mut Context, round: u64, comparison: &Comparison) {
        if self.latest.as_ref().is_some_and(|it| it.0 == round) {
            return;
        }
        self.latest = Some((round, comparison.clone()));
        let confirmed = comparison.confirmed(&cx.state().membership().voters().collect());
        let (node, index, found) = (cx.id.0, comparison.index.0, comparison.differing());
        let cleared: Vec<_> = self.differing.intersection(&confirmed).collect();
        if !cleared.is_empty() {
            info!(
                event = "replicas_equal",
                node,
                index,
                members = list(cleared)
            );
        }
        if !found.is_empty() {
            let remedy = "keep clients and backups away from these members, find the cause, and replace their data";
            error!(
                event = "replicas_differ",
                node,
                index,
                members = list(&found),
                remedy
            );
        }
        let mut differing = &self.differing - &confirmed;
        differing.extend(found);
        // A former member is kept as long as there is space, because it may return with its state.
        if differing.len() > MAX_MEMBERS {
            differing.retain(|id| cx.votes(*id).is_some());
        }
        if differing != self.differing {
            self.differing = differing;
            self.file = File::Outdated;
            self.store(cx);
        }
    }

    pub(super) fn store(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.file) == File::Outdated {
            cx.run(Task::StoreDifferences(self.differing.clone()));
        }
    }

    pub(super) fn store_failed(&mut self) {
        self.file = File::Outdated;
    }

    pub(super) fn complete(&self, cx: &Context, status: &mut LogStatus) {
        let differing = self.differing.iter().copied();
        status.differing = differing.filter(|id| cx.votes(*id).is_some()).collect();
        status.comparison = self.latest.as_ref().map(|it| it.1.clone());
    }
}

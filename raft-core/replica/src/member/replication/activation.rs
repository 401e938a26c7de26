//! Decides when the cluster activates a new [version](crate::StateMachine::VERSION) of the state
//! machine, which cannot be undone.
//!
//! Each process announces in the log which version it supports and allows. The invariant is that no
//! entry raises the version above the latest earlier announcement of any
//! [holder](AddressBook::version_holders). Replicas cannot enforce that, because earlier releases
//! would apply the same entry differently. So the leader raises the version only when it has
//! applied every announcement in its log. The exception is
//! [`MIN_VERSION`](crate::StateMachine::MIN_VERSION), which needs no announcement.

use raft_core::{LogIndex, NodeId};
use tracing::warn;

use super::applier::Applier;
use crate::member::address_book::AddressBook;
use crate::member::context::Context;
use crate::member::jobs::Versions;
use crate::member::status::report::stats::LogStatus;

#[derive(Default)]
pub(crate) struct Activation {
    /// On a leader: the last entry that may announce or raise a version.
    pending: LogIndex,
    has_warned: bool,
}

fn announced_by(versions: &Versions, id: NodeId) -> u32 {
    versions.announced.get(&id).copied().unwrap_or(1)
}

/// The version of an entry that activates none that was announced.
pub(super) fn current(cx: &Context, applier: &Applier) -> u32 {
    let versions = &applier.applied().versions;
    let limit = cx.settings.max_version.unwrap_or(u32::MAX);
    versions.active.max(versions.minimum.min(limit))
}

impl Activation {
    /// This entry, or an earlier one, may announce or raise a version.
    pub(super) fn wait_for(&mut self, index: LogIndex) {
        self.pending = index;
    }

    /// The version that this leader's next entry activates, if any.
    pub(super) fn due(&self, cx: &Context, book: &AddressBook, applier: &Applier) -> Option<u32> {
        let applied = applier.applied().through;
        let versions = &applier.applied().versions;
        // The first test spares a leader the others, except during an upgrade.
        if announced_by(versions, cx.id) <= versions.active || applied < self.pending {
            return None;
        }
        let holders = book.version_holders(cx).into_iter();
        // This process has perhaps not announced its limit yet, but need not wait for that to
        // respect it.
        let allowed = holders
            .map(|id| announced_by(versions, id))
            .chain(cx.settings.max_version);
        Some(allowed.fold(versions.supported, u32::min))
            .filter(|version| *version > versions.active)
    }

    pub(crate) fn warn_if_too_late(&mut self, cx: &Context, applier: &Applier) {
        let active = applier.applied().versions.active;
        if let Some(max_version) = cx.settings.max_version.filter(|limit| *limit < active)
            && !std::mem::replace(&mut self.has_warned, true)
        {
            let remedy = "an active version cannot be taken back, so do not start an older binary: raise the limit, or remove it";
            warn!(
                event = "max_version_too_late",
                node = cx.id.0,
                max_version,
                active,
                remedy
            );
        }
    }
}

/// Adds the versions to a status.
pub(crate) fn complete(
    cx: &Context,
    book: &AddressBook,
    applier: &Applier,
    status: &mut LogStatus,
) {
    let versions = &applier.applied().versions;
    let holders = book.version_holders(cx);
    let announced = |id| announced_by(versions, id);
    status.active_version = versions.active;
    status.supported_version = versions.supported;
    let holds = |limit: &u32| versions.is_own_applied && announced(cx.id) <= *limit;
    status.max_version = cx
        .settings
        .max_version
        .filter(|limit| holds(limit) && *limit >= versions.active);
    let highest = holders
        .iter()
        .map(|id| announced(*id))
        .fold(versions.supported, u32::max);
    let holds_back = |id: &NodeId| highest > versions.active && announced(*id) <= versions.active;
    status.version_held_by = holders.into_iter().filter(holds_back).collect();
}

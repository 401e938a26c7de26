//! Keeps a rehearsal from running the real program beside the cluster that it was copied from.
//!
//! A recovery raises the term to the Unix time. If a rehearsal's volume is attached to a production
//! host, one run of that host's program or hook would store this term in every system that checks
//! fencing tokens, and they would then reject the real leaders. So after each start, a rehearsal
//! first listens for other clusters. Once it has heard one, it runs nothing until it is restarted.
//!
//! Any other cluster with the same name and key counts, because production may itself have been
//! recovered or restored since the copy.

use std::time::Duration;

use super::Admission;
use crate::invariants::{Violation, ensure};
use crate::member::context::Context;
use crate::member::status::report::stats::RehearsalHold;
use crate::member::times;

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Isolation {
    /// The member is no rehearsal, or has not begun to listen.
    #[default]
    Untested,
    Listening {
        since: Duration,
    },
    Confirmed,
    Refuted,
}

impl Admission {
    /// Call this after each sign of another cluster, and as time passes.
    pub(super) fn listen_for_clusters(&mut self, cx: &Context) {
        let period = times::LISTEN_TIMEOUTS * cx.election_timeout();
        self.isolation = match self.isolation {
            _ if !self.disk_identity.is_rehearsal() => Isolation::Untested,
            _ if self.other_cluster(cx).is_some() => Isolation::Refuted,
            Isolation::Untested => Isolation::Listening { since: cx.now },
            Isolation::Listening { since } if cx.since(since) >= period => Isolation::Confirmed,
            unchanged => unchanged,
        };
    }

    pub(crate) fn rehearsal_hold(&self) -> Option<RehearsalHold> {
        match self.isolation {
            _ if !self.disk_identity.is_rehearsal() => None,
            Isolation::Untested | Isolation::Listening { .. } => Some(RehearsalHold::Listening),
            Isolation::Confirmed => None,
            Isolation::Refuted => Some(RehearsalHold::OtherCluster),
        }
    }

    pub(super) fn check_isolation(&self, cx: &Context) -> Result<(), Violation> {
        ensure(
            self.isolation != Isolation::Confirmed || self.other_cluster(cx).is_none(),
            "a rehearsal that hears another cluster runs no program",
        )
    }
}

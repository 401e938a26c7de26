//! Keeps the damage of one database from stopping the members that need a copy of it.
//!
//! A member that knows of its damage [avoids leading](crate::member::comparison::divergence), and its exports fail. If it leads all the
//! same, a node that needs a snapshot can only wait, and says why.

use super::Snapshots;
use crate::member::context::Context;

impl Snapshots {
    /// For the operator: how the damage of another database holds this member up.
    pub(crate) fn damage_status(&self, cx: &Context) -> Option<String> {
        // A node that is not admitted knows the leader only from handshakes.
        let says_it_leads = |id: &_| {
            let handshake = cx.peer(*id).recent_handshake();
            let leader = handshake.and_then(|it| it.leader.as_ref());
            cx.is_joining() && leader.is_some_and(|it| it.0 == *id)
        };
        let leader = (self.receiver.awaited_leader(cx))
            .or_else(|| cx.handshakes.keys().copied().find(says_it_leads))
            .filter(|id| cx.peer(*id).is_damaged())?;
        Some(format!(
            "this node needs a copy of the database, but that of the leader, node {leader}, is damaged: start a voter that is intact \
             and up to date, and let it lead. If there is none, restore a backup"
        ))
    }
}

//! The reasons for which a node runs no program although it may be the leader, and their remedies.

use raft_core::NodeId;
use raft_driver_mio::Status;
use raft_kv::restore::MARK;
use raft_replica::member::RehearsalHold;
use tracing::warn;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Hold {
    Rehearsal(RehearsalHold),
    Restore,
}

impl Hold {
    /// What keeps the child of `raft exec` from running.
    pub(crate) fn of_program(status: &Status) -> Option<Hold> {
        Hold::of_hooks(status).or(status.restoring.then_some(Hold::Restore))
    }

    pub(crate) fn of_hooks(status: &Status) -> Option<Hold> {
        status.log.as_ref()?.rehearsal_hold.map(Hold::Rehearsal)
    }

    pub(crate) fn explain(self) -> String {
        match self {
            Hold::Restore => format!(
                "no program runs during a restore: if raft restore was interrupted, repeat it, or accept the keys as they are with \
                 raft kv del {MARK}"
            ),
            Hold::Rehearsal(RehearsalHold::Listening) => {
                "no program or hook runs yet, because this rehearsal first listens for the cluster that it was copied from".to_owned()
            }
            Hold::Rehearsal(RehearsalHold::OtherCluster) => {
                "no program or hook runs, because this rehearsal has heard another cluster: on a production host, put its own data \
                 directory back; anywhere else, restart the rehearsal with another key".to_owned()
            }
        }
    }
}

/// Replaces `known`, and logs a hold that has begun.
pub(crate) fn update(known: &mut Option<Hold>, hold: Option<Hold>, node: NodeId) {
    if std::mem::replace(known, hold) != hold
        && let Some(hold) = hold
    {
        warn!(
            event = "program_held",
            node = node.0,
            reason = hold.explain()
        );
    }
}

//! What a driver and the service tell each other about once a second: the members of the cluster,
//! and the statistics.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::Arc;

use raft_core::NodeId;

use super::{Host, Service};
use crate::now::{Leader, Members, Now};

impl<H: Host, S: Read + Write> Service<H, S> {
    /// Sets the members that `SENTINEL` reports. This member must be listed first.
    pub fn set_members(&mut self, members: Members) {
        if self.members.as_deref() != Some(&members) {
            self.members = Some(Arc::new(members));
            self.wake(self.watchers.all());
        }
    }

    /// Sets the leader, together with the [members](Service::set_members). Call this as soon as it
    /// changes, because clients that wait for `+switch-master` stay at the old leader until then.
    pub fn set_leader(&mut self, leader: Leader) {
        if self.shared.leader() != leader {
            self.shared.set_leader(leader);
            self.wake(self.watchers.all());
        }
    }

    /// Sets the ids of all current members, including read replicas. The
    /// [capacity](crate::Store::announcement) of any other node no longer limits writes.
    pub fn set_member_ids(&mut self, ids: Vec<NodeId>) {
        self.shared.set_member_ids(ids);
    }

    /// Sets whether this member's state [differs](raft_replica::member::LogStatus::differing).
    /// `INFO` shows it as `state_differs`, so that a backup can warn.
    pub fn set_differs(&mut self, differs: bool) {
        self.load.differs = differs;
    }

    /// Sets the [cluster id](raft_replica::member::Member::identity). `INFO` shows it as
    /// `raft_cluster_id`, or 0 for none, so that a backup can tell whether it would replace that of
    /// another cluster.
    pub fn set_cluster_id(&mut self, cluster_id: Option<u64>) {
        self.load.cluster_id = cluster_id.unwrap_or(0);
    }

    /// The numbers of `INFO` by name, with `keys` and `expires`, as of this member's local state.
    /// Unlike `INFO`, this needs no leader. It is empty if the state machine has panicked.
    pub fn statistics(&self, host: &H) -> BTreeMap<&'static str, u64> {
        let statistics = host.peek(|store| {
            let keys = [
                ("keys", store.keys().len()),
                ("expires", store.keys().with_expiry()),
            ];
            let info = self
                .shared
                .info(store, &self.settings.limits, &Now::default());
            let info = info.into_iter().map(|(_, name, value)| (name, value));
            info.chain(keys.map(|(name, count)| (name, count as u64)))
                .collect()
        });
        statistics.unwrap_or_default()
    }
}

//! What a driver tells the service about the cluster. Members join and leave, so it should do so about once a second.

use std::io::{Read, Write};
use std::sync::Arc;

use raft_core::NodeId;

use super::{Host, Service};
use crate::kv::now::{Leader, Members};

impl<H: Host, S: Read + Write> Service<H, S> {
    /// Sets the members that `SENTINEL` reports. This member must be listed first.
    pub fn set_members(&mut self, members: Members) {
        if self.members.as_deref() != Some(&members) {
            self.members = Some(Arc::new(members));
            self.wake(self.watchers.all());
        }
    }

    /// Sets the leader, together with the [members](Service::set_members). Call this as soon as it changes, because clients that wait for
    /// `+switch-master` stay at the old leader until then.
    pub fn set_leader(&mut self, leader: Leader) {
        if self.shared.leader() != leader {
            self.shared.set_leader(leader);
            self.wake(self.watchers.all());
        }
    }

    /// Sets the ids of all current members, including read replicas. The [capacity](crate::kv::Store::announcement) of any other node no
    /// longer limits writes.
    pub fn set_member_ids(&mut self, ids: Vec<NodeId>) {
        self.shared.set_member_ids(ids);
    }
}

//! The times and the members that a driver tells a connection.

use std::time::Duration;

use super::reply::Reply;

/// What the driver knows at this time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now<'a> {
    /// The time since 1970. Clients ask for it.
    pub unix: Duration,
    /// The cluster's time: that of the last entry ([`Replica::time`](crate::Replica::time)) and what has passed since it was applied.
    pub cluster: Duration,
    /// The members, for clients that look for the leader.
    pub members: Option<&'a Members>,
}

/// The members as clients reach them.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// The name of the cluster. Clients ask for it.
    pub cluster: String,
    /// The host and the port of the store on each member.
    pub addresses: Vec<(String, u16)>,
    /// The place of the leader in this list. Any member takes any command, but the leader answers first.
    pub leader: usize,
}

impl Members {
    /// A member as `SENTINEL` describes it.
    pub(super) fn describe(&self, name: &str, place: usize, flags: &str) -> Reply {
        let (host, port) = self.addresses.get(place).cloned().unwrap_or_default();
        let others = self.addresses.len().saturating_sub(1).to_string();
        let quorum = (self.addresses.len() / 2 + 1).to_string();
        let facts = [
            ("name", name),
            ("ip", &host),
            ("port", &port.to_string()),
            ("flags", flags),
            // Each member takes writes, so none of them is a mere copy.
            ("num-slaves", "0"),
            ("num-other-sentinels", &others),
            ("quorum", &quorum),
        ];
        let facts = facts.map(|(name, fact)| (Reply::text(name), Reply::text(fact)));
        Reply::Map(facts.into())
    }

    pub(super) fn leader(&self) -> Reply {
        self.describe(&self.cluster, self.leader, "master")
    }
}

//! The current time and member addresses, which a driver passes to a connection.

use std::time::Duration;

use super::reply::Reply;

/// The context in which a connection is served.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now<'a> {
    /// The time since the Unix epoch, for commands such as `TIME` and `EXPIREAT`.
    pub unix: Duration,
    /// The cluster time: the time of the last entry ([`Replica::time`](crate::Replica::time)), plus the time elapsed since it was applied.
    pub cluster: Duration,
    /// The members, for clients that discover the leader with `SENTINEL`.
    pub members: Option<&'a Members>,
}

/// The addresses at which clients reach the members.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// The name of the cluster, which `SENTINEL` clients use as the master name.
    pub cluster: String,
    /// The host and the port of the store on each member.
    pub addresses: Vec<(String, u16)>,
    /// The index of the leader in `addresses`. Every member accepts every command, but the leader has the lowest latency.
    pub leader: usize,
}

impl Members {
    /// Describes a member in the format of `SENTINEL`.
    pub(super) fn describe(&self, name: &str, index: usize, flags: &str) -> Reply {
        let (host, port) = self.addresses.get(index).cloned().unwrap_or_default();
        let others = self.addresses.len().saturating_sub(1).to_string();
        let quorum = (self.addresses.len() / 2 + 1).to_string();
        let facts = [
            ("name", name),
            ("ip", &host),
            ("port", &port.to_string()),
            ("flags", flags),
            // Every member accepts writes, so none is reported as a replica.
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

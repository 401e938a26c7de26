//! The current time and member addresses, which a driver passes to a connection.

use std::time::Duration;

use raft_core::NodeId;

/// The context in which a connection is served.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now<'a> {
    /// The time since the Unix epoch, for commands such as `TIME` and `EXPIREAT`.
    pub unix: Duration,
    /// The cluster time: the latest one that the member has learned, from an entry or from its
    /// leader, plus the time elapsed since.
    pub cluster: Duration,
    /// The members, for clients that discover the leader with `SENTINEL`.
    pub members: Option<&'a Members>,
}

/// The addresses at which clients reach the members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// The name of the cluster, which `SENTINEL` clients use as the master name.
    pub cluster: String,
    /// The host and the port of the store on each member.
    pub addresses: Vec<(String, u16)>,
    /// The index of the leader in `addresses`. Every member accepts every command, but the leader
    /// has the lowest latency.
    pub leader: usize,
}

/// What a member knows about the leader. It decides what `SENTINEL` clients are told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Leader {
    /// This node leads. Subscribers of `+switch-master` are told whenever it changes.
    Known(NodeId),
    /// An election is in progress. Subscribers are told nothing, because this member may be the one
    /// that is cut off.
    #[default]
    Pending,
    /// There has been no leader for longer than an election takes. The master is reported as down,
    /// so that clients ask another member.
    Lost,
}

//! The settings of an endpoint.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use raft_core::{Config, ConfigError, Membership, NodeId};
use raft_replica::files::Identity;
use raft_replica::member::{Member, takeover_wait};

use crate::address::PeerAddress;
use crate::keys::Keyring;
use crate::transport::TimingDigest;

/// The settings of an [`Endpoint`](crate::Endpoint).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The cluster, this node, and the founders if the node knows them.
    pub identity: Identity,
    /// Nodes with another timing are not heard.
    pub timing: TimingDigest,
    /// The interval of the periodic work.
    pub election_timeout: Duration,
    /// The address of the socket.
    pub listen: SocketAddr,
    /// The peers until the member names others.
    pub peers: Vec<(NodeId, PeerAddress)>,
    /// Without keys, anybody who reaches the socket can act as any member.
    pub keys: Option<Keyring>,
    /// Any instant. It stands for the time zero, because QUIC counts in instants, which only a clock can make.
    pub epoch: Instant,
    /// Whether the network may split the socket's datagrams. If not, streams search for the longest datagram.
    pub may_fragment: bool,
}

impl Settings {
    /// Settings without peers and keys.
    pub fn new(
        identity: Identity,
        config: &Config,
        listen: SocketAddr,
        epoch: Instant,
    ) -> Settings {
        Settings {
            identity,
            timing: TimingDigest::new(config, Duration::ZERO),
            election_timeout: config.election_timeout(),
            listen,
            peers: Vec::new(),
            keys: None,
            epoch,
            may_fragment: true,
        }
    }

    /// The settings that fit a member, without keys.
    ///
    /// # Errors
    ///
    /// The member's files name founders that cannot be a cluster.
    pub fn of(
        member: &Member,
        listen: SocketAddr,
        epoch: Instant,
    ) -> Result<Settings, ConfigError> {
        let settings = member.settings();
        let (config, founders) = (&settings.config, Membership::new(&member.founders())?);
        let identity = Identity::new(&settings.cluster, config.id(), founders);
        let parse = |(id, address): (&NodeId, &String)| Some((*id, address.parse().ok()?));
        Ok(Settings {
            timing: TimingDigest::new(config, takeover_wait(config, settings.kill_delay)),
            peers: settings.peers.iter().filter_map(parse).collect(),
            ..Settings::new(identity, config, listen, epoch)
        })
    }
}

//! The settings of an endpoint.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use raft_core::config::ConfigError;
use raft_core::{Config, Membership, NodeId};
use raft_replica::files::Identity;
use raft_replica::member::{Member, takeover_wait};

use crate::address::PeerAddress;
use crate::keys::Keyring;
use crate::transport::TimingDigest;

/// The bounds of [`Settings::receive_window`]. The larger one fills a link of 300 Mbit/s at a round
/// trip of 200 ms.
const MIN_RECEIVE_WINDOW: u32 = 2 << 20;
const MAX_RECEIVE_WINDOW: u32 = 8 << 20;

/// The settings of an [`Endpoint`](crate::Endpoint).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Settings {
    /// The cluster name, this node's id, and the initial members if this node knows them.
    pub identity: Identity,
    /// A digest of the timing settings. Datagrams from nodes with a different digest are dropped.
    pub timing: TimingDigest,
    /// The election timeout, which is also the interval of the endpoint's periodic maintenance.
    pub election_timeout: Duration,
    /// The address that the socket is bound to.
    pub listen: SocketAddr,
    /// The initial peers. The member replaces them with
    /// [`LinkOrder::Peers`](raft_replica::member::LinkOrder::Peers).
    pub peers: Vec<(NodeId, PeerAddress)>,
    /// The cluster keys. Without them, anyone who can reach the socket can impersonate any member.
    pub keys: Option<Keyring>,
    /// An arbitrary instant that stands for time zero. The QUIC library needs `Instant`s, and this
    /// crate reads no clock to create them.
    pub epoch: Instant,
    /// Whether the network may fragment the socket's datagrams. If false, streams use path MTU
    /// discovery.
    pub may_fragment: bool,
    /// How many unread bytes of streams are buffered for each peer, which also limits the bytes per
    /// round trip. The default is half of the member's [backlog
    /// limit](raft_replica::member::Limits::backlog), from 2 to 8 MiB.
    pub receive_window: u32,
    /// Whether to send by TCP to peers that accept it. The driver must then [serve
    /// connections](crate#for-authors-of-drivers). Default: false.
    pub tcp: bool,
    /// The time within which a broken connection should work again.
    pub(crate) lease: Duration,
}

impl Settings {
    /// Creates settings without peers or keys.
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
            receive_window: MAX_RECEIVE_WINDOW,
            tcp: false,
            lease: config.lease().unwrap_or(config.election_timeout()),
        }
    }

    /// Derives the settings from those of a member. The result has no keys.
    ///
    /// # Errors
    ///
    /// The initial members recorded in the member's files are not a valid configuration.
    pub fn of(
        member: &Member,
        listen: SocketAddr,
        epoch: Instant,
    ) -> Result<Settings, ConfigError> {
        let settings = member.settings();
        let config = &settings.config;
        let initial_members = Membership::new(&member.founders())?;
        let identity = Identity::new(&settings.cluster, config.id(), initial_members);
        let parse = |(id, address): (&NodeId, &String)| Some((*id, address.parse().ok()?));
        Ok(Settings {
            receive_window: receive_window(settings.limits.backlog),
            timing: TimingDigest::new(config, takeover_wait(config, settings.kill_delay)),
            peers: settings.peers.iter().filter_map(parse).collect(),
            ..Settings::new(identity, config, listen, epoch)
        })
    }
}

fn receive_window(backlog: usize) -> u32 {
    let window = u32::try_from(backlog / 2).unwrap_or(u32::MAX);
    window.clamp(MIN_RECEIVE_WINDOW, MAX_RECEIVE_WINDOW)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_receive_window_shrinks_with_the_queues_of_the_member() {
        let windows = [1, 8, 16, 1_024].map(|mib| super::receive_window(mib << 20) >> 20);
        assert_eq!(windows, [2, 4, 8, 8]);
    }
}

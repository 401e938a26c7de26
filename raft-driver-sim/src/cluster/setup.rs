//! The configuration of a simulated cluster.

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::config::ConfigError;
use raft_core::{Config, NodeId, Options};
use raft_replica::member::{Limits, Settings, Start};

use super::addresses::name;
use super::transport::address;
use crate::settings::Conditions;
use crate::timeline::{Header, header_of};

/// The time since 1970 at which a run begins.
pub(super) const EPOCH: Duration = Duration::from_secs(1_700_000_000);

/// The machines and the network of a [`Cluster`](super::Cluster). Ids begin at 0.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[cfg_attr(
    not(feature = "wire"),
    allow(dead_code, reason = "some fields need the real transport")
)]
pub struct Setup {
    /// The number of initial members, which bootstrap the cluster. Default: 3.
    #[doc(alias = "initial_members")]
    pub founders: usize,
    /// The number of additional machines. A node on one of them joins the cluster when it is
    /// started. Default: 2.
    pub spares: usize,
    /// The number of further machines that are reserved for [twins](super::Hosts::make_twin).
    /// Default: 0.
    pub twins: usize,
    /// Whether all nodes start with [`Start::Auto`], which enables self-healing. Default: false.
    pub heals: bool,
    /// [`Settings::auto_scale`] of all nodes. A node on a spare machine then joins by itself.
    /// Default: `None`.
    pub auto_scale: Option<Duration>,
    /// The timing of all members.
    pub options: Options,
    /// The limits of all members.
    pub limits: Limits,
    /// The network conditions. On an ordered channel, a lost packet becomes a delay.
    pub network: Conditions,
    /// The bandwidth of each link in each direction, in bytes per second. Default: 1 Gbit/s.
    pub bandwidth: u64,
    /// The flow control window of an ordered channel, in bytes. Default: 1 MiB.
    pub window: usize,
    /// Whether members use the real transport instead of a model. The real one ignores `window`.
    /// Default: false.
    #[cfg(feature = "wire")]
    pub wire: bool,
    /// The duration of a job. Default: 0.1 to 2 ms.
    pub jobs: RangeInclusive<Duration>,
    /// Whether initial members that do not heal begin with the files of members without a log. They
    /// then have no cluster id, and do not wait for each other. Not a stable interface.
    #[doc(hidden)]
    pub is_provisional: bool,
    /// Whether members are told the time of day, so that a new cluster raises its first term.
    pub(crate) has_wall_clock: bool,
    /// Whether a killed leader leaves a [prepared transfer](super::senders).
    pub(crate) prepares_transfers: bool,
    /// Whether clients time out, so that most of their commands yield to newer ones.
    pub(crate) has_timeouts: bool,
    /// Whether each process gets [other settings](super::rollout).
    pub(crate) has_unequal_settings: bool,
    /// Whether the state machine stands for [two binaries](super::versions).
    pub(crate) has_two_binaries: bool,
    /// The number of further machines that are reserved for [strays](super::placement). This and
    /// the next fields need the real transport.
    pub(crate) strays: usize,
    /// Whether the settings hold host names instead of IP addresses.
    pub(crate) has_names: bool,
    pub(crate) has_key: bool,
    pub(crate) behind_nat: Option<NodeId>,
    pub(crate) carriers: Carriers,
    pub(crate) uplinks: Uplinks,
    /// Whether each datagram has a delay of its own, so that many overtake each other.
    pub(crate) reorders: bool,
    /// If the hosts are neighbours on one segment, the bytes of each socket's send buffer.
    pub(crate) send_buffer: Option<usize>,
}

/// The protocols that the nodes use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Carriers {
    Udp,
    /// All nodes have TCP, and UDP is blocked.
    Tcp,
    /// UDP passes, and each process may have TCP.
    Mixed,
}

/// Where the datagrams of a host queue.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(
    not(feature = "wire"),
    allow(dead_code, reason = "it needs the real transport")
)]
pub(crate) enum Uplinks {
    /// Each peer has a link with a short queue.
    Separate,
    /// All peers share one link of this many bytes per second, behind a router that buffers two
    /// election timeouts.
    Shared(u64),
}

impl Default for Setup {
    fn default() -> Self {
        Setup {
            founders: 3,
            spares: 2,
            twins: 0,
            heals: false,
            auto_scale: None,
            options: Options::default(),
            limits: Limits::default(),
            network: Conditions::default(),
            bandwidth: 125_000_000,
            window: 1 << 20,
            #[cfg(feature = "wire")]
            wire: false,
            jobs: Duration::from_micros(100)..=Duration::from_millis(2),
            is_provisional: false,
            has_wall_clock: false,
            prepares_transfers: false,
            has_timeouts: false,
            has_unequal_settings: false,
            has_two_binaries: false,
            strays: 0,
            has_names: false,
            has_key: false,
            behind_nat: None,
            carriers: Carriers::Udp,
            uplinks: Uplinks::Separate,
            reorders: false,
            send_buffer: None,
        }
    }
}

impl Setup {
    pub(super) fn nodes(&self) -> usize {
        self.founders + self.spares + self.twins + self.strays
    }

    /// The same setup with the real transport, if this build has it.
    pub(super) fn on_wire(self, strays: usize) -> Setup {
        Setup {
            #[cfg(feature = "wire")]
            wire: true,
            strays,
            ..self
        }
    }

    /// The settings for the first start of a node. Its peers are the initial members.
    pub(super) fn settings(&self, id: NodeId) -> Result<Settings, ConfigError> {
        let founders = 0..self.founders as u64;
        let start = if self.heals {
            Start::Auto
        } else if founders.contains(&id.0) {
            Start::Found
        } else {
            Start::Join
        };
        let address = if self.has_names { name } else { address };
        let mut settings = Settings::new("sim", Config::new(id, self.options)?, start);
        let peers = founders.map(NodeId).filter(|peer| *peer != id);
        settings.peers = peers.map(|peer| (peer, address(peer))).collect();
        settings.address = Some(address(id));
        settings.limits = self.limits;
        settings.auto_scale = self.auto_scale;
        Ok(settings)
    }

    /// The header for a [recording](crate::timeline::Recorder::finish).
    ///
    /// # Panics
    ///
    /// If the options are invalid.
    pub fn header(&self, seed: u64) -> Header {
        let nodes = self.nodes();
        let options = self.options;
        header_of(
            &crate::Settings {
                nodes,
                options,
                ..Default::default()
            },
            seed,
        )
    }
}

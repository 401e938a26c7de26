//! A cluster before its seed.

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::{Config, ConfigError, NodeId, Options};
use raft_replica::member::{Limits, Settings, Start};

use super::transport::address;
use crate::settings::Conditions;
use crate::timeline::{Header, header_of};

/// The machines and the network of a [`Cluster`](super::Cluster). Ids begin at 0.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Setup {
    /// How many nodes found the cluster. Default: 3.
    pub founders: usize,
    /// How many further machines there are. A node on them joins when it is started. Default: 2.
    pub spares: usize,
    /// How many machines after those may become [twins](super::Hosts::make_twin). Not with the real transport. Default: 0.
    pub twins: usize,
    /// Whether all nodes start with [`Start::Auto`]. Default: no.
    pub heals: bool,
    /// The timing of all members.
    pub options: Options,
    /// The limits of all members.
    pub limits: Limits,
    /// The network. On an ordered channel, a loss is a delay.
    pub network: Conditions,
    /// The bytes a second of each link, in each direction. Default: 1 Gbit/s.
    pub bandwidth: u64,
    /// How many unread bytes fill an ordered channel. Default: 1 MiB.
    pub window: usize,
    /// Whether members use the real transport, whose windows are fixed, in place of a model. Default: no.
    #[cfg(feature = "wire")]
    pub wire: bool,
    /// The duration of a job. Default: 0.1 to 2 ms.
    pub jobs: RangeInclusive<Duration>,
}

impl Default for Setup {
    fn default() -> Self {
        Setup {
            founders: 3,
            spares: 2,
            twins: 0,
            heals: false,
            options: Options::default(),
            limits: Limits::default(),
            network: Conditions::default(),
            bandwidth: 125_000_000,
            window: 1 << 20,
            #[cfg(feature = "wire")]
            wire: false,
            jobs: Duration::from_micros(100)..=Duration::from_millis(2),
        }
    }
}

impl Setup {
    pub(super) fn nodes(&self) -> usize {
        self.founders + self.spares + self.twins
    }

    /// The settings for the first start of a node. Its peers are the founders.
    pub(super) fn settings(&self, id: NodeId) -> Result<Settings, ConfigError> {
        let founders = 0..self.founders as u64;
        let start = if self.heals {
            Start::Auto
        } else if founders.contains(&id.0) {
            Start::Found
        } else {
            Start::Join
        };
        let mut settings = Settings::new("sim", Config::new(id, self.options)?, start);
        let peers = founders.map(NodeId).filter(|peer| *peer != id);
        settings.peers = peers.map(|peer| (peer, address(peer))).collect();
        settings.address = Some(address(id));
        settings.limits = self.limits;
        Ok(settings)
    }

    /// The header for a [recording](crate::timeline::Recorder::finish).
    ///
    /// # Panics
    ///
    /// If no member can have these options.
    pub fn header(&self, seed: u64) -> Header {
        let (nodes, options) = (self.nodes(), self.options);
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

//! Decides when the copies of each packet arrive.

use core::time::Duration;

use super::script::Setup;
use crate::cluster::address;
use crate::random::{Random, Stream};
use crate::settings::Conditions;
use crate::time::Time;
use crate::world::Network;

/// How long a packet takes in the calm schedule.
const PACKET_TIME: Duration = Duration::from_millis(1);

pub(super) const CALM: Conditions = Conditions::delay(PACKET_TIME..=PACKET_TIME);

/// What happens to the next packet on a link.
#[derive(Clone, Copy)]
pub(super) enum Mishap {
    Lost,
    Repeated(Duration),
    Delayed(Duration),
}

#[derive(Clone, Copy, Default)]
pub(super) struct Link {
    pub(super) cut_until: Time,
    pub(super) held_until: Time,
    pub(super) next: Option<Mishap>,
}

pub(super) struct Links {
    nodes: usize,
    links: Vec<Link>,
    /// Draws the jitter and the noise.
    network: Network,
    /// The present address of each node.
    pub(super) addresses: Vec<String>,
    /// The address that a node has had before it moved, and that node while it still listens there.
    pub(super) former_address: Option<(String, Option<usize>)>,
}

impl Links {
    pub(super) fn new(setup: &Setup) -> Self {
        let nodes = setup.nodes;
        Links {
            nodes,
            links: vec![Link::default(); nodes * nodes],
            network: Network::new(nodes, CALM, CALM, Random::new(setup.seed, Stream::Network)),
            addresses: (0..nodes).map(super::run::id).map(address).collect(),
            former_address: None,
        }
    }

    pub(super) fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.links[from * self.nodes + to]
    }

    pub(super) fn conditions(&mut self) -> &mut Conditions {
        &mut self.network.requests
    }

    /// Cuts and holds end by themselves.
    pub(super) fn end_faults(&mut self) {
        *self.conditions() = CALM;
        for link in &mut self.links {
            link.next = None;
        }
    }

    /// The node that listens at an address, if any.
    pub(super) fn resolve(&self, destination: &str) -> Result<Option<usize>, String> {
        let node = self
            .addresses
            .iter()
            .position(|address| address == destination);
        match &self.former_address {
            _ if node.is_some() => Ok(node),
            Some((former, listener)) if former == destination => Ok(*listener),
            _ => Err(format!(
                "sends a packet to {destination:?}, which is the address of no node"
            )),
        }
    }

    /// When the copies of a packet arrive: none, one or two.
    pub(super) fn arrivals(&mut self, from: usize, to: usize, now: Time) -> [Option<Time>; 2] {
        let delays = self.network.copies_of(from, to, true);
        let link = self.link(from, to);
        let departure = now.max(link.held_until);
        let [first, second] = delays.map(|delay| Some(departure + delay?));
        match link.next.take() {
            _ if now < link.cut_until => [None, None],
            Some(Mishap::Lost) => [None, None],
            Some(Mishap::Repeated(delay)) => [first, first.map(|time| time + delay)],
            Some(Mishap::Delayed(delay)) => [first.map(|time| time + delay), None],
            None => [first, second],
        }
    }
}

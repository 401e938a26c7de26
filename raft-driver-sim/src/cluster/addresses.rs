//! Where machines are, and what their names resolve to.
//!
//! A node id, a name and an IP address are three different things. Only the real transport can tell
//! them apart, because the model in `packets.rs` delivers by node id.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;

use super::host::NEVER;
use super::setup::Setup;
use super::transport::address;
use crate::time::Time;

const PORT: u16 = 7000;
/// The source port of a machine behind NAT. Responses to it pass.
const NAT_PORT: u16 = 40_000;

pub(super) fn name(node: NodeId) -> String {
    format!("node{}.example:{PORT}", node.0)
}

pub(super) struct Addresses {
    /// By machine. The name of a node resolves to the machine with its id.
    current: Vec<SocketAddr>,
    /// For a machine and a node id, the outdated address in that machine's DNS cache, and when it
    /// expires.
    cached: BTreeMap<(NodeId, NodeId), (SocketAddr, Time)>,
    behind_nat: Option<NodeId>,
    /// The machines at a site that reach only each other.
    pub(super) unreachable: BTreeSet<NodeId>,
    /// How many addresses were given out since the start.
    pub(super) moves: u16,
}

impl Addresses {
    pub(super) fn new(setup: &Setup) -> Addresses {
        let parse = |id| address(NodeId(id)).parse().expect("an IP address");
        Addresses {
            current: (0..setup.nodes() as u64).map(parse).collect(),
            cached: BTreeMap::new(),
            behind_nat: setup.behind_nat,
            unreachable: BTreeSet::new(),
            moves: 0,
        }
    }

    pub(super) fn of(&self, machine: NodeId) -> SocketAddr {
        self.current[machine.0 as usize]
    }

    pub(super) fn set(&mut self, machine: NodeId, address: SocketAddr) {
        self.current[machine.0 as usize] = address;
    }

    /// Gives a machine an address that nobody has had.
    pub(super) fn renew(&mut self, machine: NodeId) {
        self.moves += 1;
        let [high, low] = self.moves.to_be_bytes();
        self.set(machine, ([198, 18, high, low], PORT).into());
    }

    /// The address from which a machine's datagrams seem to come.
    pub(super) fn source_of(&self, machine: NodeId) -> SocketAddr {
        let is_translated = self.behind_nat == Some(machine);
        let port = if is_translated { NAT_PORT } else { PORT };
        SocketAddr::new(self.of(machine).ip(), port)
    }

    pub(super) fn machine_at(&self, address: SocketAddr) -> Option<NodeId> {
        let index = self
            .current
            .iter()
            .position(|known| known.ip() == address.ip())?;
        Some(NodeId(index as u64))
    }

    pub(super) fn connects(&self, a: NodeId, b: NodeId) -> bool {
        self.unreachable.contains(&a) == self.unreachable.contains(&b)
    }

    pub(super) fn resolve(&self, machine: NodeId, host: &str, now: Time) -> Option<SocketAddr> {
        let id = host.strip_prefix("node")?.strip_suffix(".example")?;
        Some(self.as_seen_by(machine, NodeId(id.parse().ok()?), now))
    }

    fn as_seen_by(&self, machine: NodeId, node: NodeId, now: Time) -> SocketAddr {
        let cached = self
            .cached
            .get(&(machine, node))
            .filter(|cached| now < cached.1);
        cached.map_or(self.of(node), |cached| cached.0)
    }

    /// Makes a machine keep the address that it now has for a name. With `None`, it keeps it even
    /// through [`flush`](Self::flush).
    pub(super) fn cache(
        &mut self,
        machine: NodeId,
        node: NodeId,
        now: Time,
        time: Option<Duration>,
    ) {
        let address = self.as_seen_by(machine, node, now);
        let expires = time.map_or(NEVER, |time| now + time);
        self.cached.insert((machine, node), (address, expires));
    }

    pub(super) fn flush(&mut self) {
        self.cached.retain(|_, (_, expires)| *expires == NEVER);
    }

    pub(super) fn clear_cache_of(&mut self, machine: NodeId) {
        self.cached.retain(|(owner, _), _| *owner != machine);
    }
}

//! The interface of a simulated transport, and the network below it.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::BinaryHeap;

use raft_core::NodeId;
use raft_replica::member::{Input, LinkOrder, Member, Packet, PreparedTransfer};

use super::addresses::Addresses;
use super::names::Names;
use super::traffic::Traffic;
use crate::time::Time;
use crate::world::Network;

/// The initial address of a node. No socket is ever opened.
pub fn address(node: NodeId) -> String {
    format!("192.0.2.{}:7000", node.0 + 1)
}

/// What the TCP proxy in front of a machine does while it restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restart {
    Refuses,
    AcceptsAndCloses,
    /// A soft reload: the established connections keep leading to this machine, wherever new ones
    /// go.
    #[cfg_attr(
        not(all(test, feature = "wire")),
        allow(dead_code, reason = "the swarm moves hosts without it")
    )]
    KeepsConnections,
}

/// The transports of all machines, by index.
pub(super) trait Transport {
    /// A process has started.
    fn start(&mut self, wires: &mut Wires, node: usize, member: &Member);
    /// A process has exited without closing its connections.
    fn stop(&mut self, wires: &mut Wires, node: usize);
    fn send(&mut self, wires: &mut Wires, from: usize, to: usize, packet: Packet);
    /// Replaces the transfer that the sender on a machine has.
    fn hold_transfer(&mut self, wires: &Wires, node: usize, transfer: PreparedTransfer);
    /// Sends a copy of that transfer after this delay.
    fn send_transfer(&mut self, wires: &mut Wires, node: usize, delay: Duration);
    fn order(&mut self, wires: &mut Wires, node: usize, order: LinkOrder);
    /// The next input that the member can accept. Each turn of a member ends with a call that
    /// returns `None`.
    fn receive(&mut self, wires: &mut Wires, node: usize, member: &Member) -> Option<Input>;
    /// Breaks the connection between two nodes, as a fault.
    fn disconnect(&mut self, wires: &mut Wires, a: usize, b: usize);
    /// Restarts the TCP proxy of a machine, which takes until that time.
    fn restart_proxy(&mut self, _wires: &mut Wires, _node: usize, _how: Restart, _until: Time) {}
    /// Whether this is the real transport, which routes by address and has its own datagrams below
    /// the packets.
    fn is_real(&self) -> bool {
        false
    }
    /// A digest of the real datagrams so far.
    fn digest(&self) -> Option<u64> {
        None
    }
    /// The time of the next event.
    fn due(&self) -> Option<Time>;
    /// Handles that event.
    fn advance(&mut self, wires: &mut Wires);
}

/// The time, the addresses, and the links with their bandwidths.
pub(super) struct Wires {
    pub(super) now: Time,
    pub(super) network: Network,
    pub(super) addresses: Addresses,
    pub(super) names: Names,
    pub(super) traffic: Traffic,
    /// In bytes per second, indexed by sender and receiver.
    pub(super) bandwidths: Vec<Vec<u64>>,
    /// A bit for each node that needs a turn.
    pub(super) woken: u64,
}

impl Wires {
    /// Gives a node a turn, because it has an input.
    pub(super) fn wake(&mut self, node: usize) {
        self.woken |= 1 << node;
    }

    /// How long these bytes occupy a link.
    pub(super) fn duration(&self, from: usize, to: usize, bytes: usize) -> Duration {
        Duration::from_nanos(bytes as u64 * 1_000_000_000 / self.bandwidths[from][to].max(1))
    }
}

/// A queue of future events. Events at the same nanosecond happen in the order in which they were
/// scheduled.
pub(crate) struct Agenda<E> {
    heap: BinaryHeap<Reverse<(Time, u64, usize)>>,
    scheduled: u64,
    slots: Vec<Option<E>>,
    free: Vec<usize>,
}

impl<E> Agenda<E> {
    pub(crate) fn new() -> Self {
        Agenda {
            heap: BinaryHeap::new(),
            scheduled: 0,
            slots: Vec::new(),
            free: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, time: Time, event: E) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        self.scheduled += 1;
        self.heap.push(Reverse((time, self.scheduled, slot)));
    }

    pub(crate) fn due(&self) -> Option<Time> {
        self.heap.peek().map(|first| first.0.0)
    }

    pub(crate) fn pop(&mut self) -> Option<E> {
        let Reverse((_, _, slot)) = self.heap.pop()?;
        self.free.push(slot);
        self.slots[slot].take()
    }
}

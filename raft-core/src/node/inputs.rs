//! Keeps steady input from starving the syncs and the timers.
//!
//! A node attends to those only when it has returned everything that its input has caused. A driver
//! that passes in more input before each call of `next` would never let it get there. So input that
//! arrives between two outputs waits here until then, as it would in the queue of a driver that
//! takes input only after a `Wait`.

use alloc::collections::VecDeque;

use super::{Failure, Next, Node, NodeReport, Packet, PacketRefusal, Time};
use crate::shrink::Shrink;
use crate::types::NodeId;

/// Further packets are dropped while this many wait.
const MAX_PACKETS: usize = 4_096;

/// The syncs and the timers get their turn after this many refusals.
const REFUSALS_PER_TURN: usize = 256;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Inputs<T> {
    /// Whether `next` has returned anything since its last `Wait`.
    pub(super) is_busy: bool,
    /// Whether packets, refusals or commands may be waiting.
    pub(super) is_waiting: bool,
    packets: VecDeque<(NodeId, Packet)>,
    /// The outputs for input that was refused at once.
    refusals: VecDeque<Next<T>>,
}

impl<T> Inputs<T> {
    pub(super) fn new() -> Self {
        Inputs {
            is_busy: false,
            is_waiting: false,
            packets: VecDeque::new(),
            refusals: VecDeque::new(),
        }
    }

    pub(super) fn shrink(&mut self) {
        self.packets.shrink();
        self.refusals.shrink();
    }

    #[inline(never)]
    fn defer(&mut self, from: NodeId, packet: Packet) {
        self.is_waiting = true;
        if self.packets.len() < MAX_PACKETS {
            self.packets.push_back((from, packet));
        } else if self.refusals.len() < MAX_PACKETS {
            let reason = PacketRefusal::Busy;
            self.refusals
                .push_back(Next::Report(NodeReport::Dropped { from, reason }));
        }
    }
}

impl<T, I: Time> Node<T, I> {
    /// Handles a packet. The driver must have authenticated `from`. A packet that the node cannot
    /// use is dropped and reported.
    ///
    /// Unless [`next`](Node::next) has last returned `Wait`, the packet waits until the node has
    /// finished its earlier work. At most 4,096 packets can wait.
    #[inline]
    pub fn receive(&mut self, from: NodeId, packet: Packet) {
        if self.inputs.is_busy {
            self.inputs.defer(from, packet);
        } else {
            self.handle_packet(from, packet);
        }
    }

    /// Fails a request that the driver has just made.
    pub(super) fn refuse(&mut self, ticket: T, failure: Failure) {
        self.inputs
            .refusals
            .push_back(Next::Failed(ticket, failure));
        self.inputs.is_waiting = true;
    }

    /// Handles a bounded part of the waiting input.
    #[inline]
    pub(super) fn admit_inputs(&mut self) {
        if !self.inputs.packets.is_empty() || !self.inputs.refusals.is_empty() {
            self.admit_packets_and_refusals();
        }
        let has_commands = self.append_some_proposals();
        self.inputs.is_waiting = has_commands || !self.inputs.refusals.is_empty();
    }

    #[inline(never)]
    fn admit_packets_and_refusals(&mut self) {
        while let Some((from, packet)) = self.inputs.packets.pop_front() {
            self.handle_packet(from, packet);
        }
        let count = self.inputs.refusals.len().min(REFUSALS_PER_TURN);
        self.out.extend(self.inputs.refusals.drain(..count));
    }
}

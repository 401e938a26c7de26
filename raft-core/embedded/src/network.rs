//! The network: a trait to implement for a radio, an Ethernet chip or a bus, and simulated wires.

use embassy_sync::blocking_mutex::raw::CriticalSectionRawMutex;
use embassy_sync::channel::Channel;
use heapless::Vec;
use raft_core::{NodeId, wire};

/// A datagram that is large enough for any message.
pub(crate) type Datagram = Vec<u8, { wire::MAX_LEN }>;

/// A network may lose, duplicate, delay and reorder datagrams, but it must identify the sender.
pub(crate) trait Network {
    fn send(&self, to: NodeId, datagram: &[u8]);
    /// Waits for a datagram. Dropping the future may lose one datagram.
    async fn receive(&self) -> (NodeId, Datagram);
}

/// The datagrams that a board has not read yet. A full inbox loses new datagrams.
pub(crate) type Inbox = Channel<CriticalSectionRawMutex, (NodeId, Datagram), 8>;

/// A board's end of the wires.
pub(crate) struct Wires {
    pub(crate) id: NodeId,
    /// The inbox of each board.
    pub(crate) inbox: fn(NodeId) -> Option<&'static Inbox>,
}

impl Network for Wires {
    fn send(&self, to: NodeId, datagram: &[u8]) {
        if let (Some(inbox), Ok(datagram)) = ((self.inbox)(to), Vec::from_slice(datagram)) {
            let _ = inbox.try_send((self.id, datagram));
        }
    }

    async fn receive(&self) -> (NodeId, Datagram) {
        match (self.inbox)(self.id) {
            Some(inbox) => inbox.receive().await,
            None => core::future::pending().await,
        }
    }
}

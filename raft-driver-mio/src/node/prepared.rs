//! Keeps the node's [prepared transfer](crate::failover) up to date.

use super::Driver;
use crate::Work;
use crate::failover::Datagram;

impl Driver {
    /// The best successor changes, and it accepts a datagram only for a limited time. So this is
    /// repeated with each heartbeat.
    pub(super) fn prepare_transfer(&mut self) {
        let Some(mut slot) = self.transfer_slot.take() else {
            return;
        };
        slot.write(self.seal_transfer(slot.work()).as_ref());
        self.transfer_slot = Some(slot);
    }

    fn seal_transfer(&mut self, work: Work) -> Option<Datagram> {
        // The sender must not get through a partition that an operator simulates.
        if self.network.socket.is_isolated {
            return None;
        }
        let transfer = self.member.prepare_transfer(work)?;
        let wait = transfer.wait;
        let (to, bytes) = self.network.endpoint.seal_transfer(transfer)?;
        Some(Datagram {
            from: self.network.listen,
            to,
            wait,
            bytes: bytes.to_vec(),
        })
    }
}

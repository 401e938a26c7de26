//! A model of the process that sends a leader's prepared transfer after its death.

use core::time::Duration;

use raft_core::NodeId;
use raft_replica::member::{Member, Work};

use super::hosts::Hosts;
use crate::time::Time;

/// The last copy is up to this many election timeouts late, so it may follow a restart.
const LATEST_COPY_TIMEOUTS: u32 = 4;

#[derive(Clone, Copy, Default)]
pub(super) struct Sender {
    /// When it gets the next transfer. Until then, the one that it has may be outdated.
    refresh: Time,
    /// How long it waits after the exit. `None` if it has no transfer.
    wait: Option<Duration>,
}

impl Hosts<'_> {
    /// Makes all leaders prepare a transfer from now on, which is sent if their process is killed.
    pub fn prepare_transfers(&mut self) {
        self.setup.prepares_transfers = true;
    }

    pub(super) fn refresh_transfer(&mut self, node: NodeId, member: &Member) {
        let now = self.now();
        let host = &mut self.hosts[node.0 as usize];
        if !self.setup.prepares_transfers || now < host.sender.refresh {
            return;
        }
        // The program of `raft exec` ends with its node. Every second other process acts as
        // `raft node`.
        let has_program = host.supervisor.is_some();
        let work = if has_program || host.counts.starts % 2 == 1 {
            Work::Ended
        } else {
            Work::MayRun
        };
        let transfer = member.prepare_transfer(work);
        host.sender = Sender {
            refresh: now + host.settings.config.heartbeat_interval() / 2,
            wait: transfer.as_ref().map(|transfer| transfer.wait),
        };
        if let Some(transfer) = transfer {
            self.transport
                .hold_transfer(&self.wires, node.0 as usize, transfer);
        }
    }

    /// Call this when the process of a node has been killed. The first copy is sometimes lost.
    pub(super) fn send_transfer(&mut self, node: NodeId) {
        let host = self.host_mut(node);
        let Some(wait) = host.sender.wait else {
            return;
        };
        let timeout = host.settings.config.election_timeout();
        let late = host.draw_duration(timeout * LATEST_COPY_TIMEOUTS);
        let first = (late > timeout / 2).then_some(wait);
        for delay in first.into_iter().chain([wait + late]) {
            self.transport
                .send_transfer(&mut self.wires, node.0 as usize, delay);
        }
    }
}

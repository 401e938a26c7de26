//! Leadership transfers that a leader prepares, and that another process sends after its death.

use core::time::Duration;

use raft_core::message::TimeoutNow;
use raft_core::{Message, NodeId};

use super::{Observer, World, driver};
use crate::checker::transfer;
use crate::time::LocalTime;

/// The transfer that a dead process has left on its machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prepared {
    to: NodeId,
    request: TimeoutNow,
    /// When it may be sent.
    due: LocalTime,
}

impl<O: Observer> World<O> {
    /// Kills the process, and sends the transfer that it [has
    /// prepared](raft_core::Raft::prepare_transfer) if it leads. Unless `stopped`, that happens T -
    /// L later.
    pub fn kill_with_transfer(&mut self, node: NodeId, to: Option<NodeId>, stopped: bool) {
        let index = self.index(node);
        let prepared = self.prepare(index, to, stopped);
        self.kill(node);
        let Some(prepared) = prepared else {
            return;
        };
        let local = self.local_now(index);
        transfer::leader_died(
            &mut self.checker,
            index,
            prepared.to,
            prepared.request,
            local,
        );
        self.machines[index].prepared = Some(prepared);
        self.resend_transfer(node);
    }

    /// Sends the latest transfer that a dead process of this node has left, even if the node has
    /// restarted since.
    pub fn resend_transfer(&mut self, node: NodeId) {
        let index = self.index(node);
        if let Some(prepared) = self.machines[index].prepared {
            let Prepared { to, request, .. } = prepared;
            transfer::timeout_now_sent(&mut self.checker, self.now, index, to, &request);
            self.send_prepared(index, prepared);
        }
    }

    fn prepare(&self, index: usize, to: Option<NodeId>, stopped: bool) -> Option<Prepared> {
        let process = self.machines[index].process.as_ref()?;
        // The core may be ahead of what its driver has executed.
        process.leading?;
        let raft = process.node.raft();
        let Ok((to, Message::TimeoutNow(request))) = raft.prepare_transfer(to, stopped) else {
            return None;
        };
        let wait = match raft.config().lease() {
            Some(lease) if !stopped => raft.config().election_timeout() - lease,
            Some(_) | None => Duration::ZERO,
        };
        let due = self.local_now(index) + wait;
        Some(Prepared { to, request, due })
    }

    fn send_prepared(&mut self, index: usize, prepared: Prepared) {
        // A clock that has stopped never gets there.
        if let Some(due) = self.machines[index].clock.when_it_shows(prepared.due) {
            let message = Message::TimeoutNow(prepared.request);
            let to = self.index(prepared.to);
            driver::transmit(self, index, to, message, None, due.max(self.now));
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_core::{Event, Term};

    use super::*;
    use crate::{Invariant, Settings};

    const SECOND: Duration = Duration::from_secs(1);
    /// Enough for an election, and far less than a lease.
    const MOMENT: Duration = Duration::from_millis(20);

    fn led_world(seed: u64) -> (World, NodeId, Term) {
        let mut world = World::new(&Settings::default(), seed).unwrap();
        world.run_for(2 * SECOND).unwrap();
        let (leader, term) = world.leader().unwrap();
        (world, leader, term)
    }

    fn overlaps(mut world: World) -> bool {
        world.check_only(Invariant::OneLease);
        world.run_for(MOMENT).is_err()
    }

    #[test]
    fn a_successor_takes_over_at_once_and_late_copies_change_nothing() {
        for seed in 0..20 {
            let (mut world, leader, term) = led_world(seed);
            world.kill_with_transfer(leader, None, true);
            world.run_for(MOMENT).unwrap();
            let successor = world.leader().unwrap();
            assert_eq!(Some(successor.1), term.next());
            world.restart(leader);
            world.resend_transfer(leader);
            world.run_for(2 * SECOND).unwrap();
            assert_eq!(world.leader(), Some(successor));
        }
    }

    #[test]
    fn work_that_may_still_run_gets_its_time_to_stop() {
        let (mut world, leader, term) = led_world(1);
        world.kill_with_transfer(leader, None, false);
        world.run_for(Duration::from_millis(99)).unwrap();
        assert_eq!(world.highest_term(), term);
        world.run_for(MOMENT).unwrap();
        assert!(world.leader().is_some());
    }

    /// As a panic hook would send it, or a sender that trusts a closed socket.
    #[test]
    fn a_transfer_of_a_live_process_breaks_its_lease() {
        let (mut world, leader, _) = led_world(2);
        let index = world.index(leader);
        let prepared = world.prepare(index, None, true).unwrap();
        world.send_prepared(index, prepared);
        world.isolate(leader);
        assert!(overlaps(world));
    }

    #[test]
    fn a_second_transfer_for_the_next_term_breaks_the_lease_of_the_successor() {
        let (mut world, dead, _) = led_world(3);
        world.kill_with_transfer(dead, None, true);
        world.run_for(MOMENT).unwrap();
        world.restart(dead);
        world.run_for(SECOND).unwrap();
        let (successor, term) = world.leader().unwrap();
        world.isolate(successor);
        let mut others = world
            .node_ids()
            .filter(|id| ![dead, successor].contains(id));
        let stopped = true;
        let message = Message::TimeoutNow(TimeoutNow { term, stopped });
        let from = successor;
        world.check_only(Invariant::OneLease);
        world.deliver(others.next().unwrap(), Event::Receive { from, message });
        assert!(overlaps(world));
    }
}

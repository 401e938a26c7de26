//! Injects faults into a world.

use raft_core::state::RoleKind;
use raft_core::{LogPosition, NodeId};

use super::fault::{Fault, NodeFault, Nodes, Step};
use crate::checker::Violation;
use crate::settings::Conditions;
use crate::time::Time;
use crate::world::{Observer, World};

impl<O: Observer> World<O> {
    /// Injects the steps of a script at their times after `begin`, and returns after the last one.
    /// The steps must be sorted by time.
    ///
    /// # Errors
    ///
    /// The first [`Violation`] of an invariant.
    pub fn run_script(&mut self, begin: Time, script: &[Step]) -> Result<(), Violation> {
        for step in script {
            self.run_until(begin + step.at)?;
            self.inject(&step.fault);
        }
        Ok(())
    }

    /// Injects a fault now.
    pub fn inject(&mut self, fault: &Fault) {
        match fault {
            Fault::Node(nodes, fault) => {
                for node in self.resolve(nodes) {
                    self.inject_at(node, fault);
                }
            }
            Fault::Link {
                from,
                to,
                both_ways,
                cut,
            } => {
                let change = if *cut {
                    Self::cut_one_way
                } else {
                    Self::heal_one_way
                };
                let senders = self.resolve(from);
                let receivers = self.resolve(to);
                for from in senders {
                    for to in receivers.iter().filter(|to| **to != from) {
                        change(self, from, *to);
                        if *both_ways {
                            change(self, *to, from);
                        }
                    }
                }
            }
            Fault::HealAll => self.heal_all(),
            Fault::Partition(groups) => {
                let groups: Vec<&[NodeId]> = groups.iter().map(Vec::as_slice).collect();
                self.partition(&groups);
            }
            Fault::Links(links) => {
                self.partition(&[]);
                for (a, b) in links {
                    self.heal(*a, *b);
                }
            }
            Fault::Delay(delay) => self.change_conditions(|conditions| Conditions {
                delay_min: *delay.start(),
                delay_max: *delay.end(),
                ..conditions
            }),
            Fault::Loss(loss) => self.change_conditions(|conditions| conditions.with_loss(*loss)),
            Fault::Duplication(chance) => {
                self.change_conditions(|conditions| conditions.with_duplication(*chance));
            }
        }
    }

    fn inject_at(&mut self, node: NodeId, fault: &NodeFault) {
        match fault {
            NodeFault::Crash => self.crash(node),
            NodeFault::CrashAfter(actions) => self.crash_after_actions(node, *actions),
            NodeFault::Kill => self.kill(node),
            NodeFault::Restart => self.restart(node),
            NodeFault::Pause => self.pause(node),
            NodeFault::PauseAfter(actions) => self.pause_after_actions(node, *actions),
            NodeFault::Resume => self.resume(node),
            NodeFault::Isolate => self.isolate(node),
            NodeFault::Transfer { to, stopped } => self.transfer_leadership(node, *to, *stopped),
            NodeFault::KillWithTransfer { to, stopped } => {
                self.kill_with_transfer(node, *to, *stopped)
            }
            NodeFault::ResendTransfer => self.resend_transfer(node),
            NodeFault::Suspect => self.suspect_leader(node),
            NodeFault::Campaign => self.campaign(node),
            NodeFault::ForbidCampaigns => self.forbid_campaigns(node),
            NodeFault::AllowCampaigns => self.allow_campaigns(node),
            NodeFault::Clock(rate) => self.set_clock_rate(node, *rate),
            NodeFault::Log(index) => {
                let term = self.highest_term();
                let index = *index;
                let grown = LogPosition { term, index };
                self.set_log_tail(node, grown.max(self.last_log(node)));
            }
            NodeFault::LogDisk(sync) => self.set_log_disk(node, Some(sync.clone())),
            NodeFault::Propose(count) => {
                let _ = self.propose_next(node, *count);
            }
            NodeFault::Compact { keep } => self.compact(node, *keep),
            NodeFault::Change(change) => self.change_members(node, *change),
            NodeFault::Disk(sync) => {
                let mut options = self.disk(node);
                options.sync_min = *sync.start();
                options.sync_max = *sync.end();
                self.set_disk(node, options);
            }
        }
    }

    fn resolve(&self, nodes: &Nodes) -> Vec<NodeId> {
        let leader = self.leader().map(|(leader, _)| leader);
        match nodes {
            Nodes::These(nodes) => nodes.clone(),
            Nodes::Leader => leader.into_iter().collect(),
            Nodes::Followers => self
                .node_ids()
                .filter(|node| Some(*node) != leader)
                .collect(),
            Nodes::All => self.node_ids().collect(),
        }
    }

    /// Advances a follower's clock until its election timer fires, once for each of the two parts
    /// of its timeout.
    fn campaign(&mut self, node: NodeId) {
        for _ in 0..2 {
            let follows = self
                .role(node)
                .is_some_and(|role| role.kind() == RoleKind::Follower);
            if let Some((left, _)) = self.election_timer(node).filter(|_| follows) {
                self.leap_clock(node, left);
            }
        }
    }

    fn change_conditions(&mut self, change: impl Fn(Conditions) -> Conditions) {
        let (requests, responses) = self.conditions();
        self.set_conditions(change(requests), change(responses));
    }
}

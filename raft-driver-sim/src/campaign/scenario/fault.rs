//! Faults as plain data, so that the swarm can generate and shrink them, and files can store them
//! as text.

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::log::Change;
use raft_core::{LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::ScenarioError;
use crate::random::Chance;
use crate::settings::Settings;
use crate::world::ClockRate;

/// A fault and the time at which it is injected. Its text form is `1.5s crash leader`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Step {
    /// The time since the script began.
    pub at: Duration,
    /// The fault.
    pub fault: Fault,
}

/// The nodes that a fault affects. The leader is the one with the highest term at the moment when
/// the fault is injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Nodes {
    /// These nodes.
    These(Vec<NodeId>),
    /// The leader.
    Leader,
    /// All nodes but the leader.
    Followers,
    /// All nodes.
    All,
}

/// A fault to inject into a [`World`](crate::World), or the repair of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Applies a fault to each of these nodes.
    Node(Nodes, NodeFault),
    /// Cuts or heals the links between two sets of nodes.
    Link {
        /// The senders.
        from: Nodes,
        /// The receivers.
        to: Nodes,
        /// Whether the reverse direction is affected too.
        both_ways: bool,
        /// True to cut the links, false to heal them.
        cut: bool,
    },
    /// Heals all links.
    HealAll,
    /// Partitions the network, so that messages are delivered only within each group.
    Partition(Vec<Vec<NodeId>>),
    /// Cuts all links except those between these pairs of nodes.
    Links(Vec<(NodeId, NodeId)>),
    /// Sets the range of message delays.
    Delay(RangeInclusive<Duration>),
    /// Sets the probability that a message is lost.
    Loss(Chance),
    /// Sets the probability that a message is delivered twice.
    Duplication(Chance),
}

/// A fault or request for one node. Most variants correspond to a method of
/// [`World`](crate::World).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeFault {
    /// The machine loses power, and unsynced writes may be lost.
    Crash,
    /// The machine loses power after this many more actions.
    CrashAfter(u32),
    /// The process is killed, but the machine keeps running.
    Kill,
    /// The node starts from its disk, if it is down.
    Restart,
    /// The process is suspended.
    Pause,
    /// The process is suspended after this many more actions.
    PauseAfter(u32),
    /// A suspended process resumes.
    Resume,
    /// All links of the node are cut.
    Isolate,
    /// The node is asked to transfer leadership.
    Transfer {
        /// The successor, or `None` to let the core choose.
        to: Option<NodeId>,
        /// Whether the leader's application has already stopped its work.
        stopped: bool,
    },
    /// The process is killed, and the transfer that it has prepared is sent.
    KillWithTransfer {
        /// The successor, or `None` to let the core choose.
        to: Option<NodeId>,
        /// Whether the leader's work ends with its process.
        stopped: bool,
    },
    /// The transfer that the node's last killed leader has prepared is sent again.
    ResendTransfer,
    /// The node gets a hint that its leader has failed.
    Suspect,
    /// The node's clock jumps forward until its election timer expires, so that it campaigns.
    Campaign,
    /// The node votes, but does not campaign.
    ForbidCampaigns,
    /// The node may campaign again.
    AllowCampaigns,
    /// The clock runs at this rate.
    Clock(ClockRate),
    /// The end of the log advances to this index in the cluster's highest term, unless it is
    /// already later. Only for nodes that replicate no log.
    Log(LogIndex),
    /// Sets how long disk writes take.
    Disk(RangeInclusive<Duration>),
    /// Sets how long log writes take, without affecting writes of the term and vote.
    LogDisk(RangeInclusive<Duration>),
    /// Clients propose this many commands to the node.
    Propose(u32),
    /// The node takes a snapshot.
    Compact {
        /// How many entries that the snapshot covers are kept in the log.
        keep: u64,
    },
    /// The node is asked to change the membership.
    Change(Change),
}

impl NodeFault {
    /// Returns the [`Fault`] that applies this to one node.
    pub fn of(self, node: NodeId) -> Fault {
        Fault::Node(Nodes::These(vec![node]), self)
    }
}

impl Fault {
    /// Returns the same fault with node ids mapped by `rename`. The result is `None` if `rename`
    /// drops all of the affected nodes, or a node that the fault cannot do without.
    pub fn renamed(&self, mut rename: impl FnMut(NodeId) -> Option<NodeId>) -> Option<Fault> {
        fn set(nodes: &Nodes, rename: &mut impl FnMut(NodeId) -> Option<NodeId>) -> Option<Nodes> {
            let Nodes::These(nodes) = nodes else {
                return Some(nodes.clone());
            };
            let left: Vec<NodeId> = nodes.iter().filter_map(|node| rename(*node)).collect();
            (!left.is_empty()).then_some(Nodes::These(left))
        }
        Some(match self {
            Fault::Node(nodes, fault) => {
                let mut fault = fault.clone();
                match &mut fault {
                    NodeFault::Transfer { to: Some(id), .. }
                    | NodeFault::KillWithTransfer { to: Some(id), .. }
                    | NodeFault::Change(
                        Change::AddLearner(id)
                        | Change::Promote(id)
                        | Change::Remove(id)
                        | Change::Demote(id),
                    ) => *id = rename(*id)?,
                    _ => {}
                }
                Fault::Node(set(nodes, &mut rename)?, fault)
            }
            Fault::Link {
                from,
                to,
                both_ways,
                cut,
            } => Fault::Link {
                from: set(from, &mut rename)?,
                to: set(to, &mut rename)?,
                both_ways: *both_ways,
                cut: *cut,
            },
            Fault::Partition(groups) => {
                let mut group =
                    |group: &Vec<NodeId>| group.iter().filter_map(|node| rename(*node)).collect();
                Fault::Partition(groups.iter().map(&mut group).collect())
            }
            Fault::Links(links) => {
                let links = links
                    .iter()
                    .filter_map(|(a, b)| Some((rename(*a)?, rename(*b)?)));
                Fault::Links(links.collect())
            }
            Fault::HealAll | Fault::Delay(_) | Fault::Loss(_) | Fault::Duplication(_) => {
                self.clone()
            }
        })
    }

    /// The first node that the fault refers to but that does not exist in a world of this size.
    pub(crate) fn missing_node(&self, nodes: usize) -> Option<NodeId> {
        let mut missing = None;
        self.renamed(|node| {
            if node.0 >= nodes as u64 {
                missing.get_or_insert(node);
            }
            Some(node)
        });
        missing
    }
}

/// `Some(true)` if a fault requires a replicated log, `Some(false)` if it requires a world without
/// one, and `None` if either will do.
fn needs_log(fault: &Fault) -> Option<bool> {
    match fault {
        Fault::Node(_, NodeFault::Log(_)) => Some(false),
        Fault::Node(
            _,
            NodeFault::LogDisk(_)
            | NodeFault::Propose(_)
            | NodeFault::Compact { .. }
            | NodeFault::Change(_),
        ) => Some(true),
        _ => None,
    }
}

/// Checks that the steps are sorted by time, refer to existing nodes, and match whether the world
/// replicates a log.
pub(crate) fn check_script(script: &[Step], settings: &Settings) -> Result<(), ScenarioError> {
    let nodes = settings.nodes;
    let mut before = Duration::ZERO;
    for step in script {
        if step.at < before {
            return Err(ScenarioError(format!(
                "script: `{step}` is earlier than the step before it: sort the steps by time"
            )));
        }
        before = step.at;
        match needs_log(&step.fault) {
            Some(true) if settings.log.is_none() => {
                return Err(ScenarioError(format!(
                    "script: `{step}` requires a replicated log: add a [log] table"
                )));
            }
            Some(false) if settings.log.is_some() => {
                return Err(ScenarioError(format!(
                    "script: `{step}` cannot change a replicated log: use `propose`, or remove the [log] table"
                )));
            }
            _ => {}
        }
        if let Some(node) = step.fault.missing_node(nodes) {
            let last = nodes.saturating_sub(1);
            return Err(ScenarioError(format!(
                "script: `{step}`: there is no node {node}: use a node id from 0 to {last}"
            )));
        }
    }
    Ok(())
}

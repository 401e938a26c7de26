//! Faults as data: the swarm draws them, scenario files and the swarm's failures hold them as text.

use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::{Change, LogIndex, NodeId};
use serde::{Deserialize, Serialize};

use super::ScenarioError;
use crate::random::Chance;
use crate::settings::Settings;
use crate::world::ClockRate;

/// A fault and its time. Its text form is `1.5s crash leader`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Step {
    /// The time since the script began.
    pub at: Duration,
    /// The fault.
    pub fault: Fault,
}

/// A set of nodes. The leader, the one of the highest term, is looked up when the fault happens.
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

/// A fault of a [`World`](crate::World), or the end of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Each of these nodes has this fault.
    Node(Nodes, NodeFault),
    /// Links between two sets of nodes lose all messages, or none.
    Link {
        /// The senders.
        from: Nodes,
        /// The receivers.
        to: Nodes,
        /// Whether this holds in the other direction, too.
        both_ways: bool,
        /// Whether messages are lost.
        cut: bool,
    },
    /// No link is cut any more.
    HealAll,
    /// Messages arrive within a group only.
    Partition(Vec<Vec<NodeId>>),
    /// Messages arrive between these pairs of nodes only.
    Links(Vec<(NodeId, NodeId)>),
    /// The delay of messages.
    Delay(RangeInclusive<Duration>),
    /// The share of messages that is lost.
    Loss(Chance),
    /// The share of messages that arrives twice.
    Duplication(Chance),
}

/// A fault of one node. Most are methods of [`World`](crate::World).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeFault {
    /// The machine stops.
    Crash,
    /// The machine stops after so many more actions.
    CrashAfter(u32),
    /// The process stops.
    Kill,
    /// The node starts from its disk, if it is down.
    Restart,
    /// The process is suspended.
    Pause,
    /// The process is suspended after so many more actions.
    PauseAfter(u32),
    /// The process goes on.
    Resume,
    /// All links of the node are cut.
    Isolate,
    /// The node is asked to hand leadership over.
    Transfer {
        /// The successor. Default: the core chooses.
        to: Option<NodeId>,
        /// Whether the work of this leader has ended.
        stopped: bool,
    },
    /// The clock leaps until the election timer has run out and the node campaigns.
    Campaign,
    /// The node votes, but does not campaign.
    ForbidCampaigns,
    /// The node may campaign again.
    AllowCampaigns,
    /// The clock runs at this rate.
    Clock(ClockRate),
    /// The log grows to this index in the highest term of the world, unless it ends later.
    Log(LogIndex),
    /// Writes take so long.
    Disk(RangeInclusive<Duration>),
    /// Writes to the log take so long, but writes of the state do not.
    LogDisk(RangeInclusive<Duration>),
    /// Clients propose so many commands to the node.
    Propose(u32),
    /// The node takes a snapshot.
    Compact {
        /// The number of entries before the snapshot that stay in the log.
        keep: u64,
    },
    /// The node is asked to change the members.
    Change(Change),
}

impl NodeFault {
    /// The fault of a single node.
    pub fn of(self, node: NodeId) -> Fault {
        Fault::Node(Nodes::These(vec![node]), self)
    }
}

impl Fault {
    /// The same fault with other names for nodes. `None` if it names nodes, and `rename` drops all of them or one that
    /// it needs.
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
                    | NodeFault::Change(
                        Change::AddLearner(id) | Change::Promote(id) | Change::Remove(id),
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
                    |group: &Vec<NodeId>| group.iter().filter_map(|n| rename(*n)).collect();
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

    /// The first node that it names and a world of this size lacks.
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

/// Whether a fault needs a world with a replicated log, or one without it.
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

/// Checks that the steps are in order of time, name nodes of the world, and fit its log.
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

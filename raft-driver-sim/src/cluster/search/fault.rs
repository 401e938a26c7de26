//! The faults that a search injects, and their text form in a plan.

use core::fmt;

use raft_core::NodeId;
use raft_replica::member::Lane;

use crate::cluster::host::LANES;
use crate::cluster::traffic::Flow;

/// A set of machines, one bit each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Nodes(pub(super) u64);

impl Nodes {
    pub(super) const fn only(node: NodeId) -> Nodes {
        Nodes(1 << node.0)
    }

    pub(super) fn contains(self, node: NodeId) -> bool {
        self.0 >> node.0 & 1 == 1
    }

    pub(super) fn iter(self) -> impl Iterator<Item = NodeId> {
        let ids = 0..u64::from(u64::BITS - self.0.leading_zeros());
        ids.map(NodeId).filter(move |id| self.contains(*id))
    }
}

impl FromIterator<NodeId> for Nodes {
    fn from_iter<I: IntoIterator<Item = NodeId>>(ids: I) -> Nodes {
        Nodes(ids.into_iter().fold(0, |bits, id| bits | 1 << id.0))
    }
}

/// Two faults at one point are injected in the order of these variants. Packet and job faults come
/// last, because an earlier fault determines which packets and jobs exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fault {
    /// These machines lose all unsynced writes, and restart.
    PowerCut(Nodes),
    /// A machine restarts with an empty disk.
    Wipe(NodeId),
    /// These machines are cut off from the rest until the scenario cannot continue without them.
    Partition(Nodes),
    /// These machines are cut off from the rest for about the duration of an election.
    ShortPartition(Nodes),
    /// These machines have used up their quota or their inodes, until the scenario cannot continue
    /// that way.
    Quota(Nodes),
    NoInodes(Nodes),
    /// The power fails in the next job of a lane, after this many file operations. A part of the
    /// unsynced writes survives.
    TornJob(NodeId, Lane, u64),
    /// After this many file operations, one fails.
    FailedJob(NodeId, u64),
    DelayedJob(NodeId, Lane),
    DroppedPacket(Flow),
    DelayedPacket(Flow),
}

/// The names of the kinds of faults, in the order of [`Fault`].
pub(super) const KINDS: [&str; 11] = [
    "power-cut",
    "wipe",
    "partition",
    "short-partition",
    "quota",
    "no-inodes",
    "torn-job",
    "failed-job",
    "delayed-job",
    "dropped-packet",
    "delayed-packet",
];

impl Fault {
    pub(super) fn kind(self) -> &'static str {
        KINDS[match self {
            Fault::PowerCut(_) => 0,
            Fault::Wipe(_) => 1,
            Fault::Partition(_) => 2,
            Fault::ShortPartition(_) => 3,
            Fault::Quota(_) => 4,
            Fault::NoInodes(_) => 5,
            Fault::TornJob(..) => 6,
            Fault::FailedJob(..) => 7,
            Fault::DelayedJob(..) => 8,
            Fault::DroppedPacket(_) => 9,
            Fault::DelayedPacket(_) => 10,
        }]
    }

    /// Parses the output of [`Display`](fmt::Display), for a cluster with this many machines.
    fn parse(text: &str, machines: u64) -> Option<Fault> {
        let node = |text: &str| text.parse().ok().filter(|id| *id < machines).map(NodeId);
        let nodes = |text: &str| text.split('+').map(node).collect::<Option<Nodes>>();
        let lane = |text: &str| LANES.into_iter().find(|lane| lane_name(*lane) == text);
        let flow = |from, to, channel| {
            Some(Flow {
                from: node(from)?,
                to: node(to)?,
                is_stream: CHANNELS.iter().position(|other| *other == channel)? == 1,
            })
        };
        Some(match text.split(':').collect::<Vec<_>>()[..] {
            ["power-cut", ids] => Fault::PowerCut(nodes(ids)?),
            ["wipe", id] => Fault::Wipe(node(id)?),
            ["partition", ids] => Fault::Partition(nodes(ids)?),
            ["short-partition", ids] => Fault::ShortPartition(nodes(ids)?),
            ["quota", ids] => Fault::Quota(nodes(ids)?),
            ["no-inodes", ids] => Fault::NoInodes(nodes(ids)?),
            ["torn-job", id, name, calls] => {
                Fault::TornJob(node(id)?, lane(name)?, calls.parse::<u32>().ok()?.into())
            }
            ["failed-job", id, calls] => {
                Fault::FailedJob(node(id)?, calls.parse::<u32>().ok()?.into())
            }
            ["delayed-job", id, name] => Fault::DelayedJob(node(id)?, lane(name)?),
            ["dropped-packet", from, to, channel] => Fault::DroppedPacket(flow(from, to, channel)?),
            ["delayed-packet", from, to, channel] => Fault::DelayedPacket(flow(from, to, channel)?),
            _ => return None,
        })
    }
}

const CHANNELS: [&str; 2] = ["datagram", "stream"];

fn lane_name(lane: Lane) -> String {
    format!("{lane:?}").to_lowercase()
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.kind())?;
        match *self {
            Fault::PowerCut(nodes)
            | Fault::Quota(nodes)
            | Fault::NoInodes(nodes)
            | Fault::Partition(nodes)
            | Fault::ShortPartition(nodes) => {
                let ids: Vec<_> = nodes.iter().map(|id| id.to_string()).collect();
                f.write_str(&ids.join("+"))
            }
            Fault::Wipe(node) => write!(f, "{node}"),
            Fault::TornJob(node, lane, calls) => write!(f, "{node}:{}:{calls}", lane_name(lane)),
            Fault::FailedJob(node, calls) => write!(f, "{node}:{calls}"),
            Fault::DelayedJob(node, lane) => write!(f, "{node}:{}", lane_name(lane)),
            Fault::DroppedPacket(flow) | Fault::DelayedPacket(flow) => {
                let channel = CHANNELS[usize::from(flow.is_stream)];
                write!(f, "{}:{}:{channel}", flow.from, flow.to)
            }
        }
    }
}

/// A fault, and the number of the point at which it is injected.
pub(super) type Injection = (usize, Fault);

/// The text of a run without faults.
const NONE: &str = "none";

pub(super) fn plan_text(plan: &[Injection]) -> String {
    let parts: Vec<_> = plan
        .iter()
        .map(|(at, fault)| format!("{fault}@{at}"))
        .collect();
    if parts.is_empty() {
        return NONE.to_owned();
    }
    parts.join(",")
}

pub(super) fn parse_plan(text: &str, machines: u64) -> Result<Vec<Injection>, String> {
    let parse = |part: &str| {
        let (fault, point) = part.split_once('@')?;
        Some((point.parse().ok()?, Fault::parse(fault, machines)?))
    };
    let wrong = |part| {
        format!(
            "{part:?} is not a fault on one of {machines} nodes: copy the plan from a failure, such as partition:0+1@12,wipe:2@40"
        )
    };
    let parts = text.split(',').filter(|_| text != NONE);
    parts
        .map(|part| parse(part).ok_or_else(|| wrong(part)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_fault_reads_back_from_its_text() {
        let text = "power-cut:0+1+2@0,wipe:1@1,partition:0+2@2,short-partition:1@3,quota:0+1@3,no-inodes:2@3,\
            torn-job:2:log:4@4,failed-job:0:3@5,\
            delayed-job:1:apply@6,dropped-packet:0:1:stream@7,delayed-packet:2:0:datagram@8";
        let plan = parse_plan(text, 3).unwrap();
        assert!(plan.iter().map(|(_, fault)| fault.kind()).eq(KINDS));
        assert_eq!(plan_text(&plan), text);
        assert_eq!(parse_plan(&plan_text(&[]), 3), Ok(Vec::new()));
        assert!(parse_plan(text, 2).unwrap_err().contains("0+1+2"));
    }
}

//! Parses and prints faults. A printed fault parses back to the same value, so failure files can
//! store faults as text.

use core::fmt;
use core::str::FromStr;

use raft_core::log::Change;
use raft_core::{LogIndex, NodeId};

use super::units::{Percent, Span, Spans};
use super::{Fault, NodeFault, Nodes, ScenarioError, Step};
use crate::world::ClockRate;

/// The maximum number of words in the time of a step, as in `1 h 2 m 3 s 4 ms`.
const MAX_TIME_WORDS: usize = 8;

const FAULT_SYNTAX: &str = "crash WHO [after N], kill WHO, restart WHO, pause WHO [after N], resume WHO, isolate WHO, \
     transfer WHO [to B] [stopped], kill WHO transfer [to B] [stopped], resend-transfer WHO, suspect WHO, \
     campaign WHO, forbid-campaigns WHO, allow-campaigns WHO, clock WHO 101%, log WHO INDEX, \
     propose WHO N, compact WHO KEEP, members WHO add|promote|demote|remove B, disk WHO 1ms..5ms, log-disk WHO 1ms..5ms, cut A -> B, cut A - B, heal A -> B, heal A - B, heal, partition 0 1 | 2, links 0-1 1-2, \
     delay 1ms..5ms, loss 10%, duplication 5%; WHO is leader, followers, all, or nodes such as 0 or 0,2";

impl FromStr for Step {
    type Err = ScenarioError;

    fn from_str(text: &str) -> Result<Self, ScenarioError> {
        let words: Vec<&str> = text.split_whitespace().collect();
        // The time may have several words, as in `1m 30s`.
        let time = |count: usize| {
            words
                .get(..count)
                .unwrap_or_default()
                .join(" ")
                .parse::<Span>()
        };
        let longest = (1..=words.len().min(MAX_TIME_WORDS)).rfind(|count| time(*count).is_ok());
        let count = longest.unwrap_or(1);
        let Span(at) = time(count)?;
        let fault = words[count..].join(" ").parse()?;
        Ok(Step { at, fault })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", Span(self.at), self.fault)
    }
}

impl TryFrom<String> for Step {
    type Error = ScenarioError;

    fn try_from(text: String) -> Result<Self, ScenarioError> {
        text.parse()
    }
}

impl From<Step> for String {
    fn from(step: Step) -> Self {
        step.to_string()
    }
}

impl FromStr for Fault {
    type Err = ScenarioError;

    fn from_str(text: &str) -> Result<Self, ScenarioError> {
        // Remove the spaces inside lists, ranges and percentages, so that each is one word.
        let tight = [",", "..", "%"]
            .iter()
            .fold(text.replace('|', " | "), |text, sign| {
                let parts: Vec<&str> = text.split(sign).map(str::trim).collect();
                parts.join(sign)
            });
        let words: Vec<&str> = tight.split_whitespace().collect();
        parse_fault(&words).ok_or_else(|| {
            ScenarioError(format!(
                "`{text}` is not a valid fault: use one of {FAULT_SYNTAX}"
            ))
        })
    }
}

fn parse_fault(words: &[&str]) -> Option<Fault> {
    Some(match *words {
        ["heal"] => Fault::HealAll,
        [verb @ ("cut" | "heal"), from, arrow @ ("->" | "-"), to] => Fault::Link {
            from: parse_nodes(from)?,
            to: parse_nodes(to)?,
            both_ways: arrow == "-",
            cut: verb == "cut",
        },
        ["partition", ref groups @ ..] => {
            let groups = groups.split(|word| *word == "|");
            let mut groups = groups.map(|group| items(group).map(parse_node).collect());
            Fault::Partition(groups.by_ref().collect::<Option<_>>()?)
        }
        ["links", ref links @ ..] => {
            let links = items(links).map(|link| link.split_once('-'));
            let mut links = links.map(|link| Some((parse_node(link?.0)?, parse_node(link?.1)?)));
            Fault::Links(links.by_ref().collect::<Option<_>>()?)
        }
        ["delay", ref range @ ..] => Fault::Delay(range.join(" ").parse::<Spans>().ok()?.0),
        ["loss", share] => Fault::Loss(share.parse::<Percent>().ok()?.chance().ok()?),
        ["duplication", share] => Fault::Duplication(share.parse::<Percent>().ok()?.chance().ok()?),
        [verb, nodes, ref rest @ ..] => {
            Fault::Node(parse_nodes(nodes)?, parse_node_fault(verb, rest)?)
        }
        _ => return None,
    })
}

/// The items of a list with spaces or commas.
fn items<'a>(words: &[&'a str]) -> impl Iterator<Item = &'a str> {
    words.iter().flat_map(|word| word.split(','))
}

fn parse_node_fault(verb: &str, rest: &[&str]) -> Option<NodeFault> {
    Some(match (verb, rest) {
        ("crash", []) => NodeFault::Crash,
        ("crash", ["after", actions]) => NodeFault::CrashAfter(actions.parse().ok()?),
        ("kill", []) => NodeFault::Kill,
        ("restart", []) => NodeFault::Restart,
        ("pause", []) => NodeFault::Pause,
        ("pause", ["after", actions]) => NodeFault::PauseAfter(actions.parse().ok()?),
        ("resume", []) => NodeFault::Resume,
        ("isolate", []) => NodeFault::Isolate,
        ("transfer", rest) => {
            let (to, stopped) = parse_transfer(rest)?;
            NodeFault::Transfer { to, stopped }
        }
        ("kill", ["transfer", rest @ ..]) => {
            let (to, stopped) = parse_transfer(rest)?;
            NodeFault::KillWithTransfer { to, stopped }
        }
        ("resend-transfer", []) => NodeFault::ResendTransfer,
        ("suspect", []) => NodeFault::Suspect,
        ("campaign", []) => NodeFault::Campaign,
        ("forbid-campaigns", []) => NodeFault::ForbidCampaigns,
        ("allow-campaigns", []) => NodeFault::AllowCampaigns,
        ("clock", [rate]) => {
            NodeFault::Clock(ClockRate::millionths(rate.parse::<Percent>().ok()?.0))
        }
        ("log", [index]) => NodeFault::Log(LogIndex(index.parse().ok()?)),
        ("disk", range) => NodeFault::Disk(range.join(" ").parse::<Spans>().ok()?.0),
        ("log-disk", range) => NodeFault::LogDisk(range.join(" ").parse::<Spans>().ok()?.0),
        ("propose", [count]) => NodeFault::Propose(count.parse().ok()?),
        ("compact", [keep]) => NodeFault::Compact {
            keep: keep.parse().ok()?,
        },
        ("members", ["add", node]) => NodeFault::Change(Change::AddLearner(parse_node(node)?)),
        ("members", ["promote", node]) => NodeFault::Change(Change::Promote(parse_node(node)?)),
        ("members", ["demote", node]) => NodeFault::Change(Change::Demote(parse_node(node)?)),
        ("members", ["remove", node]) => NodeFault::Change(Change::Remove(parse_node(node)?)),
        _ => return None,
    })
}

/// The successor, and whether the leader's work has stopped.
fn parse_transfer(words: &[&str]) -> Option<(Option<NodeId>, bool)> {
    let rest = words.strip_suffix(&["stopped"]);
    Some((parse_successor(rest.unwrap_or(words))?, rest.is_some()))
}

fn write_transfer(f: &mut fmt::Formatter<'_>, to: Option<NodeId>, stopped: bool) -> fmt::Result {
    if let Some(to) = to {
        write!(f, " to {to}")?;
    }
    f.write_str(if stopped { " stopped" } else { "" })
}

fn parse_successor(words: &[&str]) -> Option<Option<NodeId>> {
    match words {
        [] => Some(None),
        ["to", node] => parse_node(node).map(Some),
        _ => None,
    }
}

fn parse_node(word: &str) -> Option<NodeId> {
    word.trim().parse().ok().map(NodeId)
}

fn parse_nodes(word: &str) -> Option<Nodes> {
    Some(match word {
        "leader" => Nodes::Leader,
        "followers" => Nodes::Followers,
        "all" => Nodes::All,
        ids => Nodes::These(ids.split(',').map(parse_node).collect::<Option<_>>()?),
    })
}

impl FromStr for Nodes {
    type Err = ScenarioError;

    fn from_str(text: &str) -> Result<Self, ScenarioError> {
        let remedy = "use leader, followers, all, or node ids such as 0,2";
        parse_nodes(text)
            .ok_or_else(|| ScenarioError(format!("`{text}` is not a set of nodes: {remedy}")))
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Nodes::These(nodes) => f.write_str(&join(nodes, ",")),
            Nodes::Leader => f.write_str("leader"),
            Nodes::Followers => f.write_str("followers"),
            Nodes::All => f.write_str("all"),
        }
    }
}

fn join(nodes: &[NodeId], separator: &str) -> String {
    let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    names.join(separator)
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Node(nodes, fault) => write_node_fault(f, nodes, fault),
            Fault::Link {
                from,
                to,
                both_ways,
                cut,
            } => {
                let verb = if *cut { "cut" } else { "heal" };
                let arrow = if *both_ways { "-" } else { "->" };
                write!(f, "{verb} {from} {arrow} {to}")
            }
            Fault::HealAll => f.write_str("heal"),
            Fault::Partition(groups) => {
                let groups: Vec<String> = groups.iter().map(|group| join(group, " ")).collect();
                write!(f, "partition {}", groups.join(" | "))
            }
            Fault::Links(links) => {
                f.write_str("links")?;
                links.iter().try_for_each(|(a, b)| write!(f, " {a}-{b}"))
            }
            Fault::Delay(range) => write!(f, "delay {}", Spans(range.clone())),
            Fault::Loss(chance) => write!(f, "loss {}", Percent(chance.as_millionths())),
            Fault::Duplication(chance) => {
                write!(f, "duplication {}", Percent(chance.as_millionths()))
            }
        }
    }
}

fn write_node_fault(f: &mut fmt::Formatter<'_>, who: &Nodes, fault: &NodeFault) -> fmt::Result {
    match fault {
        NodeFault::Crash => write!(f, "crash {who}"),
        NodeFault::CrashAfter(actions) => write!(f, "crash {who} after {actions}"),
        NodeFault::Kill => write!(f, "kill {who}"),
        NodeFault::Restart => write!(f, "restart {who}"),
        NodeFault::Pause => write!(f, "pause {who}"),
        NodeFault::PauseAfter(actions) => write!(f, "pause {who} after {actions}"),
        NodeFault::Resume => write!(f, "resume {who}"),
        NodeFault::Isolate => write!(f, "isolate {who}"),
        NodeFault::Transfer { to, stopped } => {
            write!(f, "transfer {who}")?;
            write_transfer(f, *to, *stopped)
        }
        NodeFault::KillWithTransfer { to, stopped } => {
            write!(f, "kill {who} transfer")?;
            write_transfer(f, *to, *stopped)
        }
        NodeFault::ResendTransfer => write!(f, "resend-transfer {who}"),
        NodeFault::Suspect => write!(f, "suspect {who}"),
        NodeFault::Campaign => write!(f, "campaign {who}"),
        NodeFault::ForbidCampaigns => write!(f, "forbid-campaigns {who}"),
        NodeFault::AllowCampaigns => write!(f, "allow-campaigns {who}"),
        NodeFault::Clock(rate) => write!(f, "clock {who} {}", Percent(rate.as_millionths())),
        NodeFault::Log(index) => write!(f, "log {who} {index}"),
        NodeFault::Disk(range) => write!(f, "disk {who} {}", Spans(range.clone())),
        NodeFault::LogDisk(range) => write!(f, "log-disk {who} {}", Spans(range.clone())),
        NodeFault::Propose(count) => write!(f, "propose {who} {count}"),
        NodeFault::Compact { keep } => write!(f, "compact {who} {keep}"),
        NodeFault::Change(Change::AddLearner(node)) => write!(f, "members {who} add {node}"),
        NodeFault::Change(Change::Promote(node)) => write!(f, "members {who} promote {node}"),
        NodeFault::Change(Change::Demote(node)) => write!(f, "members {who} demote {node}"),
        NodeFault::Change(Change::Remove(node)) => write!(f, "members {who} remove {node}"),
    }
}

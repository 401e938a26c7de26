//! Network topologies with permanently broken links, for the liveness check.

use core::fmt;

use serde::{Deserialize, Serialize};

use super::bounds::Bounds;

/// The working links. A link carries messages in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Links {
    /// For each sender, a bit mask of the receivers that it can reach.
    receivers: [u8; Bounds::MAX_NODES],
}

impl Links {
    pub(super) fn all(nodes: usize) -> Links {
        Links::only(nodes, |_, _| true)
    }

    /// The links for which `works(sender, receiver)` is true.
    pub(super) fn only(nodes: usize, mut works: impl FnMut(usize, usize) -> bool) -> Links {
        let mut receivers = [0; Bounds::MAX_NODES];
        for (from, to) in pairs(nodes).filter(|(from, to)| works(*from, *to)) {
            receivers[from] |= 1 << to;
        }
        Links { receivers }
    }

    pub(super) fn carries(self, from: usize, to: usize) -> bool {
        self.receivers[from] & 1 << to != 0
    }

    pub(super) fn both_ways(self, one: usize, other: usize) -> bool {
        self.carries(one, other) && self.carries(other, one)
    }

    /// Whether a node can be elected, which requires two-way links to enough nodes to form a
    /// majority with them.
    pub(super) fn can_elect(self, node: usize, nodes: usize) -> bool {
        let talks = |other: &usize| *other == node || self.both_ways(node, *other);
        (0..nodes).filter(talks).count() * 2 > nodes
    }
}

/// All pairs of a sender and a receiver.
fn pairs(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    let all = (0..nodes).flat_map(move |from| (0..nodes).map(move |to| (from, to)));
    all.filter(|(from, to)| from != to)
}

/// `0-1` for a link that works both ways, `0>1` for one that works from 0 to 1 only.
impl fmt::Display for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (from, to) in pairs(Bounds::MAX_NODES).filter(|(from, to)| self.carries(*from, *to)) {
            let both = self.carries(to, from);
            if !both || from < to {
                write!(f, "{separator}{from}{}{to}", if both { "-" } else { ">" })?;
                separator = " ";
            }
        }
        Ok(())
    }
}

/// A family of networks with broken links, on which liveness is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// One link is broken in one direction, or one node cannot receive at all, or one node cannot
    /// send at all.
    OneWay,
    /// Every combination of two-way links, for at most 5 nodes. This includes chains, stars and
    /// isolated nodes.
    TwoWay,
    /// Every combination of one-way links, for at most 4 nodes.
    Every,
}

impl Network {
    /// All variants.
    pub const ALL: [Network; 3] = [Network::OneWay, Network::TwoWay, Network::Every];

    /// The name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Network::OneWay => "one-way",
            Network::TwoWay => "two-way",
            Network::Every => "every",
        }
    }

    /// The networks of this family that have a broken link but can still elect a leader. Empty if
    /// there are too many to enumerate.
    pub(super) fn links(self, nodes: usize) -> Vec<Links> {
        let mut found: Vec<Links> = match self {
            Network::Every if nodes <= 4 => subsets(nodes, false),
            Network::TwoWay if nodes <= 5 => subsets(nodes, true),
            Network::Every | Network::TwoWay => Vec::new(),
            Network::OneWay => {
                let broken = |broken| Links::only(nodes, |from, to| (from, to) != broken);
                let deaf = |node| Links::only(nodes, |_, to| to != node);
                let mute = |node| Links::only(nodes, |from, _| from != node);
                let nodes = || 0..nodes;
                let one = pairs(nodes().len()).map(broken);
                one.chain(nodes().map(deaf))
                    .chain(nodes().map(mute))
                    .collect()
            }
        };
        found.sort_unstable();
        found.dedup();
        found.retain(|links| {
            let electable = (0..nodes).any(|node| links.can_elect(node, nodes));
            electable && *links != Links::all(nodes)
        });
        found
    }
}

/// All sets of links. With `both_ways`, a link works in both directions or in none.
fn subsets(nodes: usize, both_ways: bool) -> Vec<Links> {
    let links: Vec<_> = pairs(nodes)
        .filter(|(from, to)| !both_ways || from < to)
        .collect();
    let subset = |set: u32| {
        Links::only(nodes, |from, to| {
            let link = if both_ways {
                (from.min(to), from.max(to))
            } else {
                (from, to)
            };
            let index = links.iter().position(|other| *other == link);
            index.is_some_and(|index| set & 1 << index != 0)
        })
    };
    (0..1 << links.len()).map(subset).collect()
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(network: Network, nodes: usize) -> Vec<String> {
        let links = network.links(nodes);
        links.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_network_without_an_electable_node_is_left_out() {
        assert!(shown(Network::Every, 2).is_empty());
        let mut shown = shown(Network::TwoWay, 3);
        shown.sort_unstable();
        let expected = ["0-1", "0-1 0-2", "0-1 1-2", "0-2", "0-2 1-2", "1-2"];
        assert_eq!(shown, expected);
        let halves = Links::only(4, |from, to| from / 2 == to / 2);
        assert!(!Network::TwoWay.links(4).contains(&halves));
    }

    #[test]
    fn one_way_networks_have_a_broken_link_or_a_deaf_or_mute_node() {
        let shown = shown(Network::OneWay, 3);
        assert_eq!(shown.len(), 12);
        for expected in ["0-1 0-2 1>2", "0>1 0>2 1-2", "1>0 1-2 2>0"] {
            assert!(shown.iter().any(|links| links == expected), "{shown:?}");
        }
    }
}

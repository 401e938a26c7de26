//! Named topologies that `raft-sim explore --network` accepts for compatibility. Each is a subset of a [`Network`](super::Network). They
//! are a separate type because adding variants to that public enum would break its users.

use std::io;

use super::links::Links;
use super::recovery::Recovery;
use super::search::Search;
use super::{Bounds, ExploreError, Options, Report, finish, graph};

/// A topology: whether a link works, given the number of nodes, the sender and the receiver.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct Shape(fn(usize, usize, usize) -> bool);

impl Shape {
    pub fn named(name: &str) -> Option<Shape> {
        Some(Shape(match name {
            "chain" => |_, a, b| a.abs_diff(b) == 1,
            "ring" => |nodes, a, b| [1, nodes - 1].contains(&a.abs_diff(b)),
            "star" => |_, a, b| a.min(b) == 0,
            // Node 0 reaches only node 1, which is in a majority.
            "bridge" => |nodes, a, b| a + b == 1 || a.min(b) > 0 && a.max(b) <= nodes / 2 + 1,
            "cut" => |_, a, b| a.min(b) != 0,
            "deaf" => |_, _, to| to != 0,
            "mute" => |_, from, _| from != 0,
            _ => return None,
        }))
    }

    /// All permutations of this topology that have a broken link and can still elect a leader.
    fn links(self, nodes: usize) -> Vec<Links> {
        let place = |order: usize, node: usize| order / nodes.pow(node as u32) % nodes;
        let mut found: Vec<Links> = (0..nodes.pow(nodes as u32))
            .filter(|order| {
                (0..nodes).all(|a| (0..a).all(|b| place(*order, a) != place(*order, b)))
            })
            .map(|order| {
                Links::only(nodes, |a, b| {
                    self.0(nodes, place(order, a), place(order, b))
                })
            })
            .filter(|links| *links != Links::all(nodes))
            .filter(|links| (0..nodes).any(|node| links.can_elect(node, nodes)))
            .collect();
        found.sort_unstable();
        found.dedup();
        found
    }

    /// Searches with this topology instead of [`Options::network`].
    pub fn explore(
        self,
        bounds: Bounds,
        options: Options,
        progress: &(dyn Fn(&Report) + Sync),
        out: Option<&mut dyn io::Write>,
    ) -> Result<Report, ExploreError> {
        let mut search = Search::new(bounds, false, options)?;
        let mut networks = self.links(bounds.nodes);
        if networks.is_empty() {
            let error = "network: with this few nodes, the shape has no broken link or no connected majority: use more nodes";
            return Err(ExploreError::Bounds(error.to_owned()));
        }
        networks.extend(options.dead_ends.then(|| Links::all(bounds.nodes)));
        search.recovery = Recovery::new(networks);
        let (report, search) = finish(search, options, None, progress)?;
        if let Some(out) = out {
            graph::write(&search, out).map_err(|error| ExploreError::Graph(error.to_string()))?;
        }
        Ok(report)
    }
}

#[cfg(test)]
#[test]
fn five_nodes_take_each_place_of_a_shape() {
    let count = |name| Shape::named(name).expect("a shape").links(5).len();
    let names = ["chain", "ring", "star", "bridge", "cut", "deaf", "mute"];
    assert_eq!(names.map(count), [60, 12, 5, 60, 5, 5, 5]);
}

//! The explorer: a search of every reachable state of a small cluster of real [`raft_core`] nodes, within
//! [bounds](Bounds) on terms and rounds.
//!
//! Any message ever sent may arrive at any time, any number of times, or never. Any set timer may fire at any time. A
//! node may crash after any action and restart from its disk. Leaders are asked to transfer leadership, and nodes are
//! paused. Every step and every state is checked, and from every state the cluster must find a leader again.
//!
//! ```
//! use raft_driver_sim::explore::{Bounds, Options, explore};
//!
//! let report = explore(Bounds::plain(2, 1), Options::default(), &|_| {})?;
//! assert!(report.exhausted && report.violation.is_none());
//! println!("{} states", report.states);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! In reading order:
//! - `bounds`, `step`, `local` (one node), `log` (its log), `outcome` (takes a step), `key` (compares local states),
//!   `check` (checks a step), `messages` and `ranges` (the network), `history` (checks votes, leaders and leases),
//!   `committed` (checks logs), `recovery` and `links` (liveness);
//! - the search: `tables` (remembered steps), `transitions`, `symmetry`, `obsolete` and `audit` (useless messages),
//!   `store` and `search`, `graph`;
//! - `run` (one run), `trace` and `record` (the steps to a violation), `walk` (random runs) and `shrink`.

mod audit;
mod bounds;
mod check;
mod committed;
mod ensure;
mod graph;
mod history;
mod key;
mod links;
mod local;
mod log;
mod messages;
mod obsolete;
mod outcome;
mod ranges;
mod record;
mod recovery;
mod run;
mod search;
mod shape;
mod shrink;
mod step;
mod store;
mod symmetry;
mod tables;
#[cfg(test)]
mod tests;
mod trace;
mod transitions;
mod walk;

use core::fmt;
use std::io;

use serde::Serialize;

pub use self::bounds::Bounds;
pub use self::links::Network;
pub use self::shape::Shape;
pub use self::trace::{Replayed, Trace};
pub use self::walk::{Walk, Walked, walk};
pub use crate::former::in_explore::*;

use self::search::{End, Search};

/// The options of a search. The default searches the whole box with one thread.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of threads.
    pub threads: usize,
    /// Whether states that differ only in the names of the nodes are searched once.
    pub symmetry: bool,
    /// Whether messages that can no longer change a node are forgotten.
    pub forget: bool,
    /// Whether the cluster must find a leader again from every state, and commit a new entry if there is a log.
    pub dead_ends: bool,
    /// Networks with broken links on which the cluster must find a leader again, too. Default: none.
    pub network: Option<Network>,
    /// The search stops when it has found more states. Default: no limit.
    pub max_states: Option<u64>,
    /// The search stops when the states take more bytes of memory. Default: no limit.
    pub memory: Option<u64>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            threads: 1,
            symmetry: true,
            forget: true,
            dead_ends: true,
            network: None,
            max_states: None,
            memory: None,
        }
    }
}

/// The results of a search, or its progress.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The box.
    #[serde(rename = "box")]
    pub bounds: Bounds,
    /// Whether the whole box was searched.
    pub exhausted: bool,
    /// The number of states. States that differ only in the names of the nodes count once.
    pub states: u64,
    /// The number of states under all names of the nodes.
    pub expanded_states: u64,
    /// The number of transitions from `states` to other states.
    pub transitions: u64,
    /// The largest distance of a state from the first state, in transitions.
    pub depth: usize,
    /// The number of different states of a single node.
    pub local_states: usize,
    /// The number of different messages, with their senders and receivers.
    pub messages: usize,
    /// The number of recoveries with a leader in the first turn, in the second turn, and so on. A turn stands for the
    /// election timeout.
    pub recoveries: Vec<u64>,
    /// The memory for the states.
    pub bytes: u64,
    /// The duration of the search.
    pub seconds: f64,
    /// A shortest trace to a broken invariant.
    pub violation: Option<Trace>,
}

/// Searches a box. Any thread may call `progress`, about once a second.
///
/// # Errors
///
/// [`ExploreError`] if the box cannot be searched.
pub fn explore(
    bounds: Bounds,
    options: Options,
    progress: &(dyn Fn(&Report) + Sync),
) -> Result<Report, ExploreError> {
    finish(Search::new(bounds, options)?, options, progress).map(|(report, _)| report)
}

/// Searches a box and writes its graph, one JSON object a line: the box, the states, the transitions.
///
/// # Errors
///
/// [`ExploreError`] if the box cannot be searched or the graph cannot be written.
pub fn explore_graph(
    bounds: Bounds,
    options: Options,
    progress: &(dyn Fn(&Report) + Sync),
    out: &mut dyn io::Write,
) -> Result<Report, ExploreError> {
    let (report, search) = finish(Search::new(bounds, options)?, options, progress)?;
    graph::write(&search, out).map_err(|error| ExploreError::Graph(error.to_string()))?;
    Ok(report)
}

fn finish(
    mut search: Search,
    options: Options,
    progress: &(dyn Fn(&Report) + Sync),
) -> Result<(Report, Search), ExploreError> {
    let end = search.run(progress)?;
    let mut report = search.report(0);
    report.exhausted = matches!(end, End::Exhausted);
    if let End::Violation(found) = end {
        report.violation = Some(Trace::to(&search, &found));
    } else if options.forget {
        audit::audit(&search.tables()).map_err(ExploreError::Forgotten)?;
    }
    Ok((report, search))
}

/// Why a box cannot be searched, or a trace cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExploreError {
    /// This bound is out of range.
    Bounds(String),
    /// A new node breaks this invariant.
    Start(String),
    /// The box has too many different messages.
    TooManyMessages,
    /// The network has no variant in which a node can be elected, or too many variants.
    Network {
        /// The network.
        network: Network,
        /// The number of nodes.
        nodes: usize,
    },
    /// The search forgot a message that has an effect in this core, so its result is wrong. Set [`Options::forget`] to
    /// false.
    Forgotten(String),
    /// The graph cannot be written.
    Graph(String),
    /// A step of the trace is impossible, because the trace was made by different code.
    Impossible {
        /// The number of the step, from 1.
        step: usize,
    },
}

impl fmt::Display for ExploreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExploreError::Bounds(error) => f.write_str(error),
            ExploreError::Start(violation) => write!(f, "a new node is invalid: {violation}"),
            ExploreError::TooManyMessages => write!(
                f,
                "these bounds allow more than {} distinct messages: choose fewer terms or rounds",
                messages::MAX_MESSAGES
            ),
            ExploreError::Network { network, nodes } => write!(
                f,
                "network: no node can be elected in a {network} network of {nodes} nodes with a broken link, or there \
                 are too many such networks: choose another network or number of nodes"
            ),
            ExploreError::Forgotten(message) => write!(
                f,
                "the result is invalid, because a message that was discarded as obsolete has an effect: {message}; search again with --no-forget"
            ),
            ExploreError::Graph(error) => write!(f, "cannot write the graph: {error}"),
            ExploreError::Impossible { step } => write!(
                f,
                "step {step} cannot be replayed: use the build of raft-sim that wrote the trace"
            ),
        }
    }
}

impl core::error::Error for ExploreError {}

//! An election benchmark that can compare Raft libraries, by running each on the same simple
//! simulated network.
//!
//! Time advances in steps of 1 ms. In each step, the messages that are due are delivered in the
//! order in which they were sent, and then every live node is ticked. Each message is lost with a
//! given probability, or else delayed by a uniformly random 1 to 5 ms, so messages can be
//! reordered. The heartbeat interval is 100 ms, and election timeouts are drawn from [300, 600) ms.
//! Disk writes take no time. The seed determines all losses and delays.
//!
//! [`Ours`] measures `raft-core`. To measure another library, implement [`Contender`] for it, as
//! `peers/scorecard` does for the `raft` crate. Every value has a confidence interval, so that a
//! [comparison](compare) does not mistake noise for a difference.

mod arena;
mod cell;
mod compare;
mod measure;
mod networks;
mod ours;
mod row;

pub use arena::Outbox;
pub use cell::Cell;
pub use compare::{Comparison, Judged, Verdict, best, compare};
pub use networks::BadNetwork;
pub use ours::Ours;
pub use row::Row;

use core::fmt;

use serde::Serialize;

/// The minimum election timeout that all contenders must use, in milliseconds. The maximum is just
/// under twice as long.
pub const ELECTION_TIMEOUT: u64 = 300;
/// The heartbeat interval that all contenders must use, in milliseconds.
pub const HEARTBEAT_INTERVAL: u64 = 100;

/// A Raft library to be measured, together with its configuration.
pub trait Contender {
    /// The library's node type.
    type Node: Node;

    /// Its name in the table.
    fn name(&self) -> String;

    /// Creates node `index` of a new cluster of `nodes` voters. If the library can be seeded, it
    /// should use `seed`.
    fn node(&self, nodes: usize, index: usize, seed: u64) -> Self::Node;
}

/// A node of a [`Contender`].
pub trait Node {
    /// The library's message type.
    type Message;

    /// Advances the node's time by one millisecond.
    fn tick(&mut self, outbox: &mut Outbox<Self::Message>);

    /// Delivers a message from node `from`.
    fn receive(&mut self, from: usize, message: Self::Message, outbox: &mut Outbox<Self::Message>);

    /// The node's current term.
    fn term(&self) -> u64;

    /// Whether the node is the leader.
    fn leads(&self) -> bool;

    /// The size of a message in the library's own encoding, without framing.
    fn bytes(message: &Self::Message) -> u64;
}

/// The sample sizes and durations of the measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Sizes {
    /// The number of leader crashes, and also of cold starts.
    pub crashes: u64,
    /// The number of idle clusters whose messages and bytes are counted.
    pub steady: u64,
    /// How long each idle cluster runs, in simulated seconds.
    pub steady_seconds: u64,
    /// The number of clusters without crashes whose spurious elections are counted.
    pub spurious: u64,
    /// How long each of those clusters runs, in simulated seconds.
    pub spurious_seconds: u64,
    /// The number of clusters on each bad network.
    pub bad: u64,
    /// How long each of those clusters runs, in simulated seconds. Availability and leader changes
    /// are measured in the second half.
    pub bad_seconds: u64,
}

impl Sizes {
    /// The sizes of `raft-driver-mio/docs/reference/comparison.md`.
    pub const FULL: Sizes = Sizes {
        crashes: 1_000,
        steady: 20,
        steady_seconds: 60,
        spurious: 100,
        spurious_seconds: 600,
        bad: 10,
        bad_seconds: 60,
    };

    /// At most a tenth of [`Sizes::FULL`], for a quick check.
    pub const QUICK: Sizes = Sizes {
        crashes: 100,
        steady: 2,
        steady_seconds: 10,
        spurious: 4,
        spurious_seconds: 60,
        bad: 2,
        bad_seconds: 20,
    };
}

/// The scorecard of one contender.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Card {
    /// The name of the contender.
    pub name: String,
    /// One row for each cluster and network.
    pub rows: Vec<Row>,
}

impl Card {
    /// Measures a contender: 3, 5 and 7 nodes at 0, 10 and 30 % loss, then the bad networks.
    ///
    /// # Panics
    ///
    /// Panics if two nodes ever lead in the same term.
    pub fn measure<C: Contender>(contender: &C, sizes: Sizes) -> Card {
        let mut rows = Vec::new();
        for nodes in [3, 5, 7] {
            for loss in [0, 10, 30] {
                rows.push(measure::row(contender, sizes, nodes, loss));
            }
        }
        rows.extend(BadNetwork::ALL.map(|network| network.row(contender, sizes)));
        Card {
            name: contender.name(),
            rows,
        }
    }
}

impl fmt::Display for Card {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.name)?;
        for row in &self.rows {
            writeln!(f, "{row}")?;
        }
        Ok(())
    }
}

//! Deprecated aliases, which keep code for earlier releases compiling. `raft-driver-mio/docs/reference/archive.md` lists the names that
//! could not be kept.
#![allow(deprecated, reason = "the former names refer to each other")]
#![allow(
    non_snake_case,
    non_upper_case_globals,
    reason = "constants and functions stand in for variants"
)]

use std::io::BufRead;

use raft_core::{MessageKind, NodeId, Protocol};

use crate::scenario::bad_networks::{BadNetwork, Best, Outcome, Table};
use crate::timeline::{Recording, RecordingError};
use crate::{Observer, Settings, Violation, World, explore, lab, scenario};

/// Hides each item, and deprecates it with its note.
macro_rules! former {
    ($($note:literal $item:item)*) => {$(
        #[doc(hidden)]
        #[deprecated(note = $note)]
        $item
    )*};
}

former! {
    "use `Observation`" pub type Happening<'a> = crate::Observation<'a>;
    "use `ObservedFault`" pub type Fault = crate::ObservedFault;
    "use `true` and `false`" pub enum Postponing {}
    "use `MessageKind::is_request`" pub const fn is_request(kind: MessageKind) -> bool { kind.is_request() }
}

impl Postponing {
    pub const On: bool = true;
    pub const Off: bool = false;
}

#[doc(hidden)]
#[deprecated(note = "use `lab`")]
pub mod lab3a {
    use crate::lab::VARIANTS;
    pub use crate::lab::*;

    /// The bytes that encryption and authentication add to a datagram: a nonce and a tag.
    pub const SEAL_BYTES: u64 = 40;
    pub type Failure = String;
    pub enum Variant {}

    impl Variant {
        pub const DocumentPostponing: &str = VARIANTS[0].0;
        pub const PlainPostponing: &str = VARIANTS[1].0;
        pub const Standard: &str = VARIANTS[2].0;
        pub const DocumentWithout: &str = VARIANTS[3].0;
        pub const PlainWithout: &str = VARIANTS[4].0;
        pub const ALL: [&str; 5] = [
            Self::DocumentPostponing,
            Self::PlainPostponing,
            Self::Standard,
            Self::DocumentWithout,
            Self::PlainWithout,
        ];
    }
}

impl lab::Comparison {
    former! {
        "search `rows`" pub fn row(&self, test: lab::Test, variant: &str) -> Option<&lab::Row> {
            self.rows.iter().find(|row| (row.test, row.variant) == (test, variant))
        }
    }
}

#[doc(hidden)]
#[deprecated(note = "use `scenario::bad_networks`")]
pub mod pathologies {
    use std::sync::LazyLock;
    use std::time::Duration;

    use crate::scenario::bad_networks;
    pub use crate::scenario::bad_networks::{Best, Outcome, Row, Table};

    pub type Pathology = bad_networks::BadNetwork;
    pub type UnknownRow = crate::scenario::ScenarioError;
    pub static ALL: LazyLock<Vec<Pathology>> = LazyLock::new(Pathology::all);
    pub const ELECTION_TIMEOUT: Duration = bad_networks::ELECTION_TIMEOUT;
    pub const WATCHED: Duration = bad_networks::MEASURED_DURATION;
}

impl BadNetwork {
    former! {
        "use `measure` or `record`" pub fn world(&self, protocol: Protocol) -> Settings { self.settings(protocol) }
    }
}

impl Best {
    former! {
        "use `LeaderStays`" pub const UNDISTURBED: Best = Best::LeaderStays;
        "use `ReplacedOnce`" pub const REPLACED: Best = Best::ReplacedOnce;
        "use `NoLeader`" pub const LEADERLESS: Best = Best::NoLeader;
    }
}

impl Outcome {
    former! {
        "use `BadNetwork::measure`" pub fn of(network: &BadNetwork, protocol: Protocol, seeds: u64) -> Result<Self, Violation> {
            network.measure(protocol, seeds)
        }
    }
}

impl Table {
    former! {
        "use `measure`" pub fn play(seeds: u64) -> Result<Table, Violation> { Table::measure(seeds) }
    }
}

pub(crate) mod in_explore {
    former! {
        "use `Report`" pub type Progress = crate::explore::Report;
        "use `ExploreError`" pub type ReplayError = crate::explore::ExploreError;
        "use `String`" pub type BoundsError = String;
    }
}

impl explore::Network {
    former! {
        "`TwoWay` includes it" pub const Chain: Self = Self::TwoWay;
        "`TwoWay` includes it" pub const Star: Self = Self::TwoWay;
        "`TwoWay` includes it" pub const Ring: Self = Self::TwoWay;
        "`TwoWay` includes it" pub const Bridge: Self = Self::TwoWay;
        "`TwoWay` includes it" pub const Cut: Self = Self::TwoWay;
        "`OneWay` includes it" pub const Deaf: Self = Self::OneWay;
        "`OneWay` includes it" pub const Mute: Self = Self::OneWay;
    }
}

pub(crate) mod in_scenario {
    former! {
        "use `Fault`" pub type Deed = crate::scenario::Fault;
        "use `Nodes`" pub type Who = crate::scenario::Nodes;
    }
}

impl scenario::Fault {
    former! {
        "use `World::inject`" pub fn perform<O: Observer>(&self, world: &mut World<O>) { world.inject(self) }
    }
}

impl scenario::Nodes {
    former! {
        "use `These`" pub fn Node(node: NodeId) -> Self { Self::These(vec![node]) }
    }
}

pub(crate) mod in_swarm {
    former! {
        "use `Passed`" pub type Calm = crate::swarm::Passed;
        "use `scenario::Fault`" pub type Deed = crate::scenario::Fault;
    }
}

pub(crate) mod in_timeline {
    former! {
        "use `RoleSpan`" pub type Reign = crate::timeline::RoleSpan;
    }
}

impl Recording {
    former! {
        "use `read_all`" pub fn read(input: impl BufRead) -> Result<Self, RecordingError> {
            let several = |_| RecordingError("the file has several traces: use `read_all`".to_owned());
            let [only] = Self::read_all(input)?.try_into().map_err(several)?;
            Ok(only)
        }
    }
}

impl RecordingError {
    former! {
        "the text names the line" pub fn line(&self) -> Option<usize> {
            self.0.strip_prefix("line ")?.split_once(':')?.0.parse().ok()
        }
    }
}

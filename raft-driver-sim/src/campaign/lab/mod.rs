//! The tests of MIT 6.5840 Lab 3 (Raft) and Lab 4 (a key/value service on it) in simulated time.
//!
//! The tests follow the 2024 versions of the lab's `test_test.go` and `config.go`, on a network
//! modelled on its `labrpc`:
//!
//! - Requests and responses are separate messages. A request to or from a disconnected server is
//!   lost, and so is the response of a disconnected server. The core does not need to be notified
//!   of that.
//! - On [`Network::Reliable`], a message takes 20 to 100 µs, which represents the lab's delays for
//!   goroutines and encoding. Two candidates split the vote if they start within one round trip, so
//!   a network that is ten times slower has ten times as many split votes.
//! - [`Network::Unreliable`] adds 0 to 26 ms to requests, and drops 10 % of requests and responses.
//!   A server may then miss the first heartbeat, so the tests of Lab 3A wait up to one election
//!   timeout for all terms to agree.
//! - The heartbeat interval is 100 ms, the shortest that the lab allows. The minimum election
//!   timeout is 300 ms.
//!
//! The lab's limits apply: a leader within five seconds, one leader per term, at most ten heartbeat
//! rounds per second, and 120 seconds per test. A term change without a failure, which is only a
//! warning in the lab, fails the test. All servers must apply the same commands in the same order,
//! without gaps. In addition, the simulator checks its invariants after every step.
//!
//! The lab numbers log entries. These tests number commands instead, because a leader starts its
//! term with a no-op entry.
//!
//! The servers of Lab 4 are [complete nodes](crate::cluster). They replicate entries over ordered
//! streams, where packet loss appears as delay. A node compacts its log at twice the size of its
//! snapshot, so a log may exceed the lab's limit of 8,000 bytes once the snapshot exceeds 2,000
//! bytes. The clients are [sessions](raft_replica::Session) on the same network. They wait 15 ms
//! between operations, so that they perform about as many as in the lab's sample output.
//!
//! As in the lab, the RPC count is the number of requests sent. The byte count covers requests sent
//! and responses delivered, as encoded by [`raft_core::wire`].

mod agreement;
mod applied;
mod clerks;
mod clients;
mod commands;
mod compare;
mod elections;
mod harness;
mod outcome;
mod persistence;
mod recorder;
mod service;
mod snapshots;
mod store;
mod suite;
mod summary;
mod test;

use core::time::Duration;

use raft_core::Options;
use raft_core::config::Protocol;
use serde::Serialize;

use crate::random::Chance;
use crate::settings::{Conditions, LogOptions, Settings};
use crate::time::Time;
use crate::timeline::{Recorder, Recording, header_of};
use crate::world::Observer;

pub use compare::{Comparison, Row};
pub use outcome::Outcome;
pub use summary::{Distribution, FailedRun, Summary};
pub use test::{Part, Test};

/// The heartbeat interval, which gives ten rounds per second.
pub const HEARTBEAT: Duration = Duration::from_millis(100);
/// The minimum election timeout, T.
pub const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);
/// The time limit for a new leader, while a majority can communicate.
pub const LEADER_WITHIN: Duration = Duration::from_secs(5);
/// The limit of heartbeat rounds per second.
pub const HEARTBEATS_A_SECOND: usize = 10;

/// The lab's "generous" estimate of the duration of an election.
const ELECTION: Duration = Duration::from_secs(1);
/// The lab's time limit of a test.
const TEST_TIME_LIMIT: Duration = Duration::from_secs(120);
/// After how many entries the servers of Lab 3D take a snapshot.
const SNAPSHOT_EVERY: u64 = 10;
/// The size of a command of [`Test::RpcBytes`].
const LONG_COMMAND: u64 = 5_000;

/// The lab's two networks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Network {
    /// Nothing is lost. A message takes 20 to 100 µs.
    #[default]
    Reliable,
    /// Requests take another 0 to 26 ms. A tenth of the requests and responses is lost.
    Unreliable,
}

impl Network {
    /// The conditions of requests and responses.
    fn conditions(self) -> [Conditions; 2] {
        let least = Duration::from_micros(20);
        let most = Duration::from_micros(100);
        let reliable = Conditions::delay(least..=most);
        match self {
            Network::Reliable => [reliable; 2],
            Network::Unreliable => {
                let delayed = Conditions::delay(least..=most + Duration::from_millis(26));
                [delayed, reliable].map(|conditions| conditions.with_loss(Chance::percent(10)))
            }
        }
    }
}

/// The settings of the tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lab {
    /// The network. Default: reliable.
    pub network: Network,
    /// The protocol. Default: [`Protocol::Standard`].
    pub protocol: Protocol,
    /// Whether heartbeats and granted votes reset the election timer. Default: yes. Lab 4 ignores
    /// this and always resets it.
    pub postponing: bool,
}

impl Default for Lab {
    fn default() -> Self {
        Lab {
            network: Network::Reliable,
            protocol: Protocol::Standard,
            postponing: true,
        }
    }
}

impl Lab {
    /// Runs a test.
    pub fn run(&self, test: Test, seed: u64) -> Outcome {
        suite::run_unobserved(self, test, seed)
    }

    /// Runs a test with an observer, and returns both.
    pub fn run_observed<O: Observer>(&self, test: Test, seed: u64, observer: O) -> (Outcome, O) {
        suite::run(self, test, seed, observer)
    }

    /// Runs a test and records everything that happens.
    pub fn record(&self, test: Test, seed: u64) -> Recording {
        let (outcome, recorder) = self.run_observed(test, seed, Recorder::default());
        let end = Time::default() + outcome.time;
        let mut recording = recorder.finish(header_of(&self.settings(test, seed), seed), end);
        recording.header.title = Some(format!("Lab {}: {}", test.part(), test.title()));
        recording.header.failure = outcome.failure;
        recording
    }

    /// The `raft-sim` command that reproduces a run.
    pub fn replay(&self, test: Test, seed: u64) -> String {
        let network = match self.network {
            Network::Reliable => "",
            Network::Unreliable => " --unreliable",
        };
        format!(
            "raft-sim {} --test {} --seed {seed}{network}",
            test.part().command(),
            test.name()
        )
    }

    /// The network for a test. Some tests always use the unreliable one.
    fn network_of(&self, test: Test) -> Network {
        match test {
            Test::UnreliableAgree
            | Test::Figure8Unreliable
            | Test::UnreliableChurn
            | Test::SnapshotInstallUnreliable
            | Test::SnapshotInstallUnCrash => Network::Unreliable,
            _ => self.network,
        }
    }

    fn settings(&self, test: Test, seed: u64) -> Settings {
        let [requests, responses] = self.network_of(test).conditions();
        let mut log = LogOptions::default();
        if test == Test::RpcBytes {
            log.command_bytes = LONG_COMMAND;
        }
        log.snapshot_every = (test.part() == Part::D).then_some(SNAPSHOT_EVERY);
        Settings {
            nodes: test.peers(),
            options: Options {
                heartbeat_interval: HEARTBEAT,
                election_timeout: ELECTION_TIMEOUT,
                protocol: self.protocol,
                ..Options::default()
            },
            requests,
            responses,
            log: (test.part() != Part::A).then_some(log),
            postponing: self.postponing,
            meter: true,
            replay: Some(self.replay(test, seed)),
            ..Settings::default()
        }
    }
}

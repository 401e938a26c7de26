//! A script is the one source of everything that a run chooses.
//!
//! Without steps, a run follows the calm schedule: each packet, job and poll takes a fixed time,
//! and nothing fails. A seed, a fuzzer's bytes and the search only write scripts, so one shrinker
//! and one printed form serve all three. A step that does not apply has no effect, so any part of a
//! script is a script too.

use core::fmt;
use core::ops::RangeInclusive;
use core::time::Duration;

use raft_core::{Config, Limits, NodeId, Options};
use serde::{Deserialize, Serialize};

use super::drills::{Drill, USUAL_TIMEOUT_MS};
use crate::time::Time;

const NODES: RangeInclusive<usize> = 3..=5;
const SHORTEST_PACKET: usize = 64;
const TIMEOUTS_MS: RangeInclusive<u16> = 500..=USUAL_TIMEOUT_MS;
const LATEST_STEP: Duration = Duration::from_secs(600);

/// The steps are printed one per line, below the script and its list.
const PRINTED_DEPTH: usize = 2;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Script {
    pub(super) setup: Setup,
    /// In the order of time.
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Setup {
    /// Decides the election timeouts, which writes are torn, and what jitter and noise do.
    pub(super) seed: u64,
    pub(super) nodes: usize,
    /// The other nodes wait to be added.
    pub(super) voters: usize,
    pub(super) packet_bytes: usize,
    pub(super) snapshot_bytes: usize,
    pub(super) timeout_ms: u16,
    pub(super) leases: Leases,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) drill: Option<Drill>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Leases {
    /// Only then do nodes heed hints, and only then may a timer fire early.
    Off,
    On,
    ForReads,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Step(
    #[serde(with = "seconds")] pub(super) Time,
    pub(super) Action,
);

/// The nodes that a step concerns. Where a step needs one node, it takes the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Who {
    /// The leader of the highest term. If there is none, the node that this last stood for.
    Leader,
    /// All other nodes.
    Followers,
    All,
    Node(usize),
    Pair(usize, usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Action {
    Append(Who),
    AppendLarge {
        on: Who,
        bytes: u16,
    },
    Read(Who),
    AddVoter {
        on: Who,
        node: Who,
    },
    AddLearner {
        on: Who,
        node: Who,
    },
    Remove {
        on: Who,
        node: Who,
    },
    Demote {
        on: Who,
        node: Who,
    },
    /// Gives a member its present address again.
    SetAddress {
        on: Who,
        node: Who,
    },
    Transfer {
        on: Who,
        to: Who,
    },
    Suspect {
        on: Who,
        node: Who,
    },
    PauseCandidacy(Who),
    ResumeCandidacy(Who),
    Compact(Who),
    /// The node's clock skips its waits, until it campaigns or sends heartbeats.
    Timeout(Who),
    Crash {
        node: Who,
        when: Moment,
        loses: Loss,
        down_ms: u16,
    },
    /// One call that writes or syncs returns an error, after this many others.
    FailDisk {
        node: Who,
        after_calls: u8,
    },
    /// The process is suspended.
    Freeze {
        node: Who,
        ms: u16,
    },
    /// The node's next job or download takes this much longer.
    SlowJob {
        node: Who,
        ms: u16,
    },
    /// These three concern the next packet on each link.
    Lose {
        from: Who,
        to: Who,
    },
    Repeat {
        from: Who,
        to: Who,
        ms: u16,
    },
    Delay {
        from: Who,
        to: Who,
        ms: u16,
    },
    /// All packets of the next `ms` arrive at the end of that time.
    Hold {
        from: Who,
        to: Who,
        ms: u16,
    },
    /// All packets of the next `ms` are lost.
    Cut {
        from: Who,
        to: Who,
        ms: u16,
    },
    /// The same between these nodes and the others, in both directions.
    Partition {
        side: Who,
        ms: u16,
    },
    /// From now on packets, polls and jobs take a random time, up to these limits.
    Jitter {
        packet_us: u16,
        poll_us: u16,
        job_us: u16,
    },
    /// From now on these percentages of the packets are affected, and a few jobs are slow.
    Noise {
        lost: u8,
        repeated: u8,
        late: u8,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Moment {
    Now,
    /// After one poll, and this many further ones.
    AfterPolls(u8),
    /// In a call that writes or syncs, after this many others.
    InDiskCall(u8),
}

/// What a crash does to the writes that are not synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Loss {
    AllUnsynced,
    SomeUnsynced,
    /// The process is killed, and the machine keeps its page cache.
    Nothing,
}

pub(super) const fn ms(millis: u16) -> Duration {
    Duration::from_millis(millis as u64)
}

impl Setup {
    /// Refuses a setup in which even a correct driver could fail.
    fn check(&self) -> Result<(), String> {
        if !NODES.contains(&self.nodes) || !(1..=self.nodes).contains(&self.voters) {
            return Err(format!(
                "`nodes` must be in {NODES:?}, and `voters` from 1 to that number"
            ));
        }
        if self.packet_bytes < SHORTEST_PACKET || !TIMEOUTS_MS.contains(&self.timeout_ms) {
            return Err(format!(
                "`packet_bytes` must be at least {SHORTEST_PACKET}, and `timeout_ms` in {TIMEOUTS_MS:?}"
            ));
        }
        let mut needed = *self;
        if let Some(drill) = self.drill {
            drill.adapt(&mut needed);
        }
        if needed != *self {
            return Err(format!("this drill needs other limits: {needed:?}"));
        }
        Ok(())
    }

    pub(super) fn limits(&self) -> Limits {
        Limits {
            packet_bytes: self.packet_bytes,
            snapshot_bytes: self.snapshot_bytes,
            request_timeout: ms(self.timeout_ms),
            lease_reads: self.leases == Leases::ForReads,
        }
    }

    pub(super) fn config(&self, id: NodeId) -> Config {
        let options = Options {
            lease: (self.leases == Leases::Off).then_some(Duration::ZERO),
            ..Options::default()
        };
        Config::new(id, options).expect("these options are valid")
    }
}

impl Script {
    pub(super) fn parse(text: &str) -> Result<Script, String> {
        let text = text.trim_start_matches('\u{feff}');
        let mut script: Script = ron::from_str(text).map_err(|error| error.to_string())?;
        script.setup.check()?;
        if script
            .steps
            .iter()
            .any(|Step(time, _)| time.since(Time::default()) > LATEST_STEP)
        {
            return Err(format!("a step may not be later than {LATEST_STEP:?}"));
        }
        script.steps.sort_by_key(|Step(time, _)| *time);
        Ok(script)
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let style = ron::ser::PrettyConfig::new().depth_limit(PRINTED_DEPTH);
        ron::ser::to_writer_pretty(f, self, style).map_err(|_| fmt::Error)
    }
}

mod seconds {
    use core::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use crate::time::Time;

    const NANOS_PER_SECOND: f64 = 1e9;

    pub(super) fn serialize<S: Serializer>(time: &Time, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_f64(time.as_nanos() as f64 / NANOS_PER_SECOND)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Time, D::Error> {
        let seconds = Duration::try_from_secs_f64(f64::deserialize(from)?);
        Ok(Time::default() + seconds.map_err(D::Error::custom)?)
    }
}

//! Scenarios: the settings of a cluster together with a timed script of faults.
//!
//! # Scenario files
//!
//! A scenario is a TOML file that describes a simulated cluster and a script of faults. Run one
//! with `raft-sim run --scenario FILE`. The built-in scenarios in `scenarios/` are good starting
//! points.
//!
//! ```toml
//! title = "The leader crashes, and another is elected"
//! about = "What the reader of a picture should notice."
//! nodes = 3                       # nodes 0 to 2; at most 64
//! duration = "3s"
//! heartbeat = "100ms"             # default 50ms
//! election-timeout = "300ms"      # T; default 500ms
//! script = ["1s crash leader", "1900ms restart all"]
//!
//! [network]
//! delay = "8ms..20ms"             # default 100us..1ms
//! loss = "10%"
//! ```
//!
//! # Other keys
//!
//! | key | meaning |
//! |---|---|
//! | `seed` | the default for `--seed`; 1 if omitted |
//! | `picture` | the time window of the SVG picture, such as `"500ms..2s"`; the whole run if omitted |
//! | `protocol` | `"standard"` (the default) or `"plain"` |
//! | `disk` | how long a write takes, such as `"1ms..5ms"`; 0 if omitted |
//! | `network.duplication` | the share of messages that arrive twice |
//! | `network.straggling`, `network.straggler-delay` | the share of messages that are delayed further, and their maximum delay |
//! | `postponing = false` | simulates a driver bug: heartbeats and votes do not restart the election timer |
//! | `heartbeats-stretched = 10` | simulates a driver bug: the heartbeat interval is ten times too long |
//! | `lab3a` | runs a Lab 3A test (`"initial"`, `"reelection"` or `"many"`) in place of `nodes`, `duration` and `script` |
//!
//! Durations are written like `50ms`, `1.5s` or `1m30s`. `heartbeat` can be at most a third of
//! `election-timeout`.
//!
//! # Faults
//!
//! Each line of `script` is a time followed by a fault, in chronological order. `WHO`, `A` and `B`
//! are `leader`, `followers`, `all`, or node ids such as `0, 2`. Roles are evaluated when the fault
//! happens.
//!
//! | fault | effect |
//! |---|---|
//! | `crash WHO`, `crash WHO after 3` | the machine loses power, now or after three more actions |
//! | `kill WHO`, `restart WHO` | the process is killed, or restarts from its disk |
//! | `pause WHO`, `pause WHO after 3`, `resume WHO` | the process is suspended or resumed |
//! | `isolate WHO`, `cut A -> B`, `cut A - B` | links drop all messages, in one or both directions |
//! | `heal`, `heal A -> B`, `heal A - B` | links are restored |
//! | `partition 0 1 \| 2 3` | nodes reach only their own group |
//! | `links 0-1 1-2` | only these pairs are connected |
//! | `transfer WHO`, `transfer WHO to 2` | the node transfers leadership; append `stopped` to skip the wait for its work to stop |
//! | `kill WHO transfer`, `kill WHO transfer to 2` | the process is killed, and its prepared transfer is sent; `stopped` skips the wait |
//! | `resend-transfer WHO` | that transfer is sent again |
//! | `suspect WHO` | the node gets a hint that its leader has failed |
//! | `campaign WHO` | the node's clock jumps ahead until it campaigns |
//! | `forbid-campaigns WHO`, `allow-campaigns WHO` | the node stops or resumes campaigning; it still votes |
//! | `clock WHO 101%` | the clock runs at this rate; `0%` stops it |
//! | `disk WHO 1ms..5ms` | writes take this long |
//! | `delay 1ms..5ms`, `loss 10%`, `duplication 5%` | network conditions change |
//! | `log WHO 7` | the node's log position moves to index 7 in the highest term; only without `[log]` |
//!
//! # Log replication
//!
//! By default the nodes only elect a leader. Add a `[log]` table, even an empty one, to replicate
//! commands and enable the faults below.
//!
//! ```toml
//! [log]
//! joining = 1                     # the last node is not an initial member; add it with `members leader add 2`; default 0
//! propose-every = "50ms"          # how often clients write and read on each leader; default never
//! snapshot-every = 20             # committed entries from one snapshot to the next; default never
//! keep = 5                        # entries kept before a snapshot; default 0
//! ```
//!
//! | fault | effect |
//! |---|---|
//! | `propose WHO 5` | clients send the node five commands, which only a leader accepts |
//! | `compact WHO 10` | the node takes a snapshot and keeps the ten entries before it |
//! | `members WHO add 3` | the node is asked to add node 3, and may refuse; likewise `promote`, `demote` and `remove` |
//! | `log-disk WHO 1ms..5ms` | writes to the log take this long |

pub mod bad_networks;
mod fault;
mod file;
mod inject;
mod text;
mod units;

use core::fmt;
use core::ops::Range;
use core::time::Duration;

use raft_core::config::ConfigError;

use crate::campaign::lab::{Lab, Test};
use crate::settings::Settings;
use crate::time::{Time, nanos};
use crate::timeline::{Recorder, Recording, header_of};
use crate::world::World;

pub(crate) use fault::check_script;
pub use fault::{Fault, NodeFault, Nodes, Step};
pub(crate) use units::Span;
use units::Spans;

macro_rules! named {
    ($($name:literal),* $(,)?) => {
        /// The built-in scenarios, as pairs of a name and the text of the file.
        pub const NAMED: &[(&str, &str)] = &[
            $(($name, include_str!(concat!("../../../scenarios/", $name, ".toml")))),*
        ];
    };
}

named![
    "election",
    "leader-crash",
    "heartbeats-too-slow",
    "heartbeats-postpone",
    "heartbeats-do-not-postpone",
    "lab3a-postponed",
    "lab3a-not-postponed",
    "bridge",
    "chain",
    "one-way-cut",
    "lossy",
    "mute-leader",
    "minority-leader",
    "hand-over",
    "slow-disk",
    "returning-node-plain",
    "returning-node",
    "replicated-entry",
    "repaired-log",
];

/// A cluster with a script of faults, or a test of Lab 3A.
#[derive(Clone, Debug, PartialEq)]
pub struct Scenario {
    /// The title of its timeline.
    pub title: String,
    /// What to look for in its timeline.
    pub about: String,
    /// The default seed.
    pub seed: u64,
    /// The time window of the SVG image, in nanoseconds.
    pub picture: Range<u64>,
    run: Run,
}

#[derive(Clone, Debug, PartialEq)]
enum Run {
    Script {
        settings: Box<Settings>,
        duration: Duration,
        script: Vec<Step>,
    },
    Lab(Lab, Test),
}

/// An error in a scenario. Its message says how to fix it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScenarioError(String);

impl fmt::Display for ScenarioError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for ScenarioError {}

impl From<ConfigError> for ScenarioError {
    fn from(error: ConfigError) -> Self {
        ScenarioError(error.to_string())
    }
}

impl Scenario {
    /// Returns the built-in scenario with this name from [`NAMED`].
    ///
    /// # Errors
    ///
    /// Returns a [`ScenarioError`] that lists the valid names if there is no such scenario.
    pub fn named(name: &str) -> Result<Self, ScenarioError> {
        match NAMED.iter().find(|(known, _)| *known == name) {
            Some((_, file)) => Self::parse(file),
            None => {
                let names: Vec<&str> = NAMED.iter().map(|(name, _)| *name).collect();
                let names = names.join(", ");
                Err(ScenarioError(format!(
                    "there is no scenario `{name}`: use the path of a TOML file, or one of {names}"
                )))
            }
        }
    }

    /// Parses the text of a scenario file.
    ///
    /// # Errors
    ///
    /// Returns a [`ScenarioError`] that names the invalid key and says how to fix it.
    pub fn parse(text: &str) -> Result<Self, ScenarioError> {
        file::parse(text)
    }

    /// Runs the scenario and records it. `command` is stored in the recording as the command that
    /// reproduces the run.
    pub fn record(&self, seed: u64, command: &str) -> Recording {
        let mut recording = match &self.run {
            Run::Lab(lab, test) => lab.record(*test, seed),
            Run::Script {
                settings,
                duration,
                script,
            } => record(settings, seed, |world| {
                for step in script {
                    world.run_until(Time::default() + step.at)?;
                    world.inject(&step.fault);
                }
                world.run_until(Time::default() + *duration)
            }),
        };
        recording.header.title = Some(self.title.clone());
        recording.header.command = Some(command.to_owned());
        if let Some((_, script)) = self.script() {
            recording.header.notes = notes(Time::default(), script, &recording);
        }
        recording
    }

    /// Returns the settings and the script, or `None` for a lab test.
    pub fn script(&self) -> Option<(&Settings, &[Step])> {
        match &self.run {
            Run::Lab(..) => None,
            Run::Script {
                settings, script, ..
            } => Some((settings, script)),
        }
    }
}

/// Parses a duration, such as `50ms`, `1.5s` or `1m30s`.
///
/// # Errors
///
/// Returns a [`ScenarioError`] with examples if the text is not a duration.
pub fn duration(text: &str) -> Result<Duration, ScenarioError> {
    text.parse().map(|Span(duration)| duration)
}

/// Parses a time window, such as `500ms..2s`, into nanoseconds.
///
/// # Errors
///
/// Returns a [`ScenarioError`] if either end is not a duration, or the window ends before it
/// starts.
pub fn window(text: &str) -> Result<Range<u64>, ScenarioError> {
    text.parse()
        .map(|Spans(range)| nanos(*range.start())..nanos(*range.end()))
}

/// Records everything that `run` does with a world of valid settings.
pub(crate) fn record<E: fmt::Display>(
    settings: &Settings,
    seed: u64,
    run: impl FnOnce(&mut World<Recorder>) -> Result<(), E>,
) -> Recording {
    let mut world = World::observed(settings, seed, Recorder::default()).expect("valid settings");
    let failure = run(&mut world).err();
    let end = world.now();
    let recorder = world.into_observer();
    let mut recording = recorder.finish(header_of(settings, seed), end);
    recording.header.failure = failure.map(|failure| failure.to_string());
    recording
}

/// The annotations of a recording: one for each step of the script that was executed.
pub(crate) fn notes(begin: Time, script: &[Step], recording: &Recording) -> Vec<(u64, String)> {
    let times = script.iter().map(|step| {
        let at = begin + step.at;
        let text = match &step.fault {
            Fault::Node(_, NodeFault::Propose(1)) => "a client proposes an entry".to_owned(),
            Fault::Node(_, NodeFault::Propose(count)) => {
                format!("a client proposes {count} entries")
            }
            fault => fault.to_string(),
        };
        (at.as_nanos(), text)
    });
    let end = recording.end();
    times.take_while(|(at, _)| *at <= end).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_named_scenarios_are_valid() {
        for (name, _) in NAMED {
            let scenario = Scenario::named(name).unwrap_or_else(|error| panic!("{name}: {error}"));
            assert!(
                !scenario.title.is_empty() && !scenario.about.is_empty(),
                "{name}"
            );
        }
    }

    #[test]
    fn an_error_names_the_key_and_the_remedy() {
        let with = |rest: &str| format!("title = \"x\"\nduration = \"1s\"\n{rest}");
        for (text, named) in [
            ("title = \"x\"".to_owned(), "duration is missing"),
            (with("colour = \"red\""), "colour"),
            (with("heartbeat = \"5\""), "50ms"),
            (with("heartbeat = \"400ms\""), "heartbeat_interval"),
            (with("nodes = 0"), "between 1 and 64"),
            (with("script = [\"1s crash 3\"]"), "from 0 to 2"),
            (with("script = [\"1s explode 1\"]"), "crash WHO"),
            (
                with("script = [\"1s heal\", \"500ms heal\"]"),
                "sort the steps by time",
            ),
            (with("[network]\nloss = \"120%\""), "network.loss"),
            (with("lab3a = \"many\""), "remove nodes"),
            (with("script = [\"1s propose 1 1\"]"), "add a [log] table"),
            (with("script = [\"1s log 1 7\"]\n[log]"), "use `propose`"),
            (with("[log]\njoining = 3"), "log.joining"),
        ] {
            let error = Scenario::parse(&text).expect_err(&text);
            assert!(error.to_string().contains(named), "{text}: {error}");
        }
        let error = Scenario::named("nowhere").expect_err("no such name");
        assert!(error.to_string().contains("leader-crash"), "{error}");
    }

    #[test]
    fn faults_are_read_and_written_alike() {
        for text in [
            "crash leader after 3",
            "pause 0,2",
            "transfer 1 to 2 stopped",
            "transfer leader",
            "kill leader transfer",
            "kill 1 transfer to 2 stopped",
            "resend-transfer all",
            "suspect followers",
            "clock 1 99.5%",
            "log all 7",
            "propose all 3",
            "compact 1 20",
            "members leader add 3",
            "members all promote 3",
            "members 0 remove 3",
            "log-disk 1 1ms..2s",
            "disk followers 0ms..1.5s",
            "cut 0 -> followers",
            "heal 0 - 1",
            "partition 0 1 | 2",
            "links 0-1 1-2",
            "delay 1ms..5ms",
            "loss 12.5%",
        ] {
            assert_eq!(
                text.parse::<Fault>()
                    .map(|fault| fault.to_string())
                    .as_deref(),
                Ok(text)
            );
        }
    }

    #[test]
    fn the_same_seed_gives_the_same_recording() {
        let scenario = Scenario::named("leader-crash").expect("it is there");
        let one = scenario.record(7, "x");
        assert_eq!(one, scenario.record(7, "x"));
        assert_ne!(one, scenario.record(8, "x"));
        assert!(one.header.failure.is_none());
        let mut written = Vec::new();
        one.write(&mut written).expect("memory");
        assert_eq!(Recording::read_all(written.as_slice()), Ok(vec![one]));
    }
}

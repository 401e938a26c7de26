//! Measures how plain Raft and the default protocol behave under known network and machine
//! failures. The failures are listed in `scenarios/bad-networks.toml`.

use core::fmt;
use core::time::Duration;

use raft_core::config::Protocol;
use raft_core::{NodeId, Options};
use serde::{Deserialize, Serialize};

use super::units::{Percent, Span};
use super::{ScenarioError, Step, notes, record};
use crate::checker::Violation;
use crate::random::Chance;
use crate::settings::{Conditions, Settings};
use crate::time::Time;
use crate::timeline::Recording;
use crate::world::{Observer, World};

/// The minimum election timeout in all of these scenarios.
pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_millis(150);
/// The fault starts as soon as there is a leader after this time.
const FAULT_START: Duration = Duration::from_secs(2);
pub(crate) const MEASURED_DURATION: Duration = Duration::from_secs(60);
const RECORDED_DURATION: Duration = Duration::from_secs(12);
/// The time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);

/// A network or machine failure that is known to disrupt elections.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct BadNetwork {
    /// Its identifier, such as `S6`.
    pub id: String,
    /// A short description of the failure.
    pub title: String,
    /// The number of nodes.
    pub nodes: usize,
    /// The best known outcome.
    pub best: Best,
    #[serde(default, skip_serializing)]
    script: Vec<Step>,
    #[serde(skip_serializing)]
    every: Option<Span>,
    #[serde(skip_serializing)]
    loss: Option<Percent>,
    #[serde(skip_serializing)]
    heartbeat: Option<Span>,
    #[serde(default, skip_serializing)]
    same_draws: bool,
}

/// The best known outcome of a bad network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Best {
    /// The leader keeps its leadership.
    LeaderStays,
    /// One new leader is elected and keeps its leadership. An election attempt may occasionally
    /// fail.
    ReplacedOnce,
    /// No node can become leader, and the term does not increase.
    NoLeader,
}

/// How a protocol behaves under one failure, averaged over the seeds. Each run is observed for 60
/// seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Outcome {
    /// The percentage of the second half of the run during which a leader could exchange messages
    /// with a majority.
    pub available: f64,
    /// The number of leaders elected after the fault started.
    pub changes: f64,
    /// The number of leaders elected in the second half of the run.
    pub late_changes: f64,
    /// How much the highest term increased.
    pub terms: f64,
}

/// The outcomes of both protocols under one failure.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Row {
    /// The failure.
    #[serde(flatten)]
    pub network: BadNetwork,
    /// The outcome of plain Raft.
    pub plain: Outcome,
    /// The outcome of the default protocol.
    pub defaults: Outcome,
    /// Whether the default protocol matches the best known outcome.
    pub as_good: bool,
}

/// The outcomes for all known failures. It is displayed as a Markdown table.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Table {
    /// The number of seeds for each row.
    pub seeds: u64,
    /// The rows, in the order of the list.
    pub rows: Vec<Row>,
}

impl BadNetwork {
    /// Returns all known failures.
    pub fn all() -> Vec<BadNetwork> {
        #[derive(Deserialize)]
        struct File {
            network: Vec<BadNetwork>,
        }
        let file = include_str!("../../../scenarios/bad-networks.toml");
        let file: File = toml::from_str(file).expect("the list is valid");
        file.network
    }

    /// Returns the failure with this identifier, ignoring case.
    ///
    /// # Errors
    ///
    /// Returns a [`ScenarioError`] that lists the valid identifiers if there is no such failure.
    pub fn find(id: &str) -> Result<BadNetwork, ScenarioError> {
        let all = Self::all();
        let ids: Vec<&str> = all.iter().map(|network| network.id.as_str()).collect();
        let error = format!("there is no row `{id}`: choose one of {}", ids.join(", "));
        let found = all
            .into_iter()
            .find(|network| network.id.eq_ignore_ascii_case(id));
        found.ok_or(ScenarioError(error))
    }

    /// Records a run until twelve seconds after the fault begins.
    pub fn record(&self, protocol: Protocol, seed: u64) -> Recording {
        let mut begin = Time::default();
        let mut script = Vec::new();
        let mut recording = record(&self.settings(protocol), seed, |world| {
            script = self.start(world, RECORDED_DURATION)?;
            begin = world.now();
            world.run_script(begin, &script)?;
            world.run_until(begin + RECORDED_DURATION)
        });
        let plain = if protocol == Protocol::Plain {
            ", in plain Raft"
        } else {
            ""
        };
        recording.header.title = Some(format!("{}: {}{plain}", self.id, self.title));
        recording.header.notes = notes(begin, &script, &recording);
        recording
    }

    pub(crate) fn settings(&self, protocol: Protocol) -> Settings {
        let ms = Duration::from_millis;
        let heartbeat = self.heartbeat.map(|Span(interval)| interval);
        let delay = if self.same_draws {
            ms(5)..=ms(5)
        } else {
            ms(1)..=ms(10)
        };
        let loss = self.loss.and_then(|loss| loss.chance().ok());
        Settings {
            nodes: self.nodes,
            options: Options {
                heartbeat_interval: heartbeat.unwrap_or(ELECTION_TIMEOUT / 3),
                election_timeout: ELECTION_TIMEOUT,
                protocol,
                ..Options::default()
            },
            same_draws: self.same_draws,
            replay: Some("raft-sim scenarios".to_owned()),
            ..Settings::default()
        }
        .with_conditions(Conditions::delay(delay).with_loss(loss.unwrap_or(Chance::NEVER)))
    }

    /// Runs a world until the fault starts. Returns the script for the next `duration`, with node
    /// ids mapped so that the script's node 0 is the leader.
    fn start<O: Observer>(
        &self,
        world: &mut World<O>,
        duration: Duration,
    ) -> Result<Vec<Step>, Violation> {
        if self.same_draws {
            // All nodes would campaign at once, so let one of them win first.
            world
                .node_ids()
                .skip(1)
                .for_each(|node| world.forbid_campaigns(node));
            world.run_for(FAULT_START / 2)?;
            world
                .node_ids()
                .for_each(|node| world.allow_campaigns(node));
        }
        world.run_until(Time::default() + FAULT_START)?;
        let leader = loop {
            match world.leader() {
                Some((leader, _)) => break leader,
                None => world.run_for(SAMPLE_INTERVAL)?,
            }
        };
        let others = world.node_ids().filter(|node| *node != leader);
        let names: Vec<NodeId> = core::iter::once(leader).chain(others).collect();
        let mut script = Vec::new();
        let mut begin = Duration::ZERO;
        while begin < duration {
            script.extend(self.script.iter().filter_map(|step| {
                let fault = step
                    .fault
                    .renamed(|node| names.get(node.0 as usize).copied())?;
                let at = begin + step.at;
                Some(Step { at, fault })
            }));
            begin += self.every.map_or(duration, |Span(every)| every);
        }
        Ok(script)
    }

    /// Measures the outcome with the seeds 1 to `seeds`.
    ///
    /// # Errors
    ///
    /// The first [`Violation`] of an invariant.
    pub fn measure(&self, protocol: Protocol, seeds: u64) -> Result<Outcome, Violation> {
        let settings = self.settings(protocol);
        let mut sum = Outcome::default();
        for seed in 1..=seeds {
            let mut world = World::new(&settings, seed).expect("the list is valid");
            let script = self.start(&mut world, MEASURED_DURATION)?;
            let begin = world.now();
            let term = world.highest_term();
            let elected = world.stats().leaderships;
            let mut elected_late = 0;
            let mut steps = script.iter().peekable();
            let samples = MEASURED_DURATION.div_duration_f64(SAMPLE_INTERVAL) as u32;
            let mut available = 0;
            for sample in 0..samples {
                while let Some(step) = steps.next_if(|step| begin + step.at <= world.now()) {
                    world.inject(&step.fault);
                }
                if sample == samples / 2 {
                    elected_late = world.stats().leaderships;
                }
                world.run_for(SAMPLE_INTERVAL)?;
                available += u32::from(sample >= samples / 2 && is_available(&world));
            }
            sum.available += f64::from(available) * 100.0 / f64::from(samples / 2);
            sum.changes += (world.stats().leaderships - elected) as f64;
            sum.late_changes += (world.stats().leaderships - elected_late) as f64;
            sum.terms += (world.highest_term().0 - term.0) as f64;
        }
        let mean = |sum: f64| sum / seeds as f64;
        Ok(Outcome {
            available: mean(sum.available),
            changes: mean(sum.changes),
            late_changes: mean(sum.late_changes),
            terms: mean(sum.terms),
        })
    }
}

/// Whether a running leader can exchange messages with a majority.
fn is_available(world: &World) -> bool {
    let can_respond = |leader: NodeId, other: NodeId| {
        other == leader || (world.state(other).is_some() && world.are_linked(leader, other))
    };
    let nodes = world.node_ids().count();
    world.node_ids().any(|leader| {
        let leads = world.leading(leader).is_some() && !world.is_paused(leader);
        leads
            && world
                .node_ids()
                .filter(|other| can_respond(leader, *other))
                .count()
                > nodes / 2
    })
}

impl Outcome {
    /// Whether this outcome is at least as good as `best`.
    pub fn is_as_good_as(&self, best: Best) -> bool {
        let (available, changes, terms) = match best {
            Best::LeaderStays => (100.0, 0.0, 0.0),
            Best::ReplacedOnce => (100.0, 1.0, 1.5),
            Best::NoLeader => (0.0, 0.0, 0.0),
        };
        self.available >= available
            && self.changes <= changes
            && self.late_changes <= 0.0
            && self.terms <= terms
    }
}

impl Table {
    /// Measures all known failures with the seeds 1 to `seeds`.
    ///
    /// # Errors
    ///
    /// The first [`Violation`] of an invariant.
    pub fn measure(seeds: u64) -> Result<Table, Violation> {
        let rows = BadNetwork::all().into_iter().map(|network| {
            let defaults = network.measure(Protocol::Standard, seeds)?;
            Ok(Row {
                plain: network.measure(Protocol::Plain, seeds)?,
                defaults,
                as_good: defaults.is_as_good_as(network.best),
                network,
            })
        });
        let rows = rows.collect::<Result<Vec<Row>, Violation>>()?;
        Ok(Table { seeds, rows })
    }
}

impl fmt::Display for Best {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Best::LeaderStays => "the leader stays",
            Best::ReplacedOnce => "replaced once",
            Best::NoLeader => "no leader",
        })
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:.1} | {:.1} | {:.1} | {:.1}",
            self.available, self.changes, self.late_changes, self.terms
        )
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "| | n | | plain: available % | changes | late | terms | defaults: available % | changes | late | terms | best known | as good |\n\
             |---|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|---|---|"
        )?;
        for row in &self.rows {
            let BadNetwork {
                id,
                title,
                nodes,
                best,
                ..
            } = &row.network;
            let plain = row.plain;
            let defaults = row.defaults;
            let as_good = if row.as_good { "yes" } else { "no" };
            writeln!(
                f,
                "| {id} | {nodes} | {title} | {plain} | {defaults} | {best} | {as_good} |"
            )?;
        }
        Ok(())
    }
}

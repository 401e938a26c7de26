//! Parses and validates scenario files, whose format is described in the [parent module](super).

use core::time::Duration;

use raft_core::config::Protocol;
use raft_core::{Config, Membership, NodeId, Options};
use serde::Deserialize;

use super::fault::check_script;
use super::units::{Percent, Span, Spans};
use super::{Run, Scenario, ScenarioError, Step};
use crate::campaign::lab::{Lab, Test};
use crate::settings::{Conditions, DiskOptions, LogOptions, Settings};
use crate::time::nanos;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct File {
    title: String,
    #[serde(default)]
    about: String,
    #[serde(default = "one")]
    seed: u64,
    picture: Option<Spans>,
    lab3a: Option<Test>,
    nodes: Option<usize>,
    duration: Option<Span>,
    #[serde(default)]
    protocol: ProtocolName,
    heartbeat: Option<Span>,
    election_timeout: Option<Span>,
    #[serde(default = "yes")]
    postponing: bool,
    heartbeats_stretched: Option<u32>,
    #[serde(default)]
    network: NetworkTable,
    disk: Option<Spans>,
    log: Option<LogTable>,
    #[serde(default)]
    script: Vec<Step>,
}

const fn one() -> u64 {
    1
}

const fn yes() -> bool {
    true
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum ProtocolName {
    #[default]
    Standard,
    Plain,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
struct NetworkTable {
    delay: Option<Spans>,
    loss: Option<Percent>,
    duplication: Option<Percent>,
    straggling: Option<Percent>,
    straggler_delay: Option<Span>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
struct LogTable {
    joining: usize,
    snapshot_every: Option<u64>,
    keep: u64,
    propose_every: Option<Span>,
}

pub(super) fn parse(text: &str) -> Result<Scenario, ScenarioError> {
    let file: File = toml::from_str(text).map_err(|error| ScenarioError(error.to_string()))?;
    let run = match file.lab3a {
        Some(test) => lab(&file, test)?,
        None => script(&file)?,
    };
    let end = match &run {
        Run::Script { duration, .. } => nanos(*duration),
        Run::Lab(..) => u64::MAX,
    };
    let picture = file.picture.map_or(0..end, |Spans(range)| {
        nanos(*range.start())..nanos(*range.end())
    });
    Ok(Scenario {
        title: file.title,
        about: file.about,
        seed: file.seed,
        picture,
        run,
    })
}

fn invalid<T>(text: impl Into<String>) -> Result<T, ScenarioError> {
    Err(ScenarioError(text.into()))
}

fn lab(file: &File, test: Test) -> Result<Run, ScenarioError> {
    if file.nodes.is_some() || file.duration.is_some() || !file.script.is_empty() {
        return invalid(
            "lab3a: a lab test defines its own cluster and faults: remove nodes, duration and script",
        );
    }
    let lab = Lab {
        protocol: protocol(file),
        postponing: file.postponing,
        ..Lab::default()
    };
    Ok(Run::Lab(lab, test))
}

const fn protocol(file: &File) -> Protocol {
    match file.protocol {
        ProtocolName::Standard => Protocol::Standard,
        ProtocolName::Plain => Protocol::Plain,
    }
}

fn script(file: &File) -> Result<Run, ScenarioError> {
    let settings = Box::new(settings(file)?);
    let Some(Span(duration)) = file.duration else {
        return invalid("duration is missing: set it to the length of the run, such as \"5s\"");
    };
    let script = file.script.clone();
    check_script(&script, &settings)?;
    Ok(Run::Script {
        settings,
        duration,
        script,
    })
}

fn settings(file: &File) -> Result<Settings, ScenarioError> {
    let defaults = Options::default();
    let span = |span: Option<Span>, default| span.map_or(default, |Span(duration)| duration);
    let options = Options {
        protocol: protocol(file),
        heartbeat_interval: span(file.heartbeat, defaults.heartbeat_interval),
        election_timeout: span(file.election_timeout, defaults.election_timeout),
        ..defaults
    };
    let mut disk = DiskOptions::default();
    if let Some(Spans(range)) = &file.disk {
        disk.sync_min = *range.start();
        disk.sync_max = *range.end();
    }
    let nodes = file.nodes.unwrap_or(3);
    let most = Membership::MAX_MEMBERS;
    if !(1..=most).contains(&nodes) {
        return invalid(format!("nodes: {nodes} is not between 1 and {most}"));
    }
    let log = file.log.map(|log| LogOptions {
        joining: log.joining,
        snapshot_every: log.snapshot_every,
        keep: log.keep,
        propose_every: log.propose_every.map(|Span(every)| every),
        ..LogOptions::default()
    });
    if let Some(log) = log {
        if log.joining >= nodes {
            return invalid(
                "log.joining: the cluster needs at least one initial member: use a number less than nodes",
            );
        }
        if log.propose_every == Some(Duration::ZERO) {
            return invalid("log.propose-every: the interval must be greater than 0");
        }
    }
    if let Err(error) = Config::new(NodeId(0), options) {
        return invalid(error.to_string());
    }
    let heartbeat_stretch = file.heartbeats_stretched.unwrap_or(1);
    if !(1..=1_000).contains(&heartbeat_stretch) {
        return invalid("heartbeats-stretched: the factor must be between 1 and 1000");
    }
    let settings = Settings {
        nodes,
        options,
        disk,
        log,
        postponing: file.postponing,
        heartbeat_stretch,
        ..Settings::default()
    };
    Ok(settings.with_conditions(conditions(&file.network)?))
}

fn conditions(network: &NetworkTable) -> Result<Conditions, ScenarioError> {
    let chance = |key: &str, percent: Option<Percent>| {
        let chance = percent.unwrap_or(Percent(0)).chance();
        chance.map_err(|error| ScenarioError(format!("network.{key}: {error}")))
    };
    let delay = network.delay.clone();
    let conditions = delay
        .map_or_else(Conditions::default, |Spans(range)| Conditions::delay(range))
        .with_loss(chance("loss", network.loss)?)
        .with_duplication(chance("duplication", network.duplication)?);
    match (network.straggling, network.straggler_delay) {
        (None, None) => Ok(conditions),
        (Some(_), Some(Span(delay))) => {
            Ok(conditions.with_stragglers(chance("straggling", network.straggling)?, delay))
        }
        _ => invalid("network: straggling and straggler-delay must be set together"),
    }
}

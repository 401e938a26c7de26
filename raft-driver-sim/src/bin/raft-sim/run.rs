//! `raft-sim run`: records a run and draws its timeline.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use raft_core::config::Protocol;
use raft_driver_sim::campaign::lab::{Lab, Network, Part, Test};
use raft_driver_sim::campaign::scenario::bad_networks::BadNetwork;
use raft_driver_sim::campaign::scenario::{NAMED, Scenario};
use raft_driver_sim::campaign::swarm::Swarm;
use raft_driver_sim::timeline::{Recording, Timeline};

use crate::files::{self, in_file, quoted, read_json, read_text};
use crate::lab;

/// The help text for the exit status of this subcommand and of `view`.
pub(crate) const EXIT_STATUS: &str = "Exit status: 0 if the files were written, 1 if they were written but the run failed, 2 for a \
     usage or file error.";
const EXIT_USAGE_ERROR: u8 = 2;

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(flatten)]
    source: Source,
    /// The seed [default: the scenario's seed, or 1].
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// With --lab3a: use the lab's unreliable network.
    #[arg(long, requires = "lab3a")]
    unreliable: bool,
    /// With --row: use plain Raft instead of the default protocol.
    #[arg(long, requires = "row")]
    plain: bool,
    #[command(flatten)]
    output: Output,
}

/// The run to record.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Source {
    /// Record a scenario: the name of a built-in one (see --list), or a TOML file.
    #[arg(long, value_name = "NAME|FILE", value_parser = files::path())]
    scenario: Option<PathBuf>,
    /// Record the first twelve seconds of a fault from the table of `raft-sim scenarios`, such as
    /// S6.
    #[arg(long, value_name = "ID")]
    row: Option<String>,
    /// Record the run of `raft-sim swarm --seed N`.
    #[arg(long, requires = "seed")]
    swarm: bool,
    /// Record the run in a failure file that `raft-sim swarm` wrote.
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    failure: Option<PathBuf>,
    /// Record the run of `raft-sim lab3a --test TEST --seed N`.
    #[arg(long, value_name = "TEST", value_parser = lab::tests(Part::A))]
    lab3a: Option<Test>,
    /// Record the steps in a violation file that `raft-sim explore` wrote.
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    explored: Option<PathBuf>,
    /// List the built-in scenarios.
    #[arg(long)]
    list: bool,
}

/// The files to write.
#[derive(Debug, Args)]
pub(crate) struct Output {
    /// Write the timeline as an interactive HTML page.
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    html: Option<PathBuf>,
    /// Write the timeline as an SVG image.
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    svg: Option<PathBuf>,
    /// The time window of the SVG image, such as 500ms..2s [default: the scenario's window, or the
    /// whole run].
    #[arg(long, value_name = "FROM..TO", requires = "svg")]
    window: Option<String>,
    /// Write a trace with one JSON object per line (see raft-core/docs/internals/timelines.md).
    #[arg(long, value_name = "FILE", value_parser = files::path())]
    trace: Option<PathBuf>,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    if arguments.source.list {
        for (name, file) in NAMED {
            let title = Scenario::parse(file)
                .map_or_else(|error| error.to_string(), |scenario| scenario.title);
            say!("{name:<28} {title}");
        }
        return ExitCode::SUCCESS;
    }
    finish(record(arguments), &arguments.output)
}

/// Writes the output files and reports whether the run failed. The range is the default window of
/// the SVG image, in nanoseconds.
pub(crate) fn finish(
    recorded: Result<(Recording, core::ops::Range<u64>), String>,
    output: &Output,
) -> ExitCode {
    let drawn = recorded.and_then(|(recording, window)| {
        draw(&recording, window, output)?;
        Ok(recording.header.failure)
    });
    match drawn {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(failure)) => {
            say!("FAILED: {failure}");
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("raft-sim: {error}");
            ExitCode::from(EXIT_USAGE_ERROR)
        }
    }
}

fn record(arguments: &Arguments) -> Result<(Recording, core::ops::Range<u64>), String> {
    let source = &arguments.source;
    if let Some(name) = &source.scenario {
        let scenario = scenario(name)?;
        let seed = arguments.seed.unwrap_or(scenario.seed);
        let command = format!("raft-sim run --scenario {} --seed {seed}", quoted(name));
        return Ok((scenario.record(seed, &command), scenario.picture));
    }
    let seed = arguments.seed.unwrap_or(1);
    let (mut recording, command) = if let Some(id) = &source.row {
        let (protocol, plain) = if arguments.plain {
            (Protocol::Plain, " --plain")
        } else {
            (Protocol::Standard, "")
        };
        let row = BadNetwork::find(id).map_err(|error| error.to_string())?;
        let command = format!("--row {} --seed {seed}{plain}", row.id);
        (row.record(protocol, seed), command)
    } else if let Some(test) = source.lab3a {
        let network = if arguments.unreliable {
            Network::Unreliable
        } else {
            Network::Reliable
        };
        let lab = Lab {
            network,
            ..Lab::default()
        };
        let recording = lab.record(test, seed);
        let command = recording.header.command.clone().unwrap_or_default();
        let command = command.replace("raft-sim lab3a --test", "--lab3a");
        (recording, command)
    } else if let Some(file) = &source.explored {
        let trace: raft_driver_sim::explore::Trace = read_json(file)?;
        let recording = trace.record().map_err(|error| in_file(file, &error))?;
        (recording, format!("--explored {}", quoted(file)))
    } else if let Some(file) = &source.failure {
        let swarm: Swarm = read_json(file)?;
        swarm.check().map_err(|error| in_file(file, &error))?;
        (swarm.record(), format!("--failure {}", quoted(file)))
    } else {
        (Swarm::new(seed).record(), format!("--swarm --seed {seed}"))
    };
    recording.header.command = Some(format!("raft-sim run {command}"));
    let end = recording.end();
    Ok((recording, 0..end))
}

/// A built-in scenario, or a file if the name has a dot or a slash.
fn scenario(file: &Path) -> Result<Scenario, String> {
    match file.to_str().filter(|name| !name.contains(['.', '/'])) {
        Some(name) => Scenario::named(name).map_err(|error| error.to_string()),
        None => Scenario::parse(&read_text(file)?).map_err(|error| in_file(file, &error)),
    }
}

fn draw(
    recording: &Recording,
    window: core::ops::Range<u64>,
    output: &Output,
) -> Result<(), String> {
    let window = match &output.window {
        None => window,
        Some(text) => raft_driver_sim::campaign::scenario::window(text)
            .map_err(|error| format!("--window: {error}"))?,
    };
    let timeline = Timeline::new(recording);
    let write = |option: &str, file: &Option<PathBuf>, text: &dyn Fn() -> Vec<u8>| {
        let Some(file) = file else {
            return Ok(());
        };
        std::fs::write(file, text()).map_err(|error| {
            let error = in_file(file, &error);
            format!("--{option}: {error}: choose a file in a writable directory")
        })
    };
    write("trace", &output.trace, &|| {
        let mut text = Vec::new();
        // Writing to memory cannot fail.
        let _ = recording.write(&mut text);
        text
    })?;
    write("html", &output.html, &|| timeline.page().into_bytes())?;
    write("svg", &output.svg, &|| {
        timeline.svg(window.clone()).into_bytes()
    })?;
    say!(
        "{:.3} s, {} events, {} messages, {} leaderships",
        timeline.end as f64 / 1e9,
        timeline.moments.len(),
        timeline.messages.len(),
        timeline.leaderships()
    );
    Ok(())
}

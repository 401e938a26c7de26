//! `raft-sim view`: draws existing traces.

use std::fs::File;
use std::io::BufReader;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use raft_driver_sim::timeline::{Recording, merge};

use crate::files::{self, in_file, quoted};
use crate::run::{Output, finish};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The traces of a cluster's nodes (from raft node --trace), or a single trace from raft-sim.
    #[arg(required = true, value_name = "FILE", value_parser = files::path())]
    files: Vec<PathBuf>,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments) -> ExitCode {
    finish(read(&arguments.files), &arguments.output)
}

fn read(files: &[PathBuf]) -> Result<(Recording, core::ops::Range<u64>), String> {
    let mut recordings = Vec::new();
    let mut command = "raft-sim view".to_owned();
    for file in files {
        let input = File::open(file).map_err(|error| in_file(file, &error))?;
        let traces = Recording::read_all(BufReader::new(input));
        recordings.extend(traces.map_err(|error| in_file(file, &error))?);
        command += &format!(" {}", quoted(file));
    }
    let mut recording = merge(recordings).map_err(|error| error.to_string())?;
    let header = &mut recording.header;
    header.command.get_or_insert(command);
    header
        .title
        .get_or_insert_with(|| "A run of Raft".to_owned());
    let end = recording.end();
    Ok((recording, 0..end))
}

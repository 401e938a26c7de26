//! Measures the effect of resetting the election timer on heartbeats and votes ("postponing"
//! elections). Our results are listed next to those of a write-up of the lab, which the table calls
//! "the document".

use core::fmt;

use raft_core::config::Protocol;
use serde::Serialize;

use super::{Lab, Summary, Test};

/// The variants of the comparison, in the order of the table.
const VARIANTS: [(&str, Source); 5] = [
    ("postponed, the document (Go)", Source::Document(0)),
    ("postponed, plain Raft", Source::Ours(Protocol::Plain, true)),
    (
        "postponed, all rules (default)",
        Source::Ours(Protocol::Standard, true),
    ),
    ("not postponed, the document (Go)", Source::Document(1)),
    (
        "not postponed, plain Raft",
        Source::Ours(Protocol::Plain, false),
    ),
];

#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// A column of [`WRITE_UP`].
    Document(usize),
    /// The protocol, and whether elections are postponed.
    Ours(Protocol, bool),
}

/// The write-up's single runs with and without postponed elections: RPCs, bytes and highest term.
const WRITE_UP: [(Test, [[u32; 3]; 2]); 3] = [
    (Test::Initial, [[100, 25_276, 1], [198, 48_454, 22]]),
    (Test::Reelection, [[166, 32_837, 8], [250, 49_785, 23]]),
    (Test::Many, [[786, 150_094, 13], [1_980, 411_222, 72]]),
];

/// The results of one variant on one test.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Row {
    /// The test.
    pub test: Test,
    /// The implementation, and whether elections are postponed.
    pub variant: &'static str,
    /// The number of runs. `rpcs`, `bytes` and `terms` are medians over these runs.
    pub runs: usize,
    /// RPCs of a run.
    pub rpcs: f64,
    /// Bytes of a run.
    pub bytes: f64,
    /// The highest term of a run.
    pub terms: f64,
    /// The highest term of all runs.
    pub most_terms: f64,
    /// The number of failed runs. `None` for the write-up, which does not report it.
    pub failed_runs: Option<usize>,
}

/// A comparison of this implementation with a write-up of the lab, with and without heartbeats
/// resetting the election timer.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Comparison {
    /// One row for each variant of each test.
    pub rows: Vec<Row>,
}

impl Comparison {
    /// Runs each variant of each test with all seeds. Tests outside Lab 3A are skipped, because the
    /// write-up does not cover them.
    pub fn run(tests: &[Test], seeds: impl IntoIterator<Item = u64> + Clone) -> Self {
        let documented = WRITE_UP.iter().filter(|(test, _)| tests.contains(test));
        let all = documented.flat_map(|line| VARIANTS.map(|variant| (line, variant)));
        let rows = all.map(|(line, (variant, source))| row(line, variant, source, seeds.clone()));
        Comparison {
            rows: rows.collect(),
        }
    }
}

fn row(
    (test, document): &(Test, [[u32; 3]; 2]),
    variant: &'static str,
    source: Source,
    seeds: impl IntoIterator<Item = u64>,
) -> Row {
    let test = *test;
    match source {
        Source::Document(column) => {
            let [rpcs, bytes, terms] = document[column].map(f64::from);
            Row {
                test,
                variant,
                runs: 1,
                rpcs,
                bytes,
                terms,
                most_terms: terms,
                failed_runs: None,
            }
        }
        Source::Ours(protocol, postponing) => {
            let lab = Lab {
                protocol,
                postponing,
                ..Lab::default()
            };
            let summary = Summary::run(&lab, test, seeds);
            Row {
                test,
                variant,
                runs: summary.runs,
                rpcs: summary.rpcs.median,
                bytes: summary.bytes.median,
                terms: summary.terms.median,
                most_terms: summary.terms.max,
                failed_runs: Some(summary.failures.len()),
            }
        }
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for rows in self.rows.chunk_by(|a, b| a.test == b.test) {
            writeln!(
                f,
                "{:<34} {:>7} {:>8} {:>6} {:>7} {:>7}",
                rows[0].test.title(),
                "RPCs",
                "bytes",
                "terms",
                "at most",
                "failed"
            )?;
            for row in rows {
                let failed = row
                    .failed_runs
                    .map(|failed| format!("{failed}/{}", row.runs));
                writeln!(
                    f,
                    "  {:<32} {:>7} {:>8} {:>6} {:>7} {:>7}",
                    row.variant,
                    row.rpcs,
                    row.bytes,
                    row.terms,
                    row.most_terms,
                    failed.as_deref().unwrap_or("-")
                )?;
            }
        }
        Ok(())
    }
}

//! Statistics for a test that was run with many seeds.

use core::time::Duration;

use serde::Serialize;

use super::{Lab, Outcome, Test};

/// A summary of the distribution of some values. All fields are zero if there are no values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Distribution {
    /// The smallest.
    pub min: f64,
    /// The median.
    pub median: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The largest.
    pub max: f64,
}

impl Distribution {
    /// The distribution of these values.
    pub fn of(values: impl IntoIterator<Item = f64>) -> Self {
        let mut values: Vec<f64> = values.into_iter().collect();
        values.sort_unstable_by(f64::total_cmp);
        // Use the nearest-rank method, so that each percentile is a value that occurred.
        let rank = |percent: usize| {
            let rank = (values.len() * percent).div_ceil(100).max(1);
            values.get(rank - 1).copied().unwrap_or_default()
        };
        Distribution {
            min: rank(0),
            median: rank(50),
            p99: rank(99),
            max: rank(100),
        }
    }
}

/// The outcomes of a test over many seeds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Summary {
    /// The test.
    pub test: Test,
    /// The number of seeds.
    pub runs: usize,
    /// The failed runs.
    pub failures: Vec<FailedRun>,
    /// The time to elect a leader, in seconds, over all elections.
    pub seconds_to_leader: Distribution,
    /// The highest term of a run.
    pub terms: Distribution,
    /// The [excess terms](Outcome::excess_terms) of a run.
    pub excess_terms: Distribution,
    /// The number of runs with excess terms, which indicate split votes.
    pub runs_with_excess_terms: usize,
    /// Sent requests of a run.
    pub rpcs: Distribution,
    /// Bytes of a run.
    pub bytes: Distribution,
    /// Simulated seconds of a run.
    pub seconds: Distribution,
    /// Committed commands of a run.
    pub commits: Distribution,
}

/// A failed run.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FailedRun {
    /// The seed.
    pub seed: u64,
    /// Why the run failed.
    pub failure: String,
    /// The command that reproduces the run.
    pub replay: String,
}

impl Summary {
    /// Runs a test with each of these seeds.
    pub fn run(lab: &Lab, test: Test, seeds: impl IntoIterator<Item = u64>) -> Self {
        let outcomes: Vec<Outcome> = seeds.into_iter().map(|seed| lab.run(test, seed)).collect();
        let spread = |value: fn(&Outcome) -> u64| {
            Distribution::of(outcomes.iter().map(|outcome| value(outcome) as f64))
        };
        let failed = |outcome: &Outcome| {
            let failure = outcome.failure.clone()?;
            Some(FailedRun {
                seed: outcome.seed,
                failure,
                replay: lab.replay(test, outcome.seed),
            })
        };
        let elections = outcomes.iter().flat_map(|outcome| &outcome.to_leader);
        Summary {
            test,
            runs: outcomes.len(),
            failures: outcomes.iter().filter_map(failed).collect(),
            seconds_to_leader: Distribution::of(elections.map(Duration::as_secs_f64)),
            terms: spread(|outcome| outcome.terms),
            excess_terms: spread(|outcome| outcome.excess_terms),
            runs_with_excess_terms: outcomes
                .iter()
                .filter(|outcome| outcome.excess_terms > 0)
                .count(),
            rpcs: spread(|outcome| outcome.rpcs),
            bytes: spread(|outcome| outcome.bytes),
            seconds: Distribution::of(outcomes.iter().map(|outcome| outcome.time.as_secs_f64())),
            commits: spread(|outcome| outcome.commits),
        }
    }

    /// Whether all runs passed.
    pub fn passed(&self) -> bool {
        self.failures.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_distribution_names_values_that_occurred() {
        let values = (1..=200).rev().map(f64::from);
        let expected = Distribution {
            min: 1.0,
            median: 100.0,
            p99: 198.0,
            max: 200.0,
        };
        assert_eq!(Distribution::of(values), expected);
        assert_eq!(Distribution::of([7.0]).p99, 7.0);
        assert_eq!(Distribution::of([]), Distribution::default());
    }
}

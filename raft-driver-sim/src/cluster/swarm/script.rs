//! A run as data, and the TOML file that holds it.
//!
//! In this example a clock is far slower than leases allow, so two nodes hold a lease at once:
//!
//! ```toml
//! seed = 1
//! steps = [
//!     "expect responses",
//!     "leader clock-percent 10",
//!     "leader partition-with 0",
//!     "wait 10s",
//! ]
//!
//! [cluster]
//! initial_members = 5
//! ```
//!
//! An `expect` step first ends all faults except those marked `stays`. `syntax.rs` lists the steps.
//! The format may change between releases.

use serde::{Deserialize, Serialize};

use super::plan::Plan;
use super::run::Run;
use super::step::Step;
use super::syntax;
use crate::cluster::Failure;
use crate::world::Observer;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Script {
    /// Decides what the steps leave open, such as delays and the keys that clients write.
    pub(super) seed: u64,
    pub(super) plan: Plan,
    pub(super) steps: Vec<Step>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct ScriptFile {
    /// TOML integers are signed.
    seed: i64,
    steps: Vec<String>,
    #[serde(default)]
    cluster: toml::Table,
}

impl Script {
    pub(super) fn replay<'a>(
        &self,
        observer: Option<&'a mut dyn Observer>,
    ) -> (Run<'a>, Result<(), Failure>) {
        Run::new(self, observer)
            .play(|run| self.steps.iter().try_for_each(|step| run.perform(*step)))
    }

    /// The file lists only those settings of the cluster that differ from the defaults.
    pub(super) fn print(&self) -> String {
        let defaults = Plan::default().to_table();
        let mut cluster = self.plan.to_table();
        cluster.retain(|key, value| defaults.get(key) != Some(value));
        let file = ScriptFile {
            seed: self.seed.cast_signed(),
            steps: self.steps.iter().map(syntax::print).collect(),
            cluster,
        };
        toml::to_string_pretty(&file).expect("TOML can hold numbers and strings")
    }

    pub(super) fn parse(text: &str) -> Result<Script, String> {
        let message = |error: toml::de::Error| error.message().to_owned();
        let file: ScriptFile = toml::from_str(text).map_err(message)?;
        let plan: Plan = file.cluster.try_into().map_err(message)?;
        plan.validate()?;
        let step = |line: &String| syntax::parse(line).ok_or(format!("`{line}` is not a step"));
        Ok(Script {
            seed: file.seed.cast_unsigned(),
            plan,
            steps: file.steps.iter().map(step).collect::<Result<_, _>>()?,
        })
    }
}

//! The results of the health check of a child process, as the status shows them.

use serde::{Deserialize, Serialize};

/// The results of the child process's health check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ProgramHealth {
    /// What the checks have shown.
    pub state: HealthState,
    /// How many checks have failed in a row. Those in the start period do not count.
    pub consecutive_failures: u32,
    /// How many such failures there have been since the node started.
    pub failures: u64,
    /// Why the latest check failed, if it did.
    pub last_error: Option<String>,
}

/// What the health checks of the child process have shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HealthState {
    /// The child is not checked, because it is stopping or does not run.
    #[default]
    Idle,
    /// It has not passed a check yet.
    Starting,
    /// It has passed a check, and has not failed too many since.
    Healthy,
    /// It has failed too many checks in a row, and so is stopped. This state lasts until it starts
    /// on this node again.
    Unhealthy,
}

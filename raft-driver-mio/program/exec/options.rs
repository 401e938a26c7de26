//! The options of `raft exec` that concern the child process.

use std::time::Duration;

use raft_driver_mio::duration;

use super::signals::{self, List};

// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ChildOptions {
    /// Time between --stop-signal and SIGKILL during a leadership transfer or shutdown
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_STOP_TIMEOUT", default_value = "10s")]
    pub(crate) stop_timeout: Duration,
    /// Signal that asks CMD and its descendants to exit
    #[arg(long, value_name = "SIGNAL", value_parser = signals::parse, env = "RAFT_STOP_SIGNAL", default_value = "TERM")]
    pub(crate) stop_signal: i32,
    /// Signals to forward to CMD, separated by commas: HUP, QUIT, USR1, USR2, or `none`
    #[arg(long, value_name = "SIGNALS", value_parser = signals::parse_list, env = "RAFT_FORWARD", default_value = "QUIT,USR1,USR2")]
    pub(crate) forward: List,
    /// Time between SIGTERM and SIGKILL when the lease is lost. Requires a longer --kill-delay
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_GRACE", default_value = "0s")]
    pub(crate) grace: Duration,
    /// Run CMD only once, and then exit with its status, or with 75 if it was stopped because leadership was lost or transferred. By
    /// default, the member stays in the cluster and restarts CMD
    #[arg(long, env = "RAFT_ONCE")]
    pub(crate) once: bool,
    /// The default, and the opposite of --once. It overrides `once` in the configuration file
    #[arg(long, hide = true, env = "RAFT_RESTART")]
    pub(crate) restart: bool,
}

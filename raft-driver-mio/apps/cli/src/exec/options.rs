//! The options of `raft exec` that concern the child process.

use std::time::Duration;

use raft_driver_mio::duration;

use super::signals::{self, List};

// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ChildOptions {
    /// Time between --stop-signal and SIGKILL during a leadership transfer or shutdown, or after
    /// failed health checks
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_STOP_TIMEOUT", default_value = "10s")]
    pub(crate) stop_timeout: Duration,
    /// Signal that asks CMD to exit. One of TERM, INT, HUP, QUIT, USR1, USR2 and WINCH
    #[arg(long, value_name = "SIGNAL", value_parser = signals::parse, env = "RAFT_STOP_SIGNAL", default_value = "TERM")]
    pub(crate) stop_signal: i32,
    /// Which processes get --stop-signal, and the SIGTERM of --grace. The default is main for TERM,
    /// and group for other signals
    #[arg(
        long,
        value_name = "PROCESSES",
        ignore_case = true,
        env = "RAFT_STOP_SIGNAL_TO"
    )]
    pub(crate) stop_signal_to: Option<Recipients>,
    /// Signals to forward to CMD, separated by commas: HUP, QUIT, USR1, USR2, or `none`
    #[arg(long, value_name = "SIGNALS", value_parser = signals::parse_list, env = "RAFT_FORWARD", default_value = "QUIT,USR1,USR2")]
    pub(crate) forward: List,
    /// Time between SIGTERM and SIGKILL when the lease is lost. Requires a longer --kill-delay
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_GRACE", default_value = "0s")]
    pub(crate) grace: Duration,
    /// Run CMD only once, and then exit with its status, or with 75 if it was stopped because
    /// leadership was lost or transferred. By default, the member stays in the cluster and restarts
    /// CMD
    #[arg(long, env = "RAFT_ONCE")]
    pub(crate) once: bool,
    /// Let CMD and --health-cmd use sudo and other setuid programs, although this process lacks
    /// CAP_KILL. It cannot kill what they run as another user, so that must be brief
    #[arg(long, env = "RAFT_ALLOW_NEW_PRIVILEGES")]
    pub(crate) allow_new_privileges: bool,
    #[command(flatten)]
    pub(crate) health: HealthOptions,
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize, serde::Deserialize,
)]
pub(crate) enum Recipients {
    /// CMD, and each descendant once its parent has exited
    Main,
    /// CMD's process group, and each other descendant once its parent has exited
    Group,
    /// CMD and all its descendants at once
    All,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct HealthOptions {
    /// Shell command that checks CMD while it runs, and exits with 0 if it works
    #[arg(long, value_name = "COMMAND", env = "RAFT_HEALTH_CMD")]
    pub(crate) health_cmd: Option<String>,
    /// Time before the first health check, and between the end of one and the next
    #[arg(long, value_name = "DURATION", value_parser = positive_duration, env = "RAFT_HEALTH_INTERVAL", default_value = "3s")]
    pub(crate) health_interval: Duration,
    /// Time after which a health check is killed, and has failed
    #[arg(long, value_name = "DURATION", value_parser = positive_duration, env = "RAFT_HEALTH_TIMEOUT", default_value = "3s")]
    pub(crate) health_timeout: Duration,
    /// Number of consecutive failed health checks after which CMD is stopped
    #[arg(long, value_name = "N", value_parser = retries, env = "RAFT_HEALTH_RETRIES", default_value = "3")]
    pub(crate) health_retries: u32,
    /// Time for CMD to start, in which failed health checks do not count. The first success ends it
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_HEALTH_START_PERIOD", default_value = "5m")]
    pub(crate) health_start_period: Duration,
}

fn positive_duration(text: &str) -> Result<Duration, String> {
    match duration::parse(text) {
        Ok(Duration::ZERO) => Err("expected a positive duration, such as 3s".to_owned()),
        parsed => parsed.map_err(|error| error.to_string()),
    }
}

fn retries(text: &str) -> Result<u32, &'static str> {
    let number = crate::input::trimmed(text)
        .ok()
        .filter(|number| *number > 0);
    number.ok_or("expected a positive number, such as 3")
}

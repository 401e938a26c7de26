//! Subcommands that talk to a running node over its control socket.

mod changes;
pub(crate) mod compare;
pub(crate) mod confirm_copy;
pub(crate) mod leader;
pub(crate) mod members;
mod overview;
pub(crate) mod pause;
pub(crate) mod status;
pub(crate) mod survey;
pub(crate) mod transfer;
pub(crate) mod watch;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use raft_core::NodeId;
use raft_driver_mio::Status;
use raft_driver_mio::control::client::{self, AskError};

use crate::input::path;
use crate::member::{EX_CONFIG, config, options};
use crate::wording::{self, Runner};

/// Exit status: the condition is false, or the node rejected the request.
pub(crate) const NO: u8 = 1;
/// Exit status: no leader is known.
const NO_LEADER: u8 = 2;
/// Exit status: the node does not respond.
pub(crate) const UNREACHABLE: u8 = 3;
/// Exit status after a timeout, as in timeout(1).
const TIMED_OUT: u8 = 124;
/// How long an error waits for the status that decides its wording.
const WORDING_TIMEOUT: Duration = Duration::from_secs(1);

/// The node that a subcommand talks to.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Target {
    /// Data directory of the node
    #[arg(long, value_name = "DIR", env = "RAFT_STATE_DIR")]
    state_dir: Option<PathBuf>,
    /// Configuration file from which to read the data directory
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_CONFIG")]
    config: Option<PathBuf>,
}

impl Target {
    pub(crate) fn is_missing(&self) -> bool {
        self.state_dir.is_none() && self.config.is_none()
    }

    pub(crate) fn state_dir(&self) -> Result<PathBuf, Failure> {
        let wrong = |error| Failure::new(error, EX_CONFIG);
        let dir = match (&self.state_dir, &self.config) {
            (None, Some(_)) => config::read::<Target>(None).map_err(wrong)?.0.state_dir,
            (dir, _) => dir.clone(),
        };
        options::required(dir, "state-dir")
            .and_then(|dir| path::state_dir(&dir))
            .map_err(wrong)
    }

    /// Prints an error that may quote the node's remedies. Only its status tells how to word them.
    fn print_error(&self, command: &str, error: String) {
        let ask = || client::status_within(&self.state_dir().ok()?, WORDING_TIMEOUT).ok();
        let status = wording::has_names(&error).then(ask).flatten();
        let runner = status.as_ref().map_or(Runner::Binary, Runner::of);
        crate::output::print_error_of(runner, command, error);
    }

    /// Like [`exit`], for such an error.
    fn exit(&self, command: &str, result: Result<u8, Failure>) -> ExitCode {
        ExitCode::from(result.unwrap_or_else(|Failure { error, status }| {
            self.print_error(command, error);
            status
        }))
    }
}

/// An error message and its exit status.
pub(crate) struct Failure {
    pub(crate) error: String,
    pub(crate) status: u8,
}

impl Failure {
    pub(crate) fn new(error: String, status: u8) -> Failure {
        Failure { error, status }
    }
}

impl From<AskError> for Failure {
    fn from(error: AskError) -> Failure {
        let status = match error {
            AskError::Refused(_) => NO,
            _ => UNREACHABLE,
        };
        Failure::new(error.to_string(), status)
    }
}

/// Prints the error of `command`, if it failed, and returns its exit status.
pub(crate) fn exit(command: &str, result: Result<u8, Failure>) -> ExitCode {
    ExitCode::from(result.unwrap_or_else(|Failure { error, status }| {
        crate::output::print_error(command, error);
        status
    }))
}

/// `no leader known`, or `leader 2 at 10.0.0.2:7400`.
fn describe_leader(leader: Option<NodeId>, address: Option<SocketAddr>) -> String {
    match (leader, address) {
        (None, _) => "no leader known".to_owned(),
        (Some(leader), None) => format!("leader {leader}"),
        (Some(leader), Some(address)) => format!("leader {leader} at {address}"),
    }
}

/// `billing: node 1 at 10.0.0.1:7400: leader, term 7, active`.
fn describe(status: &Status) -> String {
    let leader = match (status.leader == Some(status.node_id), status.active) {
        (true, true) => "active".to_owned(),
        (true, false) => "not active".to_owned(),
        (false, _) => describe_leader(status.leader, status.leader_address),
    };
    let flags = describe_flags(&[
        (status.paused, "paused"),
        (status.handing_over, "transferring leadership"),
        (status.witness, "witness"),
        (status.isolated, "isolated"),
    ]);
    format!(
        "{}: node {} at {}: {}, term {}, {leader}{flags}",
        status.cluster, status.node_id, status.listen, status.role, status.term
    )
}

/// The names of the flags that are set, each after a comma.
fn describe_flags(flags: &[(bool, &str)]) -> String {
    let set = flags.iter().filter(|(set, _)| *set);
    set.map(|(_, name)| format!(", {name}")).collect()
}

//! Clients of the key/value store: `raft kv`, `raft backup` and `raft restore`.

pub(crate) mod backup;
mod client;
mod closed;
mod expiries;
mod fencing;
mod restoring;
mod socket;
mod stopping;
mod target;
mod watch;

use std::process::ExitCode;
use std::time::Duration;

use raft_driver_mio::duration;

use crate::ask::{self, Failure, NO};
use target::Target;

const STATUSES: &str = "\
Exit status:
  0   success
  1   the key does not exist (get), or already exists (set --if-absent)
  3   the store did not respond, or returned an error
  78  no store is named, or the configuration file is invalid";

/// Read, write and watch the key/value store
///
/// This is a minimal client for hosts that have no Redis client.
#[derive(Debug, clap::Args)]
#[command(after_help = format!("\
{STATUSES}

Examples:
  raft kv set cursor 17 --kv 127.0.0.1:6379 --kv-password-file password
  raft kv get cursor --state-dir /var/lib/raft
  raft kv get cursor --config /etc/raft/cluster.toml"))]
pub(crate) struct Args {
    #[command(flatten)]
    target: Target,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Print the value of a key
    #[command(after_help = STATUSES)]
    Get {
        /// Key to read
        key: String,
    },
    /// Set a key
    #[command(after_help = STATUSES)]
    Set {
        /// Key to set. Any existing value is replaced, unless --if-absent is given
        key: String,
        /// New value
        #[arg(allow_negative_numbers = true)]
        value: String,
        /// Remove the key after this time [default: never]
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        ttl: Option<Duration>,
        /// Set the key only if it does not exist, and otherwise exit with 1. Of several concurrent
        /// commands, at most one succeeds
        #[arg(long)]
        if_absent: bool,
    },
    /// Delete a key, if it exists
    #[command(after_help = STATUSES)]
    Del {
        /// Key to delete
        key: String,
    },
    /// Print the keys that start with PREFIX, and then each change to them
    ///
    /// Each line is a JSON object with a key and its value, which is null once the key is deleted.
    /// If a value changes faster than you read, intermediate values are skipped, but never the
    /// latest. While the member is down or partitioned, the command warns on standard error and
    /// retries. It exits if the member is removed.
    #[command(after_help = STATUSES)]
    Watch {
        /// Key prefix; use `''` for all keys
        prefix: String,
    },
}

pub(crate) fn run(args: Args) -> ExitCode {
    ask::exit("kv", execute(&args))
}

fn execute(args: &Args) -> Result<u8, Failure> {
    let mut client = args.target.connect()?;
    match &args.command {
        Command::Get { key } => {
            let values = client.ask(&["GET", key])?;
            let Some(value) = values.first() else {
                return Ok(NO);
            };
            crate::output::print([value, &b"\n"[..]].concat());
        }
        Command::Set {
            key,
            value,
            ttl,
            if_absent,
        } => {
            let ttl = ttl.map(|ttl| ttl.as_nanos().div_ceil(1_000_000).to_string());
            let ttl = ttl.iter().flat_map(|ttl| ["PX", ttl]);
            let mut words: Vec<&str> = ["SET", key, value].into_iter().chain(ttl).collect();
            words.extend(if_absent.then_some("NX"));
            client.send(&words);
            if !client.succeeded()? {
                return Ok(NO);
            }
        }
        Command::Del { key } => drop(client.ask(&["DEL", key])?),
        Command::Watch { prefix } => watch::run(client, &args.target, prefix)?,
    }
    Ok(0)
}

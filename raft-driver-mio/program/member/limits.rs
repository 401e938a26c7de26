//! The limits of the key/value store, as options.

use raft_driver_mio::MAX_COMMAND;
use raft_driver_mio::kv::Limits;

use crate::input::{self, size};

/// The space in a log entry for one request and the pipelined commands before it. The rest is reserved for the encoding.
const ENTRY_CAPACITY: usize = MAX_COMMAND - (512 << 10);

// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LimitOptions {
    /// Maximum size of a key in the store
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_KEY", default_value = "1KiB")]
    kv_max_key: usize,
    /// Maximum size of a value. At most --kv-max-request
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_VALUE", default_value = "1MiB")]
    kv_max_value: usize,
    /// Maximum size of a command or transaction. At most 4MiB, and at most 4.5MiB together with --kv-max-pipeline
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_REQUEST", default_value = "4MiB")]
    kv_max_request: usize,
    /// Memory limit for all keys and values
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_MEMORY", default_value = "1GiB")]
    kv_max_memory: usize,
    /// Maximum size of one client's pipelined commands that run as a batch. Further commands wait
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_PIPELINE", default_value = "64KiB")]
    kv_max_pipeline: usize,
    /// Memory limit for the request and response buffers of all clients of this member
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_CLIENTS", default_value = "256MiB")]
    kv_max_clients: usize,
    /// Maximum number of connections to this member's store
    #[arg(long, value_name = "N", value_parser = connections, env = "RAFT_KV_MAX_CONNECTIONS", default_value = "10000")]
    pub(crate) kv_max_connections: usize,
}

fn connections(text: &str) -> Result<usize, &'static str> {
    let number = input::trimmed(text).ok().filter(|number| *number > 0);
    number.ok_or("expected a positive number, such as 10000")
}

impl LimitOptions {
    /// The limits, unless they contradict each other.
    pub(crate) fn limits(&self) -> Result<Limits, String> {
        let (key, value, request) = (self.kv_max_key, self.kv_max_value, self.kv_max_request);
        let (pipeline, clients) = (self.kv_max_pipeline, self.kv_max_clients);
        let entry = request.saturating_add(pipeline);
        if entry > ENTRY_CAPACITY || request.max(pipeline) > 4 << 20 {
            return Err(format!(
                "kv-max-request and kv-max-pipeline: {request} and {pipeline} bytes do not fit into a log entry: use at most 4MiB \
                 each, and 4.5MiB together"
            ));
        }
        for (name, size, least, reason) in [
            // The value limit applies to every argument, including the command's name.
            ("value", value, 64, "the words of a command"),
            ("value", value, key, "--kv-max-key"),
            ("request", request, value, "--kv-max-value"),
            ("memory", self.kv_max_memory, value, "--kv-max-value"),
            // A buffer doubles when it grows.
            (
                "clients",
                clients,
                2 * entry,
                "twice --kv-max-request and --kv-max-pipeline",
            ),
        ] {
            if size < least {
                return Err(format!(
                    "kv-max-{name}: {size} bytes is too small for {reason}: use at least {least}"
                ));
            }
        }
        let memory = self.kv_max_memory as u64;
        Ok(Limits {
            key,
            value,
            request,
            pipeline,
            memory,
            clients,
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Args, Command, FromArgMatches};

    use super::*;

    fn limits(options: &str) -> Result<Limits, String> {
        let command = LimitOptions::augment_args(Command::new("raft").no_binary_name(true));
        let given = command.try_get_matches_from(
            options
                .split_whitespace()
                .map(|it| format!("--kv-max-{it}")),
        );
        LimitOptions::from_arg_matches(&given.expect("options"))
            .expect("options")
            .limits()
    }

    #[test]
    fn each_option_sets_its_limit_and_has_the_default_of_the_library() {
        assert_eq!(limits(""), Ok(Limits::default()));
        let given = limits("key=1kB value=2kB request=3kB pipeline=4kB memory=5kB clients=6MB");
        let expected = Limits {
            key: 1000,
            value: 2000,
            request: 3000,
            pipeline: 4000,
            memory: 5000,
            clients: 6_000_000,
        };
        assert_eq!(given, Ok(expected));
    }

    #[test]
    fn limits_that_contradict_each_other_are_refused() {
        for option in [
            "key=2MiB",
            "value=5MiB",
            "value=8 key=8",
            "request=5MiB",
            "pipeline=1MiB",
            "memory=1kB",
            "clients=1000",
        ] {
            let (name, _) = option.split_once('=').expect("a value");
            assert!(
                limits(option)
                    .expect_err(option)
                    .contains(&format!("kv-max-{name}"))
            );
        }
    }
}

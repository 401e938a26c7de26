//! The limits of the key/value store, as options.

use raft_driver_mio::MAX_COMMAND;
use raft_kv::MemoryPlan;
use raft_kv::{CONNECTIONS, Limits};

use super::{cgroup, memory};
use crate::input::{self, size};

/// The space in a log entry for one request and the pipelined commands before it. The rest is
/// reserved for the encoding.
const ENTRY_CAPACITY: usize = MAX_COMMAND - (512 << 10);

/// The upper bound for --kv-max-request and for --kv-max-pipeline, and therefore for each part of a
/// request.
const MAX_REQUEST: usize = 4 << 20;

/// What a request needs in addition to its largest value.
const REQUEST_OVERHEAD: usize = 64 << 10;

/// The value limit applies to every argument, including the command's name.
const MIN_VALUE: usize = 64;

/// With less memory than this, the allocator must return freed memory at once. Under large writes
/// it would otherwise hold tens of megabytes.
const TIGHT_MEMORY: u64 = 512 << 20;

// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LimitOptions {
    /// Maximum size of a key in the store
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_KEY", default_value = "1KiB")]
    kv_max_key: usize,
    /// Maximum size of a value. At most --kv-max-request
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_VALUE", default_value = "1MiB")]
    kv_max_value: usize,
    /// Maximum size of a command or transaction. At most 4MiB, and at most 4.5MiB together with
    /// --kv-max-pipeline [default: 4MiB, or less with little memory]
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_REQUEST")]
    kv_max_request: Option<usize>,
    /// Memory limit for all keys and values [default: 1GiB, or less if the machine or the cgroup
    /// has under 2.75GiB]
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_MEMORY")]
    kv_max_memory: Option<usize>,
    /// Maximum size of one client's pipelined commands that run as a batch. Further commands wait
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_PIPELINE", default_value = "64KiB")]
    kv_max_pipeline: usize,
    /// Memory limit for the request and response buffers of all clients of this member [default:
    /// 256MiB, or less with little memory]
    #[arg(long, value_name = "SIZE", value_parser = size, env = "RAFT_KV_MAX_CLIENTS")]
    kv_max_clients: Option<usize>,
    /// Maximum number of connections to this member's store [default: 10000, or less with little
    /// memory]
    #[arg(long, value_name = "N", value_parser = connections, env = "RAFT_KV_MAX_CONNECTIONS")]
    kv_max_connections: Option<usize>,
}

fn connections(text: &str) -> Result<usize, &'static str> {
    let number = input::trimmed(text).ok().filter(|number| *number > 0);
    number.ok_or("expected a positive number, such as 10000")
}

/// The limits of a member, from its options and the memory that it may use.
#[derive(Debug, PartialEq)]
pub(crate) struct Sizes {
    pub(crate) store: Limits,
    pub(crate) connections: usize,
    /// The size of each queue of the node.
    pub(crate) queued: usize,
    /// The limit of the control group or the memory of the machine, whichever is less.
    pub(crate) total: Option<u64>,
    pub(crate) capacity: Option<Capacity>,
}

/// The memory for keys that is announced to the other members.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Capacity {
    pub(crate) planned: u64,
    /// It replaces `planned` if the store already exceeds that when the node starts.
    pub(crate) for_large_store: u64,
}

impl Sizes {
    pub(crate) fn is_tight(&self) -> bool {
        self.total.is_some_and(|limit| limit < TIGHT_MEMORY)
    }
}

impl LimitOptions {
    /// The limits, unless they contradict each other.
    pub(crate) fn sizes(&self) -> Result<Sizes, String> {
        self.sizes_within(cgroup::memory_limit(), memory::of_machine())
    }

    /// An option that is given always takes precedence over the plan.
    fn sizes_within(&self, cgroup: Option<u64>, machine: Option<u64>) -> Result<Sizes, String> {
        let total = cgroup.into_iter().chain(machine).min();
        let plan_for = |limit: Option<u64>| MemoryPlan::new(limit.unwrap_or(u64::MAX));
        let plan = plan_for(total);
        let defaults = Limits::default();
        let key = self.kv_max_key;
        let value = self.kv_max_value;
        let pipeline = self.kv_max_pipeline;
        let least_request = value.saturating_add(REQUEST_OVERHEAD).min(defaults.request);
        let request = self
            .kv_max_request
            .unwrap_or(plan.request.max(least_request));
        let least_clients = request.saturating_add(pipeline).saturating_mul(2);
        let given_memory = self.kv_max_memory.map(|bytes| bytes as u64);
        let least_capacity = given_memory.unwrap_or(value as u64);
        let of_machine = machine.map_or(u64::MAX, MemoryPlan::capacity_for_large_store);
        let capacity = Capacity {
            planned: plan.capacity.max(least_capacity),
            for_large_store: of_machine
                .min(plan_for(cgroup).capacity)
                .max(least_capacity),
        };
        let store = Limits {
            key,
            value,
            request,
            pipeline,
            // The announcement lowers this further.
            memory: given_memory.unwrap_or(capacity.for_large_store.min(defaults.memory)),
            clients: self
                .kv_max_clients
                .unwrap_or(plan.clients.max(least_clients)),
        };
        check(&store)?;
        Ok(Sizes {
            store,
            connections: self
                .kv_max_connections
                .unwrap_or(plan.connections.clamp(1, CONNECTIONS)),
            queued: plan.backlog,
            total,
            capacity: total.map(|_| capacity),
        })
    }
}

fn check(limits: &Limits) -> Result<(), String> {
    let &Limits {
        key,
        value,
        request,
        pipeline,
        clients,
        ..
    } = limits;
    // These come first, or the errors below would advise a size that is refused too.
    for (name, size) in [("key", key), ("value", value)] {
        if size > MAX_REQUEST {
            return Err(format!(
                "kv-max-{name}: {size} bytes do not fit into a request: use at most 4MiB"
            ));
        }
    }
    let entry = request.saturating_add(pipeline);
    if entry > ENTRY_CAPACITY || request.max(pipeline) > MAX_REQUEST {
        return Err(format!(
            "kv-max-request and kv-max-pipeline: {request} and {pipeline} bytes do not fit into a log entry: use at most 4MiB \
                 each, and 4.5MiB together"
        ));
    }
    if value.max(key).max(MIN_VALUE) + pipeline > ENTRY_CAPACITY {
        return Err(format!(
            "kv-max-pipeline: {pipeline} bytes do not fit into a log entry beside --kv-max-key and --kv-max-value: use at most 4.5MiB \
             together with each"
        ));
    }
    for (name, size, least, reason) in [
        ("value", value, MIN_VALUE, "the words of a command"),
        ("value", value, key, "--kv-max-key"),
        ("request", request, value, "--kv-max-value"),
        ("memory", limits.memory as usize, value, "--kv-max-value"),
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
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clap::{Args, Command, FromArgMatches};

    use super::*;

    fn limits(options: &str) -> Result<Limits, String> {
        sizes(options, None).map(|sizes| sizes.store)
    }

    fn sizes(options: &str, cgroup: Option<u64>) -> Result<Sizes, String> {
        parse(options).sizes_within(cgroup, None)
    }

    fn capacity(planned: u64, for_large_store: u64) -> Option<Capacity> {
        Some(Capacity {
            planned,
            for_large_store,
        })
    }

    fn parse(options: &str) -> LimitOptions {
        let command = LimitOptions::augment_args(Command::new("raft").no_binary_name(true));
        let given = command.try_get_matches_from(
            options
                .split_whitespace()
                .map(|option| format!("--kv-max-{option}")),
        );
        LimitOptions::from_arg_matches(&given.expect("options")).expect("options")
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
    fn a_cgroup_lowers_only_the_defaults() {
        let free = sizes("", None).expect("sizes");
        assert_eq!((free.connections, free.queued), (CONNECTIONS, 16 << 20));
        assert_eq!((free.capacity, free.is_tight()), (None, false));
        let small = |options| sizes(options, Some(128 << 20)).expect(options);
        let planned = small("");
        let given = small("memory=56MB value=3MiB connections=9000");
        assert_eq!(
            (planned.store.memory, planned.connections),
            (24 << 20, 2_048)
        );
        assert_eq!(
            (planned.capacity, planned.queued),
            (capacity(24 << 20, 24 << 20), 2 << 20)
        );
        assert_eq!((given.store.memory, given.connections), (56_000_000, 9_000));
        assert!(planned.is_tight());
        assert_eq!(given.capacity, capacity(56_000_000, 56_000_000));
        assert_eq!(small("memory=2MB").capacity, planned.capacity);
        for total in [0, 1 << 20, 1 << 40] {
            assert!(sizes("", Some(total)).is_ok(), "{total}");
        }
    }

    #[test]
    fn a_machine_has_the_plan_of_a_cgroup_and_a_higher_capacity_for_a_large_store() {
        let on = |options, cgroup, machine| {
            parse(options)
                .sizes_within(cgroup, Some(machine))
                .expect(options)
        };
        let machine = on("", None, 256 << 20);
        let large = 136_522_160;
        let mut expected = sizes("", Some(256 << 20)).expect("sizes");
        expected.store.memory = large;
        expected.capacity = capacity(72 << 20, large);
        assert_eq!(machine, expected);
        assert_eq!(on("", Some(1 << 40), 256 << 20), machine);
        assert_eq!(on("", None, 4 << 30).store, Limits::default());
        let limited = on("", Some(128 << 20), 2 << 30);
        assert_eq!(limited.capacity, capacity(24 << 20, 24 << 20));
        let given = on("memory=2GiB", None, 256 << 20);
        assert_eq!(
            (given.store.memory, given.capacity),
            (2 << 30, capacity(2 << 30, 2 << 30))
        );
    }

    #[test]
    fn the_memory_of_the_kubernetes_manifest_holds_the_default_limit() {
        let manifest = include_str!("../../deploy/kubernetes.yaml");
        assert_eq!(manifest.matches("memory: 2816Mi}").count(), 2);
        let in_pod = sizes("", Some(2_816 << 20)).expect("sizes");
        assert_eq!(in_pod.store.memory, Limits::default().memory);
    }

    #[test]
    fn following_the_advice_of_each_error_leads_to_valid_limits() {
        let sizes = ["8", "1MiB", "3MiB", "4MiB", "5MiB"];
        for number in 0..sizes.len().pow(4) {
            let size = |digit| sizes[number / sizes.len().pow(digit) % sizes.len()].to_owned();
            let names = ["key", "value", "request", "pipeline"].map(str::to_owned);
            let mut given = BTreeMap::from_iter(names.into_iter().zip((0..).map(size)));
            let mut advice = None;
            while let options = given.iter().map(|(name, size)| format!("{name}={size} "))
                && let Err(error) = limits(&String::from_iter(options))
            {
                let Some((_, least)) = error.split_once("use at least ") else {
                    assert_eq!(advice, None, "{error}");
                    break;
                };
                let (name, _) = error["kv-max-".len()..].split_once(':').expect("a name");
                given.insert(name.to_owned(), least.to_owned());
                advice = Some(error.clone());
            }
        }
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

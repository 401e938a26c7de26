//! The options of a member, on the command line, in the environment and in the file of `--config`.

use std::path::PathBuf;

use raft_core::NodeId;
use raft_driver_mio::{Settings, Start};

use super::explain_invalid;
use super::limits::LimitOptions;
use super::log::Format;
use super::peers::Peer;
use super::shared::Shared;
use super::store::StoreOptions;
use crate::input::address::{self, Listen};
use crate::input::path;

/// The log size limit without --kv. The log then holds little more than the membership, so a tiny
/// disk is enough.
const MAX_LOG: u64 = 16 << 10;

// Every option that has an environment variable is also a key in the --config file.
// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    pub(crate) shared: Shared,
    /// Bootstrap the cluster with the nodes in --peer, as an alternative to --auto. It waits until
    /// all of them are up and empty. Use it only until the cluster has started: a node that has
    /// lost its data must rejoin with --auto, or with --join and a new --id
    #[arg(long)]
    init: bool,
    /// Join a running cluster instead of bootstrapping one. List its members with --peer, and run
    /// raft add on one of them. The option is harmless at later starts
    #[arg(long, conflicts_with = "init")]
    join: bool,
    /// TOML file with these options, for one node or shared by all hosts (see raft check-config).
    /// The command line and the environment take precedence
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Serve /metrics, /leader, /livez, /readyz and /status over HTTP. A non-loopback address
    /// requires --http-public
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = address::listen_http, env = "RAFT_HTTP")]
    pub(crate) http: Option<Listen>,
    /// Allow a non-loopback address for --http. Anyone who can reach it can read the status, but
    /// cannot change anything
    #[arg(long, env = "RAFT_HTTP_PUBLIC")]
    http_public: bool,
    /// Serve the replicated key/value store to Redis clients. Requires --kv-password-file
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = address::listen_kv, env = "RAFT_KV")]
    pub(crate) kv: Option<Listen>,
    #[command(flatten)]
    pub(crate) store: StoreOptions,
    #[command(flatten)]
    pub(crate) limits: LimitOptions,
    /// Minimum log level: error, warn, info, debug or trace
    #[arg(
        long,
        value_name = "LEVEL",
        value_parser = parse_level,
        env = "RAFT_LOG_LEVEL",
        default_value = "info"
    )]
    pub(crate) log_level: tracing::Level,
    /// Format of the log lines: logfmt (key=value) or json
    #[arg(
        long,
        value_name = "FORMAT",
        value_parser = parse_format,
        env = "RAFT_LOG_FORMAT",
        default_value = "logfmt"
    )]
    pub(crate) log_format: Format,
}

impl Options {
    /// The settings of the node. Reads the key file, and checks the files of the store.
    pub(crate) fn settings(&self) -> Result<Settings, String> {
        let settings = self.settings_without_store_files()?;
        self.store.access(self.kv.as_ref(), settings.insecure)?;
        Ok(settings)
    }

    pub(crate) fn settings_without_store_files(&self) -> Result<Settings, String> {
        let mut settings = self
            .shared
            .values
            .settings()
            .map_err(|error| explain_invalid(&error))?;
        if self.kv.is_none() {
            settings.max_log = MAX_LOG;
        }
        settings.control_socket = true;
        settings.embedded = false;
        self.check_http()?;
        self.check_ports(&self.listen(settings.id, &settings.peers)?)?;
        if let Some(kv) = &self.kv {
            self.store.check(kv, settings.insecure)?;
        }
        settings.max_queued = self.limits.sizes()?.queued;
        // --init and --join apply to one start, so they override an `auto` in the configuration
        // file.
        Ok(match self {
            Options { join: true, .. } => settings.with_start(Start::Join),
            Options { init: true, .. } => settings.with_start(Start::Found),
            _ => settings,
        })
    }

    /// The listen address of node `id`, which is this one.
    pub(super) fn listen(&self, id: NodeId, peers: &[Peer]) -> Result<Listen, String> {
        self.shared
            .values
            .listen_address(id, peers)
            .map_err(|error| explain_invalid(&error))
    }

    /// The sentinel port is opened only beside the store's.
    pub(super) fn sentinel(&self) -> Option<&Listen> {
        self.kv.as_ref().and(self.store.kv_sentinel.as_ref())
    }

    /// Refuses two TCP listeners on one port. `listen` is the address for the other nodes.
    fn check_ports(&self, listen: &Listen) -> Result<(), String> {
        let listeners = [
            (
                "listen with --tcp",
                self.shared.values.tcp.then_some(listen),
            ),
            ("http", self.http.as_ref()),
            ("kv", self.kv.as_ref()),
            ("kv-sentinel", self.sentinel()),
        ];
        let mut earlier: Vec<(&str, &Listen)> = Vec::new();
        for (name, address) in listeners {
            let Some(address) = address else { continue };
            let clash = earlier.iter().find(|(_, other)| overlap(other, address));
            if let Some((other, taken)) = clash {
                return Err(format!(
                    "{name}: {address} has the same TCP port as --{other}, {taken}: use another port for one of them"
                ));
            }
            earlier.push((name, address));
        }
        Ok(())
    }

    fn check_http(&self) -> Result<(), String> {
        if let Some(address) = &self.http
            && !address.ip().is_loopback()
            && !self.http_public
        {
            return Err(format!(
                "http: {address} is not loopback, so anyone who can reach it could read the status: use 127.0.0.1 or ::1, or allow \
                 it with --http-public"
            ));
        }
        Ok(())
    }
}

/// Whether the two addresses cannot both be bound. Whether `::` includes IPv4 depends on the host,
/// so that is left to the start.
fn overlap(first: &Listen, second: &Listen) -> bool {
    let a = first.ip();
    let b = second.ip();
    let has_wildcard = a.is_ipv4() == b.is_ipv4() && (a.is_unspecified() || b.is_unspecified());
    first.port() != 0 && (first == second || has_wildcard && first.port() == second.port())
}

pub(crate) fn required<T>(value: Option<T>, name: &str) -> Result<T, String> {
    value.ok_or_else(|| {
        format!("{name}: missing: pass --{name}, or set `{name}` in the --config file")
    })
}

fn parse_level(text: &str) -> Result<tracing::Level, &'static str> {
    let level = text.trim().to_ascii_lowercase().replace("warning", "warn");
    level
        .parse()
        .map_err(|_| "expected error, warn, info, debug or trace")
}

fn parse_format(text: &str) -> Result<Format, &'static str> {
    clap::ValueEnum::from_str(text.trim(), true).map_err(|_| "expected logfmt or json")
}

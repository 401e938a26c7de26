//! The options of a member, on the command line, in the environment and in the file of `--config`.

use std::path::PathBuf;
use std::time::Duration;

use raft_core::{NodeId, Options as CoreOptions};
use raft_driver_mio::input::parse_id;
use raft_driver_mio::{Settings, Start, duration};

use super::keys;
use super::limits::LimitOptions;
use super::log::Format;
use super::peers::{self, Peer, parse_peer};
use super::store::StoreOptions;
use crate::input::address::{self, Listen};
use crate::input::{self, path};

/// The log size limit without --kv. The log then holds little more than the membership, so a tiny disk is enough.
const MAX_LOG: u64 = 16 << 10;

// Every option that has an environment variable is also a key in the --config file.
// No doc comment, because clap would use it as the subcommand's description.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Options {
    /// Name of the cluster. Must be the same on all nodes
    #[arg(
        long,
        value_name = "NAME",
        value_parser = input::trimmed::<String>,
        env = "RAFT_CLUSTER",
        default_value = "raft"
    )]
    cluster: String,
    /// Id of this node, a number that is unique in the cluster [default: the id of the --peer with this host's name]
    #[arg(long, value_parser = parse_id, env = "RAFT_ID")]
    pub(crate) id: Option<u64>,
    /// Address to listen on for other nodes. A non-loopback address requires --key-file [default: this node's --peer address, unless that is a host
    /// name]
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = address::listen, env = "RAFT_LISTEN")]
    listen: Option<Listen>,
    /// Also listen for TCP on that address, and send by TCP instead of UDP to nodes that have this option too. Use it on all nodes where UDP
    /// does not pass
    #[arg(long, env = "RAFT_TCP")]
    tcp: bool,
    /// Id and address of a member. Repeat the option, or separate members with commas. The list may include this node, so that all nodes
    /// can share it. Required at the first start. After that, the log determines the membership, and this option only overrides addresses
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = |text: &str| input::list(text, parse_peer), env = "RAFT_PEER")]
    peer: Vec<Box<[Peer]>>,
    /// The nodes in --peer that are or will be read replicas. They take no part in a bootstrap. To make a node a read replica, run raft add
    /// --learner
    #[arg(long, value_name = "ID,ID", value_parser = |text: &str| input::list(text, parse_id), env = "RAFT_LEARNERS")]
    learners: Vec<Box<[u64]>>,
    /// Bootstrap a single-node cluster. Never use this on the nodes of a larger cluster, because each would become a leader
    #[arg(long, env = "RAFT_ALONE")]
    alone: bool,
    /// Data directory, which holds this node's state, log and control socket
    #[arg(long, value_name = "DIR", env = "RAFT_STATE_DIR")]
    pub(crate) state_dir: Option<PathBuf>,
    /// Bootstrap, restart, or rejoin after losing the data directory, as needed, so that every start can use the same options. List all
    /// voters with --peer
    #[arg(long, env = "RAFT_AUTO")]
    auto: bool,
    /// With --auto, let new nodes join as voters by themselves, and remove them again when they have been silent for this long, such as
    /// 30s. The bootstrap nodes in --peer are never removed, and must stay a majority. Must be the same on all nodes
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_AUTO_SCALE")]
    auto_scale: Option<Duration>,
    /// Bootstrap the cluster with the nodes in --peer, as an alternative to --auto. Use it only for this node's very first start: a node
    /// that has lost its data must rejoin with --auto, or with --join and a new --id
    #[arg(long)]
    init: bool,
    /// Join a running cluster instead of bootstrapping one. List its members with --peer, and run raft add on one of them. The option is
    /// harmless at later starts
    #[arg(long, conflicts_with = "init")]
    join: bool,
    /// File with the keys that all nodes share (see raft keygen). For a systemd credential, use $CREDENTIALS_DIRECTORY/NAME
    #[arg(long, value_name = "FILE", env = "RAFT_KEY_FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// Interval between the leader's heartbeats. Must be the same on all nodes
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_HEARTBEAT", default_value = "50ms")]
    heartbeat: Duration,
    /// Minimum time without a heartbeat before nodes elect a new leader. Must be at least 3 heartbeats, and the same on all nodes
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_ELECTION_TIMEOUT", default_value = "500ms")]
    election_timeout: Duration,
    /// How long a leader's work may take to stop after its lease expires. Must be the same on all nodes. Up to 18 % of
    /// --election-timeout delays nothing. Beyond that, each new leader waits for the difference, except after a leadership transfer
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, env = "RAFT_KILL_DELAY", default_value = "0s")]
    kill_delay: Duration,
    /// Preferred leaders, most preferred first. Must be the same on all nodes. An elected leader remains leader when a preferred node
    /// returns (see --take-back)
    #[arg(long, value_name = "ID,ID", value_parser = |text: &str| input::list(text, parse_id), env = "RAFT_PREFER")]
    prefer: Vec<Box<[u64]>>,
    /// Transfer leadership to a node that comes earlier in --prefer, once it has responded for ten election timeouts
    #[arg(long, env = "RAFT_TAKE_BACK")]
    take_back: bool,
    /// Do not transfer leadership when this node's disk, link or state machine is much slower than a follower's, or it is cut off from
    /// healthy voters. A transfer moves the child process of raft exec. A leader whose disk hangs is replaced in any case
    #[arg(long, env = "RAFT_KEEP_SLOW_LEADER")]
    keep_slow_leader: bool,
    /// Vote, but do not campaign for leadership
    #[arg(long, env = "RAFT_WITNESS")]
    witness: bool,
    /// Allow non-loopback addresses without --key-file, so that anyone who can reach them can act as a member. Also allow a store on
    /// loopback without --kv-password-file, so that every local user can read and change it
    #[arg(long, env = "RAFT_INSECURE")]
    pub(crate) insecure: bool,
    /// TOML file with these options, for one node or shared by all hosts (see raft check-config). The command line and the environment take
    /// precedence
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_CONFIG")]
    pub(crate) config: Option<PathBuf>,
    /// Serve /metrics, /leader, /livez, /readyz and /status over HTTP. A non-loopback address requires --http-public
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = address::listen_http, env = "RAFT_HTTP")]
    pub(crate) http: Option<Listen>,
    /// Allow a non-loopback address for --http. Anyone who can reach it can read the status, but cannot change anything
    #[arg(long, env = "RAFT_HTTP_PUBLIC")]
    http_public: bool,
    /// Serve the replicated key/value store to Redis clients. Requires --kv-password-file
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = address::listen_kv, env = "RAFT_KV")]
    pub(crate) kv: Option<Listen>,
    #[command(flatten)]
    pub(crate) store: StoreOptions,
    #[command(flatten)]
    pub(crate) limits: LimitOptions,
    /// Record every event of this node in FILE, for raft-sim view. At 256 MiB the file is renamed to FILE.1
    #[arg(long, value_name = "FILE", env = "RAFT_TRACE")]
    pub(crate) trace: Option<PathBuf>,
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
        self.store.access(self.kv.as_ref())?;
        Ok(settings)
    }

    pub(crate) fn settings_without_store_files(&self) -> Result<Settings, String> {
        let mut peers = self.peer.concat();
        let Some(id) = peers::identify(&mut peers, self.id, self.auto_scale.is_some()) else {
            let host = peers::this_host();
            return Err(format!(
                "id: missing: pass --id, set `id` in the --config file, or list exactly one --peer with this host's name, {host}"
            ));
        };
        let listen = self.listen(id, &peers)?;
        let state_dir = path::state_dir(required(self.state_dir.as_ref(), "state-dir")?)?;
        let mut settings =
            Settings::new(self.cluster.clone(), id, listen.socket_address(), state_dir);
        settings.peers = peers;
        settings.learners = self
            .learners
            .iter()
            .flatten()
            .copied()
            .map(NodeId)
            .collect();
        settings.alone = self.alone;
        settings.auto_scale = self.auto_scale;
        if self.kv.is_none() {
            settings.max_log = MAX_LOG;
        }
        settings.keys = self.key_file.as_deref().map(keys::read).transpose()?;
        settings.insecure = self.insecure;
        settings.kill_delay = self.kill_delay;
        settings.prefer = self.prefer.iter().flatten().copied().map(NodeId).collect();
        settings.take_back = self.take_back;
        settings.tcp = self.tcp;
        settings.keep_slow_leader = self.keep_slow_leader;
        settings.control_socket = true;
        settings.reword = crate::wording::for_operator;
        let trace = self.trace.as_ref().map(|file| path::expand("trace", file));
        settings.trace = trace.transpose()?;
        settings.options = CoreOptions {
            heartbeat_interval: self.heartbeat,
            election_timeout: self.election_timeout,
            witness: self.witness,
            ..CoreOptions::default()
        };
        self.check_addresses()?;
        self.check_ports(&listen)?;
        if let Some(kv) = &self.kv {
            self.store.check(kv, self.insecure)?;
        }
        settings.max_queued = self.limits.sizes()?.queued;
        Ok(settings.with_start(self.start()))
    }

    /// --init and --join apply to one start, so they override an `auto` in the configuration file.
    fn start(&self) -> Start {
        match self {
            Options { join: true, .. } => Start::Join,
            Options { init: true, .. } => Start::Found,
            Options { auto: true, .. } => Start::Auto,
            _ => Start::Restart,
        }
    }

    /// The listen address of node `id`, which is this one.
    pub(super) fn listen(&self, id: NodeId, peers: &[Peer]) -> Result<Listen, String> {
        let listed = peers::listed_address(peers, id);
        required(self.listen.clone().or(listed), "listen")
    }

    /// The sentinel port is opened only beside the store's.
    pub(super) fn sentinel(&self) -> Option<&Listen> {
        self.kv.as_ref().and(self.store.kv_sentinel.as_ref())
    }

    /// Refuses two TCP listeners on one port. `listen` is the address for the other nodes.
    fn check_ports(&self, listen: &Listen) -> Result<(), String> {
        let listeners = [
            ("listen with --tcp", self.tcp.then_some(listen)),
            ("http", self.http.as_ref()),
            ("kv", self.kv.as_ref()),
            ("kv-sentinel", self.sentinel()),
        ];
        let mut earlier: Vec<(&str, &Listen)> = Vec::new();
        for (name, address) in listeners {
            let Some(address) = address else { continue };
            let clash = earlier.iter().find(|(_, it)| overlap(it, address));
            if let Some((other, taken)) = clash {
                return Err(format!(
                    "{name}: {address} has the same TCP port as --{other}, {taken}: use another port for one of them"
                ));
            }
            earlier.push((name, address));
        }
        Ok(())
    }

    fn check_addresses(&self) -> Result<(), String> {
        if let Some(address) = &self.http
            && !address.ip().is_loopback()
            && !self.http_public
        {
            return Err(format!(
                "http: {address} is not loopback, so anyone who can reach it could read the status: use 127.0.0.1 or ::1, or allow \
                 it with --http-public"
            ));
        }
        peers::check_distinct(&self.peer.concat()).map_err(|error| format!("peer: {error}"))
    }
}

/// Whether the two addresses cannot both be bound. Whether `::` includes IPv4 depends on the host, so that is left to the start.
fn overlap(first: &Listen, second: &Listen) -> bool {
    let (a, b) = (first.ip(), second.ip());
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

//! Starts a member of the cluster, for `raft node` and `raft exec`.

pub(crate) mod background;
mod capacity;
pub(crate) mod cgroup;
pub(crate) mod config;
pub(crate) mod description;
mod http;
mod late_address;
mod limits;
mod log;
mod members;
mod memory;
pub(crate) mod options;
mod reload;
mod restores;
mod shared;
pub(crate) mod store;
pub(crate) mod systemd;
mod table;
mod variables;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_core::Config;
use raft_driver_mio::driver::kill_budget;
use raft_driver_mio::error::{NodeError, SettingsError, StartError, StoreError};
use raft_driver_mio::input::peers;
use raft_driver_mio::{Handle, Listen, Settings, replicate};
use raft_kv::{self as kv, Store};
use tracing::info;

use crate::system_call;
use background::Task;
use config::RawOptions;
use http::Http;
pub(crate) use late_address::IfMissing;
use log::Log;
use options::Options;
use reload::{Reloader, Values};
pub(crate) use restores::Restores;

/// EX_CONFIG from sysexits.h: restarting does not help, and the operator must fix the error.
pub(crate) const EX_CONFIG: u8 = 78;

/// A running member.
pub(crate) struct Member {
    pub(crate) handle: Handle,
    /// Reloads secrets and addresses, for SIGHUP.
    pub(crate) reload: Task,
    /// Serves the key/value store until it is dropped.
    pub(crate) kv: Option<Arc<kv::Server>>,
    pub(crate) restores: Arc<Restores>,
    /// Writes the last lines when it is dropped.
    pub(crate) log: Log,
}

/// Why a member failed to start or has stopped, and the exit status.
pub(crate) struct Refusal {
    pub(crate) error: String,
    pub(crate) status: u8,
}

impl Refusal {
    /// For an error that stopped the node. The exit status is `status`, or [`EX_CONFIG`] if a
    /// restart would not help.
    pub(crate) fn stopped(error: &NodeError, status: u8) -> Refusal {
        let status = match error {
            // A restart helps here: with --auto, it detects the corruption and self-heals.
            NodeError::Lost(StoreError::LogDamaged(..)) => status,
            NodeError::Lost(_) => EX_CONFIG,
            _ => status,
        };
        let error = error.to_string();
        Refusal { error, status }
    }
}

impl From<String> for Refusal {
    /// An error in the configuration.
    fn from(error: String) -> Refusal {
        let status = EX_CONFIG;
        Refusal { error, status }
    }
}

/// Starts the logger, the node, the servers and the systemd notifications. `raw_options` holds the
/// raw options, for reloads.
pub(crate) fn start(
    options: &Options,
    mut settings: Settings,
    raw_options: RawOptions,
    if_missing: IfMissing<'_>,
) -> Result<Member, Refusal> {
    let refuse = |error, status| Refusal { error, status };
    let thread = |error| refuse(no_thread(error), 1);
    let log = log::start(options.log_level, options.log_format).map_err(thread)?;
    let version = env!("CARGO_PKG_VERSION");
    let cluster = settings.cluster.as_str();
    info!(event = "starting", node = settings.id.0, version, cluster);
    variables::warn_about_unknown(settings.id);
    let _starting = systemd::feed_watchdog_while_starting().map_err(thread)?;
    late_address::wait(options, &mut settings, if_missing)?;
    let http_failed = |error| http_refusal(options, &error);
    // Bind the ports before the node creates any file.
    let http = options
        .http
        .as_ref()
        .map(|address| Http::bind(address.socket_address()))
        .transpose()
        .map_err(http_failed)?;
    let bind = |name, address| store::bind(name, address).map_err(|error| refuse(error, 1));
    let kv = bind("kv", options.kv.as_ref())?;
    let sentinel = bind("kv-sentinel", options.sentinel())?;
    let access = options
        .store
        .access(options.kv.as_ref(), settings.insecure)?;
    let sizes = options.limits.sizes()?;
    let peers = settings.peers.clone();
    let keys = settings.keys.clone();
    let replacement_steps = replacement_steps(&settings);
    let state_dir = settings.state_dir.clone();
    let kill_delay = settings.kill_delay;
    let election_timeout = settings.options.election_timeout;
    let started = replicate(settings, Store::default());
    let store = started.map_err(|error| not_started(&error, &replacement_steps))?;
    if !sizes.is_tight() {
        crate::allocator::keep_freed_memory().map_err(thread)?;
    }
    let handle = store.node().clone();
    let restores =
        Restores::start(store.clone(), state_dir, kill_delay, election_timeout).map_err(thread)?;
    let limits = sizes.store;
    let most = sizes.connections;
    let serve = |listener| {
        let server = kv::serve_with(listener, store.clone(), limits, most, access.clone())?;
        let served = sentinel.map_or(Ok(()), |listener| server.serve_sentinel(listener));
        served.map(|()| Arc::new(server))
    };
    let kv = kv.map(serve).transpose();
    let kv = kv.map_err(store_failed)?;
    let clients = kv.as_ref().map(|server| Arc::clone(server.shared()));
    capacity::announce(store, clients, &sizes).map_err(thread)?;
    members::warn_if_members_differ(&handle, &peers);
    let server = kv.as_ref().map(Arc::downgrade).unwrap_or_default();
    if let Some(http) = http {
        http.serve(handle.clone(), server.clone())
            .map_err(http_failed)?;
    }
    let options = (options, raw_options);
    let values = Values { keys, access };
    let reloader = Reloader::new(handle.clone(), server, options, &peers, values)?;
    let reload = reloader.start().map_err(thread)?;
    systemd::follow(&handle).map_err(thread)?;
    Ok(Member {
        handle,
        reload,
        kv,
        restores,
        log,
    })
}

fn http_refusal(options: &Options, error: &io::Error) -> Refusal {
    let address = options.http.as_ref().map(ToString::to_string);
    let address = address.unwrap_or_default();
    let error = format!("http: {address}: {error}: use a free port on this host");
    Refusal { error, status: 1 }
}

fn not_started(error: &StartError, replacement_steps: &str) -> Refusal {
    let status = status_of(error);
    let error = match error {
        StartError::Store(lost) if lost.is_lost() => {
            format!("{}: {replacement_steps}", explain(error))
        }
        _ => explain(error),
    };
    Refusal { error, status }
}

pub(crate) fn no_thread(error: io::Error) -> String {
    system_call::failed("clone", "start a thread")(error).to_string()
}

pub(crate) fn no_signals(error: io::Error) -> String {
    system_call::failed("socketpair or sigaction", "handle signals")(error).to_string()
}

/// A lack of threads or file descriptors may pass, so it must not keep the service manager from
/// restarting the node.
fn store_failed(error: io::Error) -> Refusal {
    let is_wrong = error.kind() == io::ErrorKind::InvalidInput;
    Refusal {
        error: format!("kv: {error}"),
        status: if is_wrong { EX_CONFIG } else { 1 },
    }
}

/// Instructions for replacing a node whose data is lost.
fn replacement_steps(settings: &Settings) -> String {
    let ids = settings.peers.iter().map(|(id, _)| id.0);
    let old = settings.id;
    let new = ids.fold(settings.id.0, u64::max).saturating_add(1);
    let address = match &settings.listen {
        Listen::Address(address) if !address.ip().is_unspecified() => quoted(&address.to_string()),
        _ => "HOST:PORT".to_owned(),
    };
    let state_dir = quoted(&settings.state_dir.to_string_lossy());
    format!(
        "run `raft replace {old} {new}={address} --state-dir {state_dir}` on another host (with its own --state-dir, if that differs), \
         and start this one with --id {new}, --join and an empty --state-dir. If {new} is taken, that command suggests another id. \
         If {old} has never been a member, only add --join. If no majority of the other voters has its data, keep this directory, and see raft recover"
    )
}

/// Quotes an address or a path as one shell word that cannot be mistaken for an option.
fn quoted(text: &str) -> String {
    let here = if text.starts_with('-') { "./" } else { "" };
    format!("{here}{}", shlex::try_quote(text).unwrap_or(text.into()))
}

/// How long the child of `raft exec` may take to die from SIGKILL after the lease is lost. Fails if
/// `grace` leaves too little of `kill_delay` for that.
pub(crate) fn time_to_kill(
    config: &Config,
    kill_delay: Duration,
    grace: Duration,
) -> Result<Duration, String> {
    let budget = kill_budget(config);
    let least = grace.saturating_add(budget);
    if !grace.is_zero() && kill_delay < least {
        return Err(format!(
            "grace: {grace:?} does not fit into the kill delay: use a --kill-delay of at least {least:?} on all members, or a \
             shorter --grace"
        ));
    }
    Ok(budget.max(kill_delay.saturating_sub(grace)))
}

/// Formats the error for the command line. An invalid setting begins with the name of its option.
pub(crate) fn explain(error: &StartError) -> String {
    match error {
        StartError::Settings(invalid) => explain_invalid(invalid),
        _ => error.to_string(),
    }
}

fn explain_invalid(error: &SettingsError) -> String {
    let text = error.describe(|setting| format!("--{}", setting.option()));
    match error.setting() {
        Some(setting) => format!("{}: {text}", setting.option()),
        None => text,
    }
}

/// The exit status for the error. It is [`EX_CONFIG`] if the configuration or state is wrong, so
/// that a restart would not help.
pub(crate) fn status_of(error: &StartError) -> u8 {
    match error {
        StartError::Settings(_)
        | StartError::Restore(_)
        | StartError::Store(
            StoreError::Exists { .. }
            | StoreError::Version { .. }
            | StoreError::Retired(_)
            | StoreError::UnfinishedRecovery(_)
            | StoreError::OtherCluster { .. }
            | StoreError::OtherNode { .. }
            | StoreError::ClusterName { .. },
        ) => EX_CONFIG,
        StartError::Store(error) if error.is_lost() => EX_CONFIG,
        _ => 1,
    }
}

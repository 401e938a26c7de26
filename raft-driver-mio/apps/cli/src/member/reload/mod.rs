//! Reloads the secrets when their files change, and the secrets and addresses on `raft reload` or
//! SIGHUP.
//!
//! A report names only what differs from the values that were in use. A requested reload reads
//! everything before it applies anything, so an invalid file changes nothing. Without a request,
//! each secret is on its own, so that a bad certificate cannot hold up a key rotation.

mod credentials;
mod expiry;
mod secret;
mod settle;
mod writers;

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use raft_core::NodeId;
use raft_driver_mio::status::Condition;
use raft_driver_mio::{Handle, PeerAddress};
use raft_kv::Server;
use serde_json::{Value, json};
use tracing::{error, info};

use super::background::Task;
use super::config::{self, RawOptions};
use super::description::Description;
use super::members::warn_if_members_differ;
use super::options::Options;
use super::peers::Peer;
use super::systemd;
use credentials::Credentials;
use expiry::Reminder;
use secret::Secret;
use writers::Writers;

pub(super) use secret::Values;

/// How often the files are read. Notifications alone would miss network file systems, and links
/// further up the path.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// What a reload may change, as it is now in use.
pub(super) struct Reloader {
    node: Handle,
    server: Weak<Server>,
    /// The options at the start.
    raw_options: RawOptions,
    peers: BTreeMap<NodeId, PeerAddress>,
    values: Values,
    secrets: Vec<Secret>,
    credentials: Credentials,
    writers: Writers,
    reminder: Reminder,
}

impl Reloader {
    pub(super) fn new(
        node: Handle,
        server: Weak<Server>,
        (options, raw_options): (&Options, RawOptions),
        peers: &[Peer],
        values: Values,
    ) -> Result<Reloader, String> {
        let credentials = Credentials::of_service();
        Ok(Reloader {
            peers: other_nodes(peers, node.id()),
            secrets: Secret::all(options, &credentials)?,
            node,
            server,
            raw_options,
            values,
            credentials,
            writers: Writers::default(),
            reminder: Reminder::default(),
        })
    }

    /// Watches the files and serves `raft reload` until the node stops. Returns the task for
    /// SIGHUP.
    pub(super) fn start(self) -> io::Result<Task> {
        self.describe();
        crate::input::file::refuse_new_pipes();
        let node = self.node.clone();
        let started = Instant::now();
        let requests = node.reload_requests();
        let reloader = Arc::new(Mutex::new(self));
        let shared = Arc::clone(&reloader);
        let watch = move || {
            loop {
                lock(&shared).poll(started.elapsed());
                match requests.recv_timeout(POLL_INTERVAL) {
                    Ok(request) => {
                        node.respond_to_reload(request, &lock(&shared).reload("command"))
                    }
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        };
        thread::Builder::new()
            .name("raft-secrets".to_owned())
            .spawn(watch)?;
        Task::start("raft-reload", move || _ = lock(&reloader).reload("signal"))
    }

    /// Applies each secret whose files have changed and settled.
    fn poll(&mut self, now: Duration) {
        let mut secrets = std::mem::take(&mut self.secrets);
        let clocks = (now, SystemTime::now());
        for secret in &mut secrets {
            let Some(values) = secret.poll(clocks, &self.values, &mut self.writers) else {
                continue;
            };
            match values.and_then(|values| self.apply(values)) {
                Ok(changed) if changed.is_empty() => {
                    self.node.set_condition(Condition::ReloadFailed, false)
                }
                Ok(changed) => self.log("file", Ok(&changed)),
                Err(error) => self.log("file", Err(&error)),
            }
        }
        self.secrets = secrets;
        let expiry = self.values.access.certificate_expiry();
        self.reminder.report(&self.node, expiry, SystemTime::now());
    }

    /// Reloads on request, and returns the response for the control socket.
    fn reload(&mut self, trigger: &str) -> Value {
        let result = systemd::reloading(|| self.try_reload());
        let stale: Vec<_> = self.secrets.iter().filter_map(Secret::stale).collect();
        let result = result.and_then(|changed| {
            if stale.is_empty() {
                return Ok(changed);
            }
            let stale = stale.join("; ");
            let changed = list(&changed);
            Err(format!(
                "{stale}. Everything else was reloaded, which changed {changed}"
            ))
        });
        self.log(trigger, result.as_deref());
        match result {
            Ok(changed) => {
                json!({ "ok": true, "changed": changed, "in_use": self.values.describe() })
            }
            Err(error) => json!({ "ok": false, "error": error }),
        }
    }

    fn log(&self, trigger: &str, result: Result<&[&str], &String>) {
        let node = self.node.id().0;
        self.node
            .set_condition(Condition::ReloadFailed, result.is_err());
        match result {
            Ok(changed) => info!(event = "reloaded", node, trigger, changed = list(changed)),
            Err(error) => error!(event = "reload_failed", node, trigger, error),
        }
    }

    fn try_reload(&mut self) -> Result<Vec<&'static str>, String> {
        let (options, raw_options) = config::read::<Options>(None)?;
        check_reloadable(&self.raw_options, &raw_options)?;
        let settings = options.settings()?;
        if settings.id != self.node.id() {
            return Err(format!(
                "peer: the new list would change this node's id to {}: undo the change",
                settings.id
            ));
        }
        let mut values = self.values.clone();
        values.access.addresses = options
            .store
            .access(options.kv.as_ref(), settings.insecure)?
            .addresses;
        let mut secrets = Secret::all(&options, &self.credentials)?;
        // The operator says that the files are complete, so they need not settle.
        for secret in &mut secrets {
            values = secret.read(&values, SystemTime::now())?;
        }
        // Replace the addresses first, because the node may reject them.
        let replaced = self.node.replace_addresses(settings.peers.clone());
        replaced.map_err(|error| format!("peer: {error}"))?;
        warn_if_members_differ(&self.node, &settings.peers);
        let mut changed = self.apply(values)?;
        let peers = other_nodes(&settings.peers, settings.id);
        changed.extend((peers != self.peers).then_some("peer-addresses"));
        self.peers = peers;
        self.secrets = secrets;
        self.describe();
        Ok(changed)
    }

    /// Clients must read the file that this node follows. That is not systemd's copy of a
    /// credential, which keeps the old password, and a reload may replace it by another one.
    fn describe(&self) {
        let address = self.server.upgrade().map(|server| server.address());
        let needs_tls = !self.values.access.chain().is_empty();
        let password = self.secrets.iter().find_map(Secret::password_file);
        Description::new(address, needs_tls, password).publish(&self.node);
    }

    /// Returns the names of the values that have changed.
    fn apply(&mut self, values: Values) -> Result<Vec<&'static str>, String> {
        if let Some(server) = self.server.upgrade() {
            let replaced = server.replace_access(values.access.clone());
            replaced.map_err(|error| error.to_string())?;
        }
        if let Some(keys) = &values.keys
            && values.keys != self.values.keys
        {
            let replaced = self.node.replace_keys(keys.clone());
            replaced.map_err(|error| error.to_string())?;
        }
        let old = std::mem::replace(&mut self.values, values);
        Ok(self.values.changes_since(&old))
    }
}

fn lock(reloader: &Mutex<Reloader>) -> MutexGuard<'_, Reloader> {
    reloader.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A node's own address changes only at a restart.
fn other_nodes(peers: &[Peer], own: NodeId) -> BTreeMap<NodeId, PeerAddress> {
    peers.iter().filter(|(id, _)| *id != own).cloned().collect()
}

fn list(changed: &[&str]) -> String {
    match changed {
        [] => "nothing".to_owned(),
        _ => changed.join(","),
    }
}

/// Fails if an option has changed that needs a restart.
fn check_reloadable(before: &RawOptions, now: &RawOptions) -> Result<(), String> {
    for ((name, before), now) in before.iter().zip(now.values()) {
        let same = match name.as_str() {
            "peer" | "kv-address" => true,
            "key-file" | "kv-password-file" | "kv-tls-cert-file" | "kv-tls-key-file" => {
                before.is_some() == now.is_some()
            }
            _ => before == now,
        };
        if !same {
            let [before, now] = [before, now].map(|text| text.as_deref().unwrap_or("not set"));
            return Err(format!(
                "{name}: changed from {before} to {now}, but only the keys, password, certificate and peer addresses can be \
                 reloaded: undo the change, or restart the node"
            ));
        }
    }
    Ok(())
}

//! Finds the store that a command uses, and logs in.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use raft_driver_mio::control::Request;
use raft_driver_mio::control::client::{self as control, AskError};

use super::client::Client;
use super::socket::Socket;
use crate::ask::{Failure, UNREACHABLE};
use crate::input::{address, path};
use crate::member::description::Description;
use crate::member::{EX_CONFIG, config, store};
use crate::polling::Polling;

/// A node takes up to four seconds to use a changed password file. The rest is for a busy host.
const PASSWORD_CHANGE_TIME: Duration = Duration::from_secs(10);
const LOGIN_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The store that a command uses.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Target {
    /// Data directory of a running node, which knows the address and the password file of its store
    #[arg(long, value_name = "DIR", env = "RAFT_STATE_DIR", global = true)]
    state_dir: Option<PathBuf>,
    /// Address or URL of any member's store: HOST:PORT, redis://HOST:PORT or rediss://HOST:PORT
    #[arg(long, value_name = "HOST:PORT", env = "RAFT_KV", global = true)]
    kv: Option<String>,
    /// File that contains the store's password
    #[arg(
        long,
        value_name = "FILE",
        env = "RAFT_KV_PASSWORD_FILE",
        global = true
    )]
    kv_password_file: Option<PathBuf>,
    /// Use TLS, and trust the certificates in this PEM file
    #[arg(long, value_name = "FILE", env = "RAFT_KV_TLS_CA_FILE", global = true)]
    kv_tls_ca_file: Option<PathBuf>,
    /// A member's configuration file, from which to read these options
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_CONFIG", global = true)]
    config: Option<PathBuf>,
}

fn misconfigured(error: String) -> Failure {
    Failure::new(error, EX_CONFIG)
}

impl Target {
    /// Waits for the node if the password file has just changed. A client reads the new password at
    /// once, but the node only after the file has settled.
    pub(super) fn connect(&self) -> Result<Client, Failure> {
        let target = self.resolve()?;
        let password_file = target.kv_password_file.as_deref();
        let expand = |file| path::expand(store::PASSWORD_FILE, file).map_err(misconfigured);
        let password_file = password_file.map(expand).transpose()?;
        let deadline = Instant::now() + PASSWORD_CHANGE_TIME;
        loop {
            // A connection keeps the password that the node had when it accepted it.
            match target.log_in(password_file.as_deref()) {
                Err(failure)
                    if is_about_password(&failure)
                        && password_file.as_deref().is_some_and(has_just_changed)
                        && Instant::now() < deadline =>
                {
                    std::thread::sleep(LOGIN_RETRY_DELAY);
                }
                result => return result,
            }
        }
    }

    /// Adds what the configuration file and the node know. The flag `--state-dir` takes precedence
    /// over a variable or a file, which may name the store of another cluster.
    fn resolve(&self) -> Result<Target, Failure> {
        let mut target = match &self.config {
            Some(_) => config::read::<Target>(None).map_err(misconfigured)?.0,
            None => self.clone(),
        };
        let Some(state_dir) = &target.state_dir else {
            return Ok(target);
        };
        if target.kv.is_some() && (!config::is_flag("state_dir") || config::is_flag("kv")) {
            return Ok(target);
        }
        let node = describe(&path::state_dir(state_dir).map_err(misconfigured)?)?;
        let Some(address) = node.kv else {
            let error = "kv: this node serves no store: start it with --kv, or pass the --kv of \
                         another member";
            return Err(misconfigured(error.to_owned()));
        };
        let scheme = if node.needs_tls { "rediss" } else { "redis" };
        target.kv = Some(format!("{scheme}://{address}"));
        if !config::is_flag("kv_password_file") {
            target.kv_password_file = node.password_file.map(PathBuf::from);
        }
        Ok(target)
    }

    fn log_in(&self, password_file: Option<&Path>) -> Result<Client, Failure> {
        let Some(address) = &self.kv else {
            let error = "kv: missing: pass --kv, --state-dir or --config";
            return Err(misconfigured(error.to_owned()));
        };
        let address::Store {
            address,
            password: in_url,
            needs_tls,
        } = address::Store::parse(address)
            .map_err(|error| misconfigured(format!("kv: {error}")))?;
        let password = password_file.map(store::read_password).transpose();
        if needs_tls && self.kv_tls_ca_file.is_none() {
            let text = "kv-tls-ca-file: missing: specify the trusted certificates, such as /etc/ssl/certs/ca-certificates.crt";
            return Err(misconfigured(text.to_owned()));
        }
        let tls = self.kv_tls_ca_file.as_deref().map(crate::tls::client);
        let socket = Socket::connect(&address, tls.transpose().map_err(misconfigured)?);
        let socket =
            socket.map_err(|error| Failure::new(format!("{address}: {error}"), UNREACHABLE))?;
        let mut client = Client::new(socket, address);
        if let Some(password) = in_url.or(password.map_err(misconfigured)?) {
            // With the user's name, a member without a password accepts this too, so that one can
            // be introduced without an outage.
            client.ask(&["AUTH", "default", &password])?;
        }
        Ok(client)
    }
}

/// A file that is being rewritten in place is empty for a moment.
fn is_about_password(failure: &Failure) -> bool {
    failure.error.contains(": WRONGPASS ") || failure.error == store::EMPTY_PASSWORD
}

/// Whether the file, or a link on the way to it, has been written or renamed recently.
fn has_just_changed(file: &Path) -> bool {
    let Some(content) = file.metadata().ok().filter(|found| found.is_file()) else {
        return false;
    };
    let parts = file.ancestors().flat_map(Path::symlink_metadata);
    let links = parts.filter(|part| part.is_symlink());
    let changed = links.fold(content.ctime(), |latest, link| latest.max(link.ctime()));
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    now.as_secs().saturating_sub_signed(changed) <= PASSWORD_CHANGE_TIME.as_secs()
}

/// A node responds a moment before it has started its store, so this waits for that.
fn describe(state_dir: &Path) -> Result<Description, Failure> {
    let unknown = || {
        misconfigured(format!(
            "kv: missing: pass --kv, because the node in {} does not say where its store is",
            state_dir.display()
        ))
    };
    let deadline = Instant::now() + control::TIMEOUT;
    let polling = Polling::begin();
    while Instant::now() < deadline {
        let mut response = match control::ask(state_dir, &Request::Describe) {
            // An earlier release does not know the request.
            Err(AskError::Refused(_)) => return Err(unknown()),
            response => response?,
        };
        if let Ok(description) = serde_json::from_value(response["description"].take()) {
            return Ok(description);
        }
        polling.sleep();
    }
    Err(unknown())
}

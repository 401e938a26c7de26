//! Invalid settings. An error holds its settings as data, so that a program can name them as its
//! users know them.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use raft_core::config::ConfigError;
use raft_core::{Config, NodeId};
use raft_replica::member::Conflict;

use crate::setting::Setting;
use crate::settings::{MAX_CLUSTER_NAME, MIN_SCALING_TIMEOUTS};

/// Invalid settings. The message says how to fix them.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingsError {
    /// The core rejects the voters or the timing.
    Core(ConfigError),
    /// A problem that has no variant of its own.
    Other(String),
    /// The cluster's name is empty, too long, or has a forbidden character.
    ClusterName(String),
    /// The node listens on this address, which is not loopback, and has no key.
    NoKey(SocketAddr),
    /// A member has this address, which is not loopback, and the node has no key.
    PeerWithoutKey(String),
    /// The node was given no key, and cannot use [that of its user](crate::Keyring#the-users-key),
    /// for this reason.
    UserKey(String),
    /// The node has no peers, but is not [alone](crate::Settings::alone).
    NoPeers,
    /// The node has peers, but is [alone](crate::Settings::alone).
    AloneWithPeers,
    /// The peers list this node's own id more than once.
    ListedTwice(NodeId),
    /// The address of this peer has another IP version than the last field, on which the node
    /// listens.
    PeerIpVersion(NodeId, SocketAddr, SocketAddr),
    /// The address of this peer is a wildcard, or has port 0.
    PeerWildcard(NodeId, SocketAddr),
    /// This peer has the node's own address.
    PeerHasOwnAddress(NodeId, SocketAddr),
    /// This [preferred](crate::Settings::prefer) node is not a voter, or is listed twice.
    Preference(NodeId),
    /// [`take_back`](crate::Settings::take_back) is set, but no node is preferred.
    TakeBackWithoutPreference,
    /// This [kill delay](crate::Settings::kill_delay) is too long.
    KillDelay(Duration),
    /// Automatic scaling is on, but the start is not [`Start::Auto`](crate::Start::Auto).
    ScalingWithoutAuto,
    /// Automatic scaling would remove a silent node too early: the configured time, and the
    /// minimum.
    ScalingTooFast(Duration, Duration),
    /// Automatic scaling is on, but this node does not know at which address the others reach it.
    ScalingWithoutAddress(NodeId),
    /// No id is given, and not exactly one peer has the name of this host, which is the field.
    NoId(String),
    /// No listen address is given, and the peers list no IP address for this node.
    NoListenAddress(NodeId),
    /// No data directory is given.
    NoStateDir,
    /// The value of a setting cannot be used. The second field has the cause and the remedy.
    Value(Setting, String),
    /// The settings contradict the data directory.
    Conflict(Conflict),
    /// This [environment variable](crate::Settings::from_env) is missing or wrong. The second field
    /// has the cause and the remedy.
    Variable(String, String),
}

impl From<ConfigError> for SettingsError {
    fn from(error: ConfigError) -> SettingsError {
        SettingsError::Core(error)
    }
}

impl From<String> for SettingsError {
    fn from(text: String) -> SettingsError {
        SettingsError::Other(text)
    }
}

impl SettingsError {
    /// The setting that must change, if there is one.
    pub fn setting(&self) -> Option<Setting> {
        Some(match self {
            Self::Core(ConfigError::HeartbeatInterval { .. }) => Setting::Heartbeat,
            Self::Core(ConfigError::ElectionTimeout { .. }) => Setting::ElectionTimeout,
            Self::ClusterName(_) => Setting::Cluster,
            Self::NoKey(_) | Self::NoListenAddress(_) => Setting::Listen,
            Self::UserKey(_) => Setting::KeyFile,
            Self::AloneWithPeers => Setting::Alone,
            Self::NoPeers
            | Self::ListedTwice(_)
            | Self::PeerWithoutKey(_)
            | Self::PeerIpVersion(..)
            | Self::PeerWildcard(..)
            | Self::PeerHasOwnAddress(..) => Setting::Peer,
            Self::Preference(_) => Setting::Prefer,
            Self::TakeBackWithoutPreference => Setting::TakeBack,
            Self::KillDelay(_) => Setting::KillDelay,
            Self::ScalingWithoutAuto
            | Self::ScalingTooFast(..)
            | Self::ScalingWithoutAddress(_) => Setting::AutoScale,
            Self::NoId(_) => Setting::Id,
            Self::NoStateDir => Setting::StateDir,
            Self::Value(setting, _) => *setting,
            Self::Core(_) | Self::Other(_) | Self::Conflict(_) | Self::Variable(..) => return None,
        })
    }

    /// The cause and the remedy, with each setting as `spell` names it.
    #[expect(clippy::too_many_lines, reason = "one message for each variant")]
    pub fn describe(&self, spell: impl Fn(Setting) -> String) -> String {
        use Setting::{
            Alone, Auto, AutoScale, ElectionTimeout, Heartbeat, Id, Insecure, KeyFile, KillDelay,
            Listen, Peer, Prefer, StateDir, TakeBack,
        };

        let [alone, auto, scale, timeout, heartbeat, id, listen] = [
            Alone,
            Auto,
            AutoScale,
            ElectionTimeout,
            Heartbeat,
            Id,
            Listen,
        ]
        .map(&spell);
        let [insecure, keys, delay, peers, prefer, dir, take_back] = [
            Insecure, KeyFile, KillDelay, Peer, Prefer, StateDir, TakeBack,
        ]
        .map(&spell);
        let least = Config::MIN_HEARTBEAT;
        let most = Config::MAX_ELECTION_TIMEOUT;
        let no_key = |verb| {
            format!(
                "there is no key: create one with Keyring::write_new and {verb} every node with {keys}, or allow \
                 unencrypted traffic with {insecure}"
            )
        };
        match self {
            Self::Core(ConfigError::HeartbeatInterval {
                value,
                election_timeout,
            }) => format!(
                "{value:?} is not between {least:?} and {:?}, a third of the election timeout of {election_timeout:?}: adjust \
                 {heartbeat} and {timeout}",
                *election_timeout / 3
            ),
            Self::Core(ConfigError::ElectionTimeout { value }) => {
                format!("{value:?} is longer than {most:?}: reduce {timeout}")
            }
            Self::Core(error) => error.to_string(),
            Self::Other(text) | Self::Value(_, text) => text.clone(),
            Self::ClusterName(name) => format!(
                "`{name}` is not a valid name for a cluster: use 1 to {MAX_CLUSTER_NAME} letters, digits, `.`, `_` and `-`"
            ),
            Self::NoKey(address) => {
                format!("{address} is not loopback, and {}", no_key("give it to"))
            }
            Self::PeerWithoutKey(address) => format!(
                "the member at {address} is not on loopback, and {}",
                no_key("start")
            ),
            Self::UserKey(cause) => format!(
                "this node was given no key, and cannot use that of its user: {cause}. Set \
                 XDG_STATE_HOME to a folder that only this user can write, or create a key with \
                 Keyring::write_new and give it to every node with {keys}"
            ),
            Self::NoPeers => format!(
                "no peers are configured: list the other voters with {peers}, or use {alone} for a single-node cluster, in which the \
                 node elects itself"
            ),
            Self::AloneWithPeers => format!(
                "peers are configured, but {alone} is for a single-node cluster: remove either it or {peers}"
            ),
            Self::ListedTwice(node) => {
                format!("node {node} is listed twice: specify one address per node")
            }
            Self::PeerIpVersion(node, address, own) => format!(
                "{address} of node {node} cannot be reached from {own}: use IPv4 or IPv6 throughout, or listen on [::]:{}",
                own.port()
            ),
            Self::PeerWildcard(node, address) => format!(
                "{address} of node {node} is not a valid destination: use the address and port at which that node can be reached"
            ),
            Self::PeerHasOwnAddress(node, address) => format!(
                "node {node} has the same address as this node, {address}: use the address on which node {node} listens"
            ),
            Self::Preference(node) => format!(
                "node {node} is not a voter, or is listed twice: {prefer} takes distinct ids of this node or its peers, most \
                 preferred first"
            ),
            Self::TakeBackWithoutPreference => format!(
                "no node is preferred: list the preferred nodes with {prefer}, or remove {take_back}"
            ),
            Self::KillDelay(value) => format!("{value:?} is longer than {most:?}: reduce {delay}"),
            Self::ScalingWithoutAuto => {
                format!("{scale} needs {auto}, not Start::Found or Start::Join")
            }
            Self::ScalingTooFast(value, least) => format!(
                "{value:?} is less than {MIN_SCALING_TIMEOUTS} election timeouts: set {scale} to at least {least:?}"
            ),
            Self::ScalingWithoutAddress(node) => format!(
                "this node listens on all addresses, and cannot tell the others where it is: add {node}=HOST:PORT to its {peers}"
            ),
            Self::NoId(host) => format!(
                "missing: set {id} to a number, or list exactly one node with this host's name, {host}, in {peers}"
            ),
            Self::NoListenAddress(node) => format!(
                "missing: set {listen} to ADDRESS:PORT, or list node {node} with an IP address in {peers}"
            ),
            Self::NoStateDir => format!("missing: set {dir} to this node's data directory"),
            Self::Conflict(conflict) => conflict.to_string(),
            Self::Variable(name, text) => format!("{name}: {text}"),
        }
    }
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Value(setting, _) = self {
            write!(f, "{setting}: ")?;
        }
        f.write_str(&self.describe(|setting| setting.to_string()))
    }
}

impl std::error::Error for SettingsError {}

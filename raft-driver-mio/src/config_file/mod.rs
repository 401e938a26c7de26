//! The configuration file as a Rust type. It has only the keys of the first release, and the `raft` binary does not use it.
#![allow(deprecated, reason = "the module uses its own items")]

mod error;
mod nodes;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::NodeId;
use serde::{Deserialize, Deserializer};

use crate::address::PeerAddress;
use crate::duration;

pub use error::{FileError, OptionError};
pub use nodes::{Node, parse_listen};
use nodes::{check, optional_address, pick};

/// The file of `--config`. Each field is the option of `raft node` or `raft exec` with the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
#[non_exhaustive]
pub struct File {
    pub cluster: Option<String>,
    pub id: Option<u64>,
    #[serde(deserialize_with = "optional_address")]
    pub listen: Option<SocketAddr>,
    pub peer: Vec<String>,
    pub learners: Vec<u64>,
    pub alone: bool,
    pub state_dir: Option<PathBuf>,
    pub key_file: Option<PathBuf>,
    #[serde(deserialize_with = "optional_duration")]
    pub heartbeat: Option<Duration>,
    #[serde(deserialize_with = "optional_duration")]
    pub election_timeout: Option<Duration>,
    #[serde(deserialize_with = "optional_duration")]
    pub kill_delay: Option<Duration>,
    pub prefer: Vec<u64>,
    pub take_back: bool,
    pub keep_slow_leader: bool,
    pub witness: bool,
    pub insecure: bool,
    #[serde(deserialize_with = "optional_address")]
    pub http: Option<SocketAddr>,
    pub http_public: bool,
    pub trace: Option<PathBuf>,
    pub log_level: Option<String>,
    pub log_format: Option<String>,
    #[serde(deserialize_with = "optional_duration")]
    pub stop_timeout: Option<Duration>,
    pub stop_signal: Option<String>,
    #[serde(deserialize_with = "optional_duration")]
    pub grace: Option<Duration>,
    pub forward: Option<String>,
    pub restart: bool,
    pub once: bool,
    pub on_leader: Option<PathBuf>,
    pub on_follower: Option<PathBuf>,
    pub on_change: Option<PathBuf>,
    #[serde(deserialize_with = "optional_duration")]
    pub hook_timeout: Option<Duration>,
    pub node: Vec<Node>,
}

fn optional_duration<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    // Convert other types to text, so that a number without a unit gets the same error message as an invalid string.
    let text = match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        other => other.to_string(),
    };
    duration::parse(&text)
        .map(Some)
        .map_err(serde::de::Error::custom)
}

impl File {
    /// Reads a file.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or is invalid.
    #[inline] // So that only a caller pays for compiling the parser.
    pub fn read(path: &Path) -> Result<File, FileError> {
        let path_of = || path.to_owned();
        let text = std::fs::read_to_string(path).map_err(|source| FileError::Unreadable {
            path: path_of(),
            source,
        })?;
        File::parse(&text).map_err(|error| FileError::Content {
            path: path_of(),
            error,
        })
    }

    /// Parses the content of a file.
    ///
    /// # Errors
    ///
    /// The content is invalid.
    #[inline]
    pub fn parse(text: &str) -> Result<File, OptionError> {
        let file: File =
            toml::from_str(text).map_err(|error| OptionError::of_toml(&error, text))?;
        file.check_nodes()?;
        Ok(file)
    }

    /// Validates the `[[node]]` table, and rejects per-node keys outside of it.
    fn check_nodes(&self) -> Result<(), OptionError> {
        if self.node.is_empty() {
            return Ok(());
        }
        let for_one_node = [
            ("id", self.id.is_some()),
            ("listen", self.listen.is_some()),
            ("peer", !self.peer.is_empty()),
            ("witness", self.witness),
        ];
        if let Some((name, _)) = for_one_node.iter().find(|(_, given)| *given) {
            return Err(OptionError::of(format!(
                "{name}: this key is per node, and the file has a [[node]] table: move it into the table"
            )));
        }
        check(&self.node)
    }

    /// Returns the id of this host's entry in the `[[node]]` table. The entry is selected by `id` if that is given. Otherwise its `host`
    /// must equal the full host name or its first label.
    ///
    /// # Errors
    ///
    /// No node matches.
    pub fn pick(&self, id: Option<u64>, host: &str) -> Result<u64, OptionError> {
        pick(&self.node, id, host).map(|node| node.id)
    }

    /// Sets `id`, `listen`, `witness` and `peer` from the table. The `listen` argument takes precedence.
    ///
    /// # Errors
    ///
    /// The table has no such node, or no listen address for it.
    pub fn narrow(&mut self, id: u64, listen: Option<SocketAddr>) -> Result<(), OptionError> {
        let me = pick(&self.node, Some(id), "")?;
        self.listen = match listen {
            Some(listen) => Some(listen),
            None => Some(me.listen()?),
        };
        self.id = Some(me.id);
        self.witness = me.witness;
        let others = self.node.iter().filter(|node| node.id != id);
        self.peer = others
            .map(|node| format!("{}={}", node.id, node.address))
            .collect();
        Ok(())
    }
}

/// Parses a peer of the form `ID=HOST:PORT`.
///
/// # Errors
///
/// The text has another form.
pub fn parse_peer(text: &str) -> Result<(NodeId, PeerAddress), OptionError> {
    let parsed = text
        .split_once('=')
        .and_then(|(id, address)| Some((id.parse().ok()?, address)));
    let Some((id, address)) = parsed else {
        return Err(OptionError::of(format!(
            "peer: `{text}` is not a valid peer: use ID=HOST:PORT, such as 2=10.0.0.2:7400"
        )));
    };
    match address.parse() {
        Ok(address) => Ok((NodeId(id), address)),
        Err(error) => Err(OptionError::of(format!("peer: node {id}: {error}"))),
    }
}

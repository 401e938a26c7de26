//! The configuration file as a Rust type, with the keys of the first release. The program `raft` does not use it.
#![allow(deprecated, reason = "the module uses its own items")]

mod error;
mod nodes;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_core::NodeId;
use serde::{Deserialize, Deserializer};

use crate::PeerAddress;
use crate::duration;

pub use error::{FileError, OptionError};
pub use nodes::Node;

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
    // A number without a unit gets the same advice as a wrong text.
    let text = match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        other => other.to_string(),
    };
    duration::parse(&text)
        .map(Some)
        .map_err(serde::de::Error::custom)
}

fn optional_address<'de, D: Deserializer<'de>>(from: D) -> Result<Option<SocketAddr>, D::Error> {
    let text = String::deserialize(from)?;
    parse_listen(&text)
        .map(Some)
        .map_err(serde::de::Error::custom)
}

/// Reads the address to listen on.
///
/// # Errors
///
/// The text has another form.
pub fn parse_listen(text: &str) -> Result<SocketAddr, OptionError> {
    text.parse().map_err(|_| {
        OptionError::of(format!(
            "`{text}` is no address to listen on: write ADDRESS:PORT, as in 10.0.0.1:7400 or [::1]:7400; \
             a host name will not do"
        ))
    })
}

impl File {
    /// Reads a file.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or has a mistake.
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

    /// Reads the text of a file.
    ///
    /// # Errors
    ///
    /// The text has a mistake.
    #[inline]
    pub fn parse(text: &str) -> Result<File, OptionError> {
        let file: File =
            toml::from_str(text).map_err(|error| OptionError::of_toml(&error, text))?;
        file.check_nodes()?;
        Ok(file)
    }
}

/// Reads another voter: `ID=HOST:PORT`.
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
            "peer: `{text}` is no peer: write ID=HOST:PORT, as in 2=10.0.0.2:7400"
        )));
    };
    match address.parse() {
        Ok(address) => Ok((NodeId(id), address)),
        Err(error) => Err(OptionError::of(format!("peer: node {id}: {error}"))),
    }
}

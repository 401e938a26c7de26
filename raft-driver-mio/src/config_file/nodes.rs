//! The `[[node]]` table of a configuration file that all hosts share, and the selection of this host's entry.

use std::net::SocketAddr;

use raft_core::NodeId;
use serde::{Deserialize, Deserializer};

use super::error::OptionError;
use crate::address::PeerAddress;

/// One voter, in a configuration file that all hosts share.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Node {
    /// The node id.
    pub id: u64,
    /// The address at which its peers reach it, as `HOST:PORT`.
    pub address: String,
    /// The host name by which the node finds its own entry.
    pub host: Option<String>,
    /// The address to bind, if it differs from `address`.
    #[serde(default, deserialize_with = "optional_address")]
    pub listen: Option<SocketAddr>,
    /// Whether it votes and never leads.
    #[serde(default)]
    pub witness: bool,
}

impl Node {
    fn peer(&self) -> Result<(NodeId, PeerAddress), OptionError> {
        let id = NodeId(self.id);
        match self.address.parse() {
            Ok(address) => Ok((id, address)),
            Err(error) => Err(OptionError::of(format!(
                "node: node {id}: address: {error}"
            ))),
        }
    }

    pub(super) fn listen(&self) -> Result<SocketAddr, OptionError> {
        match (self.listen, self.peer()?) {
            (Some(listen), _) | (None, (_, PeerAddress::Address(listen))) => Ok(listen),
            (None, (id, PeerAddress::Name { port, .. })) => Err(OptionError::of(format!(
                "node: node {id}: cannot listen on a host name: add `listen = \"ADDRESS:{port}\"` to its entry"
            ))),
            (None, (id, _)) => Err(OptionError::of(format!(
                "node: node {id}: add `listen` to its entry"
            ))),
        }
    }
}

/// Checks the addresses, and that ids and hosts are unique.
pub(super) fn check(nodes: &[Node]) -> Result<(), OptionError> {
    for (index, node) in nodes.iter().enumerate() {
        node.peer()?;
        for other in nodes.iter().take(index) {
            if other.id == node.id {
                return Err(OptionError::of(format!(
                    "node: two nodes have the id {}: give each node a unique id",
                    node.id
                )));
            }
            let same = |host: &String| {
                let host = host.to_ascii_lowercase();
                other.host.as_ref().map(|host| host.to_ascii_lowercase()) == Some(host)
            };
            if let Some(host) = node.host.as_ref().filter(|host| same(host)) {
                let (one, two) = (other.id, node.id);
                return Err(OptionError::of(format!(
                    "node: nodes {one} and {two} have the same host, {host}: remove `host` and select the node by its id"
                )));
            }
        }
    }
    Ok(())
}

pub(super) fn pick<'a>(
    nodes: &'a [Node],
    id: Option<u64>,
    host: &str,
) -> Result<&'a Node, OptionError> {
    let is_here = |node: &&Node| match id {
        Some(id) => node.id == id,
        None => node.host.as_ref().is_some_and(|name| is_named(host, name)),
    };
    nodes.iter().find(is_here).ok_or_else(|| {
        let named = |node: &Node| match &node.host {
            Some(host) => format!("{} ({host})", node.id),
            None => node.id.to_string(),
        };
        let all: Vec<String> = nodes.iter().map(named).collect();
        let all = all.join(", ");
        OptionError::of(match id {
            Some(id) => format!("id: {id} is not among the nodes in the file: {all}"),
            None => format!(
                "id: no node in the file has the host {host}: specify an id, or add `host` to one of the nodes {all}"
            ),
        })
    })
}

/// Whether `name` equals the host name or its first label, ignoring case.
fn is_named(host: &str, name: &str) -> bool {
    let label = host.split('.').next().unwrap_or(host);
    [host, label]
        .iter()
        .any(|host| host.eq_ignore_ascii_case(name))
}

pub(super) fn optional_address<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<SocketAddr>, D::Error> {
    let text = String::deserialize(from)?;
    parse_listen(&text)
        .map(Some)
        .map_err(serde::de::Error::custom)
}

/// Parses a listen address.
///
/// # Errors
///
/// The text has another form.
pub fn parse_listen(text: &str) -> Result<SocketAddr, OptionError> {
    text.parse().map_err(|_| {
        OptionError::of(format!(
            "`{text}` is not a valid listen address: use an IP address and a port, such as 10.0.0.1:7400 or [::1]:7400"
        ))
    })
}

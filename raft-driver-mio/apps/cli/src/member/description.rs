//! Tells the clients on a node's host how to reach its store: its program, its hooks, and commands
//! that are given `--state-dir`. They all learn it from the node, so they follow its reloads.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, absolute};

use raft_driver_mio::Handle;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The [description](Handle::set_description) of a node of this binary.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(crate) struct Description {
    /// `None` if the node serves no store.
    pub(crate) kv: Option<String>,
    pub(crate) needs_tls: bool,
    /// The file that the node follows, as a value for `--kv-password-file`.
    pub(crate) password_file: Option<String>,
}

impl Description {
    pub(super) fn new(kv: Option<SocketAddr>, needs_tls: bool, password: Option<&Path>) -> Self {
        // A client may run in another directory, and expands variables again.
        let as_option = |file| Some(absolute(file).ok()?.to_str()?.replace('$', "$$"));
        Description {
            kv: kv.map(|listen| reachable(listen).to_string()),
            needs_tls,
            password_file: password.and_then(as_option),
        }
    }

    pub(crate) fn of(node: &Handle) -> Description {
        serde_json::from_value(node.description()).unwrap_or_default()
    }

    pub(super) fn publish(&self, node: &Handle) {
        node.set_description(json!(self));
    }
}

fn reachable(mut listen: SocketAddr) -> SocketAddr {
    match listen.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => listen.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => listen.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    listen
}

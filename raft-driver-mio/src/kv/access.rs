//! How clients find the store and get in.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use raft_core::NodeId;
use raft_replica::kv::Members;

use super::tls;
use crate::address::PeerAddress;
use crate::status::{PeerStatus, Status};

/// How clients find the store and get in. It [can change](super::Server::replace_access) while the server runs.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Access {
    /// The password of the user `default`. Any address but loopback needs it.
    pub password: Option<String>,
    pub(super) tls: Option<tls::Config>,
    /// Where clients reach the store of each member that serves it, for `SENTINEL`.
    ///
    /// Without any, the members that have this member's UDP port are taken to have its TCP port, too.
    pub addresses: BTreeMap<NodeId, PeerAddress>,
}

impl Access {
    /// Lets the port take only TLS 1.3. `chain` has the certificate and then its chain, `key` its private key, both as PEM.
    ///
    /// # Errors
    ///
    /// One of them is unusable, or they do not belong together.
    pub fn set_certificate(&mut self, chain: &str, key: &str) -> io::Result<()> {
        self.tls = Some(tls::config(chain, key).map_err(io::Error::other)?);
        Ok(())
    }

    pub(super) fn check(&self, listen: SocketAddr) -> io::Result<()> {
        if listen.ip().is_loopback() || self.password.is_some() {
            return Ok(());
        }
        let text = format!("{listen} is not loopback: give a password, or listen on loopback");
        Err(io::Error::new(ErrorKind::InvalidInput, text))
    }

    /// The host and the port of a member, if they are given.
    pub(super) fn given(&self, id: NodeId) -> Option<(String, u16)> {
        match self.addresses.get(&id)? {
            PeerAddress::Name { host, port } => Some((host.clone(), *port)),
            PeerAddress::Address(at) if !at.ip().is_unspecified() => Some(parts(*at)),
            _ => None,
        }
    }

    /// The members whose stores are known, this one first. It stands in for a leader that is not among them.
    pub(super) fn members(&self, status: Status, listen: SocketAddr) -> Members {
        let ip = listen.ip();
        // A store on an interface of its own tells nothing about the addresses of the others.
        let is_beside_node =
            ip.is_unspecified() || ip == status.listen.ip() || status.listen.ip().is_unspecified();
        let may_infer = self.addresses.is_empty() && is_beside_node && !ip.is_loopback();
        let inferred = |peer: &PeerStatus| {
            let node = peer
                .address
                .filter(|at| may_infer && at.port() == status.listen.port())?;
            Some(parts((node.ip(), listen.port()).into()))
        };
        let mut addresses = vec![self.given(status.node_id).unwrap_or(parts(listen))];
        let mut leader = 0;
        for peer in &status.peers {
            let mut members = status.log.iter().flat_map(|log| &log.members);
            if members.any(|member| member.id == peer.id)
                && let Some(address) = self.given(peer.id).or_else(|| inferred(peer))
            {
                if status.leader == Some(peer.id) {
                    leader = addresses.len();
                }
                addresses.push(address);
            }
        }
        Members {
            cluster: status.cluster,
            addresses,
            leader,
        }
    }
}

fn parts(address: SocketAddr) -> (String, u16) {
    (address.ip().to_canonical().to_string(), address.port())
}

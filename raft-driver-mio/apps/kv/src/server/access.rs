//! Client authentication, TLS, and the addresses that the store advertises.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::SystemTime;

use raft_core::NodeId;
use raft_driver_mio::PeerAddress;
use raft_driver_mio::status::{PeerStatus, Status};

use super::tls;
use crate::Members;

/// The store's password, certificate and advertised addresses. They [can be
/// replaced](super::Server::replace_access) while the server runs.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Access {
    /// The password of the user `default`. It is required, unless the server listens on loopback
    /// and the node is [`insecure`](raft_driver_mio::Settings::insecure).
    pub password: Option<String>,
    pub(super) tls: Option<tls::Config>,
    /// The address at which clients reach each member's store. `SENTINEL` responses contain these.
    ///
    /// If this is empty, members that use the same UDP port as this one are assumed to use the same
    /// store port too.
    pub addresses: BTreeMap<NodeId, PeerAddress>,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("password", &self.password.as_ref().map(|_| ..))
            .field("tls", &self.tls.is_some())
            .field("addresses", &self.addresses)
            .finish()
    }
}

impl Access {
    /// Requires clients to use TLS 1.3. `chain` is the certificate followed by its chain, and `key`
    /// is its private key, both in PEM format.
    ///
    /// # Errors
    ///
    /// A certificate is invalid or incomplete, the key is invalid or of an unsupported type, or
    /// they do not match.
    pub fn set_certificate(&mut self, chain: &str, key: &str) -> io::Result<()> {
        let certificate = tls::Certificate::read(chain, key).map_err(io::Error::other)?;
        self.tls = Some(certificate.into());
        Ok(())
    }

    /// The earliest date at which a certificate in the chain expires, or `None` without TLS.
    pub fn certificate_expiry(&self) -> Option<SystemTime> {
        self.validity()
            .iter()
            .flatten()
            .map(|period| *period.end())
            .min()
    }

    /// The period in which each certificate of the [chain](Access::chain) is valid, or `None` if
    /// its dates cannot be read.
    pub fn validity(&self) -> &[Option<RangeInclusive<SystemTime>>] {
        self.tls.as_ref().map_or(&[], |tls| &tls.validity)
    }

    /// The certificates in DER, beginning with that of the server. Without TLS there are none.
    pub fn chain(&self) -> &[Vec<u8>] {
        self.tls.as_ref().map_or(&[], |tls| &tls.chain)
    }

    /// Converts the certificates of a PEM text to DER, by the same rules as the server. A client
    /// can read those that it trusts with this.
    ///
    /// # Errors
    ///
    /// The text has no certificate, or a damaged one.
    pub fn read_certificates(pem: &str) -> Result<Vec<Vec<u8>>, String> {
        Ok(tls::read_certificates(pem)?
            .iter()
            .map(|certificate| certificate.to_vec())
            .collect())
    }

    pub(super) fn check(&self, listen: SocketAddr, is_insecure: bool) -> io::Result<()> {
        let text = match (&self.password, listen.ip().is_loopback()) {
            (Some(_), _) => return Ok(()),
            (None, true) if is_insecure => return Ok(()),
            (None, true) => String::from(
                "every user of this host could read and erase the store: set a password, or allow that with Settings::insecure",
            ),
            (None, false) => format!("{listen} is not loopback: set a password"),
        };
        Err(io::Error::new(ErrorKind::InvalidInput, text))
    }

    /// The configured host and port of a member's store.
    pub(super) fn configured(&self, id: NodeId) -> Option<(String, u16)> {
        match self.addresses.get(&id)? {
            PeerAddress::Name { host, port } => Some((host.clone(), *port)),
            PeerAddress::Address(at) if !at.ip().is_unspecified() => Some(parts(*at)),
            _ => None,
        }
    }

    /// The members whose store addresses are known, starting with this one. If the leader is not
    /// among them, this member is advertised instead.
    pub(super) fn members(&self, status: Status, listen: SocketAddr) -> Members {
        let ip = listen.ip();
        // If the store listens on a different interface than the node, the peers' addresses say
        // nothing about their stores.
        let is_beside_node =
            ip.is_unspecified() || ip == status.listen.ip() || status.listen.ip().is_unspecified();
        let may_infer = self.addresses.is_empty() && is_beside_node && !ip.is_loopback();
        let inferred = |peer: &PeerStatus| {
            let node = peer
                .address
                .filter(|at| may_infer && at.port() == status.listen.port())?;
            Some(parts((node.ip(), listen.port()).into()))
        };
        let mut addresses = vec![self.configured(status.node_id).unwrap_or(parts(listen))];
        let mut leader = 0;
        for peer in &status.peers {
            let mut members = status.log.iter().flat_map(|log| &log.members);
            if members.any(|member| member.id == peer.id)
                && let Some(address) = self.configured(peer.id).or_else(|| inferred(peer))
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

impl super::Server {
    /// The [expiry date](Access::certificate_expiry) of the certificate that new connections get.
    pub fn certificate_expiry(&self) -> Option<SystemTime> {
        self.signal.access().certificate_expiry()
    }
}

fn parts(address: SocketAddr) -> (String, u16) {
    (address.ip().to_canonical().to_string(), address.port())
}

//! The addresses of a node and its peers.

use std::io;
use std::net::{SocketAddr, UdpSocket};

use raft_core::NodeId;
use raft_net::reachable_as;
pub use raft_net::{PeerAddress, PeerAddressError};

use crate::error::SettingsError;

/// Where a node listens.
#[derive(Debug)]
#[non_exhaustive]
pub enum Listen {
    /// An address to bind. With port 0, the operating system chooses a port.
    Address(SocketAddr),
    /// A socket that is already bound. This lets a test bind port 0 for every node first, and then
    /// configure the peers' ports.
    Socket(UdpSocket),
}

impl Listen {
    /// Returns the local address.
    ///
    /// # Errors
    ///
    /// Fails if the operating system cannot report the socket's address.
    pub fn address(&self) -> io::Result<SocketAddr> {
        match self {
            Listen::Address(address) => Ok(*address),
            Listen::Socket(socket) => socket.local_addr(),
        }
    }
}

impl From<SocketAddr> for Listen {
    fn from(address: SocketAddr) -> Listen {
        Listen::Address(address)
    }
}

impl From<UdpSocket> for Listen {
    fn from(socket: UdpSocket) -> Listen {
        Listen::Socket(socket)
    }
}

/// Checks that a node that listens on `listen` can send to this peer. Host names are checked later,
/// when they are resolved.
pub(crate) fn check_peer(
    id: NodeId,
    address: &PeerAddress,
    listen: SocketAddr,
) -> Result<(), SettingsError> {
    let PeerAddress::Address(address) = *address else {
        return Ok(());
    };
    match reachable_as(address, listen) {
        None => Err(SettingsError::PeerIpVersion(id, address, listen)),
        Some(_) if address.port() == 0 || address.ip().is_unspecified() => {
            Err(SettingsError::PeerWildcard(id, address))
        }
        Some(reachable) if reachable == listen => {
            Err(SettingsError::PeerHasOwnAddress(id, address))
        }
        Some(_) => Ok(()),
    }
}

/// Checks the address of a member for a node that was given no key. Even if that node listens on
/// loopback, a TCP proxy can connect it to the network. A host name may resolve to any address
/// later, so only `localhost` and its subdomains count as loopback (RFC 6761).
pub(crate) fn check_loopback(address: &PeerAddress) -> Result<(), SettingsError> {
    let is_loopback = match address {
        PeerAddress::Address(address) => address.ip().to_canonical().is_loopback(),
        PeerAddress::Name { host, .. } => {
            let domain = host.trim_end_matches('.').rsplit('.').next();
            domain.is_some_and(|domain| domain.eq_ignore_ascii_case("localhost"))
        }
        _ => false,
    };
    if is_loopback {
        Ok(())
    } else {
        Err(SettingsError::PeerWithoutKey(address.to_string()))
    }
}

/// The node's own address in its peer list, unless it is a wildcard that peers cannot send to.
pub(crate) fn own_address(peers: &[(NodeId, PeerAddress)], own: NodeId) -> Option<String> {
    match &peers.iter().find(|(id, _)| *id == own)?.1 {
        PeerAddress::Address(at) if at.port() == 0 || at.ip().is_unspecified() => None,
        address => Some(address.to_string()),
    }
}

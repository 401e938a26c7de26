//! The addresses of peers.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::str::FromStr;

/// The longest name of a network interface, in bytes.
const MAX_INTERFACE_NAME: usize = 15;

/// Where a peer listens.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PeerAddress {
    /// An IP address and port.
    Address(SocketAddr),
    /// A host name. It is resolved when the node starts, and again while the peer is silent or when
    /// it seems to have moved.
    ///
    /// A link-local address with the name of an interface, such as `fe80::1%eth0`, is resolved in
    /// the same way, because the index of that interface differs between hosts.
    Name {
        /// The name of the host, without brackets.
        host: String,
        /// The UDP port, not 0.
        port: u16,
    },
}

impl PeerAddress {
    /// Whether this can be a unicast destination: it is not a wildcard or multicast address, and
    /// its port is not 0.
    pub(crate) fn is_one_host(&self) -> bool {
        let PeerAddress::Address(address) = self else {
            return true;
        };
        let ip = address.ip().to_canonical();
        address.port() != 0 && !ip.is_unspecified() && !ip.is_multicast()
    }
}

impl From<SocketAddr> for PeerAddress {
    fn from(address: SocketAddr) -> PeerAddress {
        PeerAddress::Address(address)
    }
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PeerAddress::Address(address) => address.fmt(f),
            PeerAddress::Name { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            PeerAddress::Name { host, port } => write!(f, "{host}:{port}"),
        }
    }
}

impl FromStr for PeerAddress {
    type Err = PeerAddressError;

    /// Parses `ADDRESS:PORT` (with an IPv6 address in brackets), `[ADDRESS%INTERFACE]:PORT` or
    /// `HOST:PORT`.
    fn from_str(text: &str) -> Result<PeerAddress, PeerAddressError> {
        if let Ok(address) = text.parse() {
            return Ok(PeerAddress::Address(address));
        }
        let host_and_port = || {
            let (host, port) = text.rsplit_once(':')?;
            let port = port.parse().ok().filter(|port| *port != 0)?;
            let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
            if let Some(scoped) = host
                .strip_prefix('[')
                .and_then(|rest| rest.strip_suffix(']'))
            {
                let (ip, interface) = scoped.split_once('%')?;
                let is_valid = ip.parse::<Ipv6Addr>().ok()?.is_unicast_link_local()
                    && (1..=MAX_INTERFACE_NAME).contains(&interface.len())
                    && interface.chars().all(is_plain);
                return is_valid.then(|| (scoped.to_owned(), port));
            }
            // A name that consists of digits and dots is a mistyped address.
            let has_letter = host
                .chars()
                .any(|character| character.is_ascii_alphabetic());
            let is_name = has_letter && host.len() <= 253 && host.chars().all(is_plain);
            is_name.then(|| (host.to_owned(), port))
        };
        match host_and_port() {
            Some((host, port)) => Ok(PeerAddress::Name { host, port }),
            None => Err(PeerAddressError(text.to_owned())),
        }
    }
}

/// The error from parsing an invalid [`PeerAddress`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a valid address: write HOST:PORT, as in 10.0.0.2:7400, [fd00::2]:7400, [fe80::2%eth0]:7400 or host2.example:7400"
)]
pub struct PeerAddressError(String);

/// Converts `address` to the form that a socket bound to `listen` can send to. Returns `None` if
/// the socket cannot reach that address family.
pub fn reachable_as(address: SocketAddr, listen: SocketAddr) -> Option<SocketAddr> {
    match (address, listen) {
        // Such a socket sends only through its own interface. The scope id in `address` may be the
        // index of another host's interface.
        (SocketAddr::V6(mut peer), SocketAddr::V6(own))
            if peer.ip().is_unicast_link_local() && own.scope_id() != 0 =>
        {
            peer.set_scope_id(own.scope_id());
            Some(peer.into())
        }
        (SocketAddr::V4(_), SocketAddr::V4(_)) | (SocketAddr::V6(_), SocketAddr::V6(_)) => {
            Some(address)
        }
        // A socket bound to [::] also reaches IPv4 hosts, through IPv4-mapped addresses.
        (SocketAddr::V4(v4), SocketAddr::V6(v6)) if v6.ip().is_unspecified() => {
            Some((v4.ip().to_ipv6_mapped(), v4.port()).into())
        }
        (SocketAddr::V4(_), SocketAddr::V6(_)) | (SocketAddr::V6(_), SocketAddr::V4(_)) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_local_address_may_name_its_interface() {
        let text = "[fe80::1%eth0.5]:7400";
        let host = "fe80::1%eth0.5".to_owned();
        let port = 7400;
        let address = PeerAddress::Name { host, port };
        assert_eq!(address.to_string(), text);
        assert_eq!(text.parse(), Ok(address));
        for text in [
            "[fe80::1%]:7400",
            "[fe80::1%a b]:7400",
            "[fe80::1%eth0]:0",
            "[fd00::1%eth0]:7400",
            "fe80::1%eth0:7400",
        ] {
            assert!(text.parse::<PeerAddress>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_link_local_peer_is_reached_through_the_interface_of_the_socket() {
        let at = |text: &str| text.parse::<SocketAddr>().unwrap();
        let peer = at("[fe80::2%7]:1");
        assert_eq!(
            reachable_as(peer, at("[fe80::1%3]:1")),
            Some(at("[fe80::2%3]:1"))
        );
        assert_eq!(reachable_as(peer, at("[::]:1")), Some(peer));
    }
}

//! Parses listen addresses.

use std::fmt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use crate::PeerAddress;

/// An address to listen on. The name of its interface is looked up only when needed, because the
/// interface may appear later, or belong to another host that shares the configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct Listen {
    address: SocketAddr,
    interface: Option<String>,
}

impl Listen {
    /// `None` for a host name.
    pub fn of_peer(peer: &PeerAddress) -> Option<Listen> {
        let (address, interface) = match peer {
            PeerAddress::Address(address) => (*address, None),
            PeerAddress::Name { host, port } => {
                let (ip, interface) = host.split_once('%')?;
                let address = SocketAddr::new(ip.parse().ok()?, *port);
                (address, Some(interface.to_owned()))
            }
            _ => return None,
        };
        Some(Listen { address, interface })
    }

    /// The address without its port and interface.
    pub fn ip(&self) -> IpAddr {
        self.address.ip()
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// The address with the index of its interface. `None` while that interface does not exist.
    pub fn resolve(&self) -> Option<SocketAddr> {
        let Some(interface) = &self.interface else {
            return Some(self.address);
        };
        // The host is numeric, so this sends no DNS query.
        let host = format!("{}%{interface}", self.ip());
        (host, self.port()).to_socket_addrs().ok()?.next()
    }

    /// Like [`resolve`](Listen::resolve), but without a scope id if the interface does not exist.
    /// That can be validated, but not bound.
    pub fn socket_address(&self) -> SocketAddr {
        self.resolve().unwrap_or(self.address)
    }
}

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.interface {
            Some(interface) => write!(f, "[{}%{interface}]:{}", self.ip(), self.port()),
            None => self.address.fmt(f),
        }
    }
}

/// Parses `ADDRESS:PORT`.
pub fn listen(text: &str) -> Result<Listen, String> {
    let address = match without_prefix(text.trim(), "localhost:") {
        Some(port) => format!("127.0.0.1:{port}").parse(),
        None => text.trim().parse(),
    };
    let address = address.ok().as_ref().and_then(Listen::of_peer);
    address.ok_or_else(|| {
        format!(
            "`{text}` is not a valid listen address: use ADDRESS:PORT, such as 10.0.0.1:7400, [::1]:7400, [fe80::1%eth0]:7400 or \
             localhost:7400"
        )
    })
}

/// Removes a prefix such as `udp://`, in any letter case. `None` if the text does not begin with
/// it.
pub fn without_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

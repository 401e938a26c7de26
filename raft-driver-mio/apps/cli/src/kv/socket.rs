//! A client's socket, with or without TLS.

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use raft_driver_mio::PeerAddress;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Stream};

use super::closed::unless_closed;

/// Longer than a member waits for a leader before it rejects a command.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// A port without TLS may wait for the end of a line, and never respond to the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Socket {
    socket: TcpStream,
    session: Option<ClientConnection>,
}

impl Socket {
    pub(super) fn connect(address: &str, tls: Option<Arc<ClientConfig>>) -> Result<Socket, String> {
        let failed =
            |error| format!("{error}: check that a member is running there with this --kv");
        let socket = match address.parse() {
            // The standard library does not remove the brackets of an address that names its
            // interface.
            Ok(PeerAddress::Name { host, port }) => TcpStream::connect((host, port)),
            _ => TcpStream::connect(address),
        };
        let mut socket = socket.map_err(failed)?;
        unless_closed(socket.set_nodelay(true)).map_err(failed)?;
        let session = tls.map(|config| handshake(&mut socket, address, config));
        let session = session.transpose().map_err(explain)?;
        unless_closed(socket.set_read_timeout(Some(RESPONSE_TIMEOUT))).map_err(failed)?;
        Ok(Socket { socket, session })
    }

    pub(super) fn set_read_timeout(&self, timeout: Option<Duration>) -> io::Result<()> {
        unless_closed(self.socket.set_read_timeout(timeout))
    }
}

fn handshake(
    socket: &mut TcpStream,
    address: &str,
    config: Arc<ClientConfig>,
) -> io::Result<ClientConnection> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let name = match ServerName::try_from(host.to_owned()) {
        Ok(name @ ServerName::DnsName(_)) => name,
        // The member's own `kv` setting may be 0.0.0.0, which connects to loopback.
        _ => socket.peer_addr()?.ip().into(),
    };
    let mut session = ClientConnection::new(config, name).map_err(io::Error::other)?;
    unless_closed(socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT)))?;
    while session.is_handshaking() {
        session.complete_io(socket)?;
    }
    Ok(session)
}

fn explain(error: io::Error) -> String {
    let remedy = match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => {
            "the member's certificate must match the host in --kv, be signed by a certificate in --kv-tls-ca-file, and not be a CA \
             itself"
        }
        _ => "check that the member runs with --kv-tls-cert-file",
    };
    format!("TLS: {error}: {remedy}")
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Socket {
            socket,
            session: Some(session),
        } = self
        else {
            return self.socket.read(buffer);
        };
        let closed = |error: io::Error| match error.kind() {
            ErrorKind::UnexpectedEof => io::Error::other("the member closed the connection"),
            _ => error,
        };
        Stream::new(session, socket).read(buffer).map_err(closed)
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Socket {
                socket,
                session: Some(session),
            } => Stream::new(session, socket).write(bytes),
            Socket {
                socket,
                session: None,
            } => socket.write(bytes),
        }
    }

    /// Each write sends its bytes, and a read first sends any that remain.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

//! A client connection, with or without TLS. The service treats both alike.

mod certificate;
mod pacing;

use std::io::{self, ErrorKind, Read, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use mio::net::TcpStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustls::{ContentType, Error, InvalidMessage, ServerConnection};
use tracing::warn;

pub(super) use certificate::{Certificate, read_certificates};
use pacing::Pacing;

/// See [the log events](crate#log-events).
const TARGET: &str = "raft_driver_mio::kv::tls";

pub(super) type Config = Arc<Certificate>;

/// What the TLS connections share with the event loop.
#[derive(Default)]
pub(super) struct Shared {
    /// The number of failures since the last report, and the latest error.
    failures: Mutex<Option<(u64, Error)>>,
    pacing: Mutex<Pacing>,
}

impl Shared {
    pub(super) fn pacing(&self) -> MutexGuard<'_, Pacing> {
        self.pacing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn report_failures(&self) {
        if let Some((clients, error)) = self
            .failures
            .lock()
            .ok()
            .and_then(|mut failures| failures.take())
        {
            let remedy = "clients need TLS 1.3, and must trust the certificate";
            warn!(target: TARGET, event = "kv_tls_failed", clients, %error, remedy);
        }
    }
}

pub(super) struct Stream {
    socket: TcpStream,
    tls: Option<Box<Tls>>,
}

struct Tls {
    session: ServerConnection,
    /// The number of plaintext bytes that were encrypted but not yet reported as written. The
    /// service never flushes, so they are reported only once the socket has accepted all of them.
    /// Until then, the service passes them in again.
    encrypted: usize,
    /// Whether any bytes have been passed to the session.
    has_begun: bool,
    client: usize,
    shared: Arc<Shared>,
}

impl Stream {
    pub(super) fn new(
        socket: TcpStream,
        config: Option<Config>,
        client: usize,
        shared: &Arc<Shared>,
    ) -> io::Result<Stream> {
        let session = config
            .map(|certificate| ServerConnection::new(Arc::clone(&certificate.server)))
            .transpose();
        let tls = session.map_err(io::Error::other)?.map(|session| Tls {
            session,
            encrypted: 0,
            has_begun: false,
            client,
            shared: Arc::clone(shared),
        });
        Ok(Stream {
            socket,
            tls: tls.map(Box::new),
        })
    }
}

impl Tls {
    fn send(&mut self, socket: &mut TcpStream) -> io::Result<()> {
        while self.session.wants_write() && self.session.write_tls(socket)? > 0 {}
        Ok(())
    }

    fn read(&mut self, socket: &mut TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.session.reader().read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                // Many clients close without `close_notify`. That is safe, because a truncated
                // command is never executed.
                read => return read.or(Ok(0)),
            }
            // Advance the handshake. A full send buffer must not block reading.
            let _ = self.send(socket);
            // The key exchange and the signature, which are the expensive part, happen in one step.
            match self.session.negotiated_key_exchange_group() {
                None => self.receive_hello(socket)?,
                Some(_) => self.receive(socket)?,
            }
        }
    }

    /// Responds to the ClientHello, unless the client has left or the [pacing] defers it.
    fn receive_hello(&mut self, socket: &mut TcpStream) -> io::Result<()> {
        let mut first = [0];
        socket.peek(&mut first)?;
        // A client without TLS gets its error message even if it has half-closed the connection.
        if !self.has_begun && ContentType::from(first[0]) != ContentType::Handshake {
            return self.receive(socket);
        }
        if has_left(socket) {
            return Err(ErrorKind::ConnectionAborted.into());
        }
        if !self.shared.pacing().admit(self.client) {
            return Err(ErrorKind::WouldBlock.into());
        }
        let began = Instant::now();
        let received = self.receive(socket);
        self.shared.pacing().charge(began.elapsed());
        received
    }

    fn receive(&mut self, socket: &mut TcpStream) -> io::Result<()> {
        self.session.read_tls(socket)?;
        self.has_begun = true;
        let Err(error) = self.session.process_new_packets() else {
            return Ok(());
        };
        if error == InvalidMessage::InvalidContentType.into() {
            let _ = socket.write(b"-ERR this port needs TLS: use rediss://\r\n");
        }
        if let Ok(mut failures) = self.shared.failures.lock() {
            *failures = Some((failures.as_ref().map_or(1, |earlier| earlier.0 + 1), error));
        }
        Err(ErrorKind::InvalidData.into())
    }
}

/// Whether the client has shut down its sending side, although earlier bytes are unread. It can
/// then never finish a handshake.
fn has_left(socket: &TcpStream) -> bool {
    #[cfg(target_os = "linux")]
    const CLOSED: PollFlags = PollFlags::RDHUP;
    #[cfg(not(target_os = "linux"))]
    const CLOSED: PollFlags = PollFlags::HUP;
    let mut sockets = [PollFd::new(socket, CLOSED)];
    poll(&mut sockets, Some(&Timespec::default())) == Ok(1)
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Stream { socket, tls } = self;
        if tls.is_none() && super::system::SHORT_READ_DRAINS {
            return socket.read(buffer);
        }
        // Fill the buffer, because the service treats a short read as the end of the available
        // input.
        let mut length = 0;
        while length < buffer.len() {
            let read = match tls {
                Some(tls) => tls.read(socket, &mut buffer[length..]),
                None => socket.read(&mut buffer[length..]),
            };
            match read {
                Ok(0) => break,
                Ok(more) => length += more,
                Err(error) if length > 0 && error.kind() == ErrorKind::WouldBlock => break,
                // The commands that arrived before a reset must still run.
                Err(_) if length > 0 && tls.is_none() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(length)
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Stream {
            socket,
            tls: Some(tls),
        } = self
        else {
            return self.socket.write(bytes);
        };
        if tls.encrypted == 0 {
            // rustls accepts at most 64 KiB at a time.
            tls.encrypted = tls.session.writer().write(bytes)?;
        }
        tls.send(socket)?;
        let written = tls.encrypted.min(bytes.len());
        tls.encrypted -= written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        if let Stream {
            socket,
            tls: Some(tls),
        } = self
        {
            tls.shared.pacing().forget(tls.client);
            tls.session.send_close_notify();
            let _ = tls.send(socket);
        }
    }
}

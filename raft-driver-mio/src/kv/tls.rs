//! A client connection, with or without TLS. The service treats both alike.

mod certificate;

use std::io::{self, ErrorKind, Read, Write};
use std::sync::{Arc, Mutex};

use mio::net::TcpStream;
use rustls::{Error, InvalidMessage, ServerConnection};
use tracing::warn;

pub(super) use certificate::{Certificate, read_certificates};

pub(super) type Config = Arc<Certificate>;

/// The number of TLS failures since the last report, and the latest error.
#[derive(Default)]
pub(super) struct Failures(Mutex<Option<(u64, Error)>>);

impl Failures {
    pub(super) fn report(&self) {
        if let Some((clients, error)) = self.0.lock().ok().and_then(|mut it| it.take()) {
            let remedy = "clients need TLS 1.3, and must trust the certificate";
            warn!(event = "kv_tls_failed", clients, %error, remedy);
        }
    }
}

pub(super) struct Stream {
    socket: TcpStream,
    tls: Option<Box<Tls>>,
}

struct Tls {
    session: ServerConnection,
    /// The number of plaintext bytes that were encrypted but not yet reported as written. The service never flushes, so they are reported
    /// only once the socket has accepted all of them. Until then, the service passes them in again.
    encrypted: usize,
    failures: Arc<Failures>,
}

impl Stream {
    pub(super) fn new(
        socket: TcpStream,
        config: Option<Config>,
        failures: &Arc<Failures>,
    ) -> io::Result<Stream> {
        let session = config
            .map(|it| ServerConnection::new(Arc::clone(&it.server)))
            .transpose();
        let tls = session.map_err(io::Error::other)?.map(|session| Tls {
            session,
            encrypted: 0,
            failures: Arc::clone(failures),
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
                // Many clients close without `close_notify`. That is safe, because a truncated command is never executed.
                read => return read.or(Ok(0)),
            }
            // Advance the handshake. A full send buffer must not block reading.
            let _ = self.send(socket);
            self.session.read_tls(socket)?;
            if let Err(error) = self.session.process_new_packets() {
                if error == InvalidMessage::InvalidContentType.into() {
                    let _ = socket.write(b"-ERR this port needs TLS: use rediss://\r\n");
                }
                if let Ok(mut failures) = self.failures.0.lock() {
                    *failures = Some((failures.as_ref().map_or(1, |it| it.0 + 1), error));
                }
                return Err(ErrorKind::InvalidData.into());
            }
        }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Stream {
            socket,
            tls: Some(tls),
        } = self
        else {
            return self.socket.read(buffer);
        };
        // Fill the buffer, because the service treats a short read as the end of the available input.
        let mut length = 0;
        while length < buffer.len() {
            match tls.read(socket, &mut buffer[length..]) {
                Ok(0) => break,
                Ok(more) => length += more,
                Err(error) if length > 0 && error.kind() == ErrorKind::WouldBlock => break,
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
            tls.session.send_close_notify();
            let _ = tls.send(socket);
        }
    }
}

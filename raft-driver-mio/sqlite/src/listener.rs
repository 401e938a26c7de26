//! Keeps HTTP clients from using up the file descriptors that the log and the database need.

use std::{io, io::Write, net::SocketAddr, os::fd::AsRawFd};

use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream};

/// How many descriptors clients cannot have. With a low limit, it is half of them.
const RESERVED_FILES: u64 = 256;
const BUSY: &[u8] = b"HTTP/1.0 503 \r\n\r\ntoo many connections, so nothing has run: close some";

/// A listener that turns clients away when the process is close to its limit on open files.
pub struct Listener(pub TcpListener);

impl axum::serve::Listener for Listener {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        loop {
            let (stream, address) = axum::serve::Listener::accept(&mut self.0).await;
            let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
            // A new descriptor has the lowest free number, so the highest ones stay free.
            if (stream.as_raw_fd() as u64) < limit - RESERVED_FILES.min(limit / 2) {
                return (stream, address);
            }
            let _ = stream.into_std().and_then(|mut it| it.write(BUSY));
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

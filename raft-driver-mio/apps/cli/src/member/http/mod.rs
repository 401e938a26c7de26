//! The HTTP server for monitoring and load balancers. Each connection has its own thread, and
//! serves one request.

mod routes;
mod source;

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

use raft_driver_mio::Handle;
use raft_kv::Server;
use tracing::info;

use routes::Response;
use source::Source;

/// Beyond this limit, a new connection evicts the oldest.
const MAX_CONNECTIONS: usize = 64;
/// The maximum lifetime of a connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay after accept(2) fails, for example because too many files are open.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The maximum size of the request line and headers, in bytes.
const MAX_HEAD: usize = 8192;
const MAX_HEADERS: usize = 64;

/// A bound listener. Requests are handled once [`serve`](Http::serve) is called.
pub(super) struct Http(TcpListener);

impl Http {
    pub(super) fn bind(address: SocketAddr) -> io::Result<Http> {
        TcpListener::bind(address).map(Http)
    }

    /// Serves requests in the background until the process exits.
    pub(super) fn serve(self, node: Handle, store: Weak<Server>) -> io::Result<()> {
        info!(event = "http", node = node.id().0, listen = %self.0.local_addr()?);
        let source = Arc::new(Mutex::new(Source::new(node, store)));
        thread::Builder::new()
            .name("raft-http".to_owned())
            .spawn(move || accept(&self.0, &source))
            .map(|_| ())
    }
}

fn accept(listener: &TcpListener, source: &Arc<Mutex<Source>>) {
    let mut connections: VecDeque<Weak<TcpStream>> = VecDeque::new();
    for stream in listener.incoming() {
        let Ok(stream) = stream.map(Arc::new) else {
            thread::sleep(ACCEPT_RETRY_DELAY);
            continue;
        };
        connections.retain(|connection| connection.strong_count() > 0);
        if connections.len() == MAX_CONNECTIONS
            && let Some(oldest) = connections.pop_front().and_then(|oldest| oldest.upgrade())
        {
            // This unblocks its thread. It fails if the connection is already closed.
            let _ = oldest.shutdown(Shutdown::Both);
        }
        connections.push_back(Arc::downgrade(&stream));
        let source = Arc::clone(source);
        // If no thread can be started, the connection is dropped.
        let _ = thread::Builder::new()
            .name("raft-http-client".to_owned())
            .spawn(move || serve(&stream, &source));
    }
}

/// Serves one request. Any error closes the connection.
fn serve(mut stream: &TcpStream, source: &Mutex<Source>) -> io::Result<()> {
    let deadline = Instant::now() + CONNECTION_TIMEOUT;
    let left = || match deadline.saturating_duration_since(Instant::now()) {
        Duration::ZERO => Err(io::Error::from(io::ErrorKind::TimedOut)),
        left => Ok(Some(left)),
    };
    let mut head = Vec::new();
    let mut buffer = [0; 1024];
    let response = loop {
        stream.set_read_timeout(left()?)?;
        let read = stream.read(&mut buffer)?;
        head.extend(buffer.iter().take(read));
        if let Some(response) = response_to(&head, source) {
            break response;
        }
        if read == 0 {
            return Ok(());
        }
    };
    stream.set_write_timeout(left()?)?;
    stream.write_all(&response.bytes())?;
    stream.shutdown(Shutdown::Write)?;
    // Wait for the client to close. Otherwise, bytes that it is still sending would reset the
    // connection before it has read the response.
    loop {
        stream.set_read_timeout(left()?)?;
        if stream.read(&mut buffer)? == 0 {
            return Ok(());
        }
    }
}

/// Returns the response, or `None` if the request is still incomplete.
fn response_to(head: &[u8], source: &Mutex<Source>) -> Option<Response> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    match request.parse(head) {
        Ok(httparse::Status::Complete(_)) => {
            let method = request.method.unwrap_or_default();
            let path = request.path.unwrap_or_default();
            Some(routes::respond(method, path, source))
        }
        Ok(httparse::Status::Partial) if head.len() < MAX_HEAD => None,
        Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
            Some(routes::too_large())
        }
        Err(_) => Some(routes::bad_request()),
    }
}

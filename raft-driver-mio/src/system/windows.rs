//! The clock, sockets and key files on Windows.

use std::fs::{File, Metadata};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use mio::net::TcpListener;
use rustix::io::Errno;
use socket2::{Domain, Socket, Type};
use tracing::warn;

// mio has no Unix sockets here. These types let the control socket's code compile, but no such
// socket is ever created.
pub(crate) use mio::net::{TcpListener as ControlListener, TcpStream as ControlStream};
pub(crate) use std::net::TcpStream as ControlClient;

/// The error of a non-blocking `connect` that has begun.
pub(crate) const CONNECTING: Errno = Errno::WOULDBLOCK;
/// The most connections that may wait to be accepted.
const BACKLOG: i32 = 128;

pub(crate) const KEY_ACCESS_REMEDY: &str = "specify a regular file that this user may read";
pub(crate) const UNREACHABLE_REMEDY: &str = "call the methods of the node's handle instead";

/// This is `QueryPerformanceCounter`, which includes time spent asleep. The standard library does
/// not reveal its origin.
pub(crate) fn now() -> Duration {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    ORIGIN.elapsed()
}

/// By default, a socket on `[::]` would not serve IPv4.
fn bind(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    Ok(socket)
}

pub(crate) fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    bind(address, Type::DGRAM).map(Into::into)
}

pub(crate) fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bind(address, Type::STREAM)?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(TcpListener::from_std(socket.into()))
}

/// Whether the error of a read stands for one undeliverable datagram, of which any number may be
/// queued.
pub(crate) fn is_bounce(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::CONNRESET | Errno::NETRESET)
    )
}

pub(crate) fn limit_segments(_: &Socket, _: u16) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

fn no_control_socket() -> io::Error {
    io::Error::new(
        io::ErrorKind::Unsupported,
        "control sockets are not supported on Windows",
    )
}

pub(crate) fn connect_control(_: &Path, _: Duration) -> io::Result<ControlClient> {
    Err(no_control_socket())
}

pub(crate) fn control_remedy(_: &io::Error) -> &'static str {
    "turn off the setting `control_socket`, and call the methods of the node's handle instead"
}

pub(crate) mod place {
    use std::io;
    use std::path::{Path, PathBuf};

    pub(crate) fn with_short_path<T>(socket: &Path, action: impl FnOnce(&Path) -> T) -> T {
        action(socket)
    }

    pub(crate) fn find(dir: &Path) -> PathBuf {
        dir.join(crate::control::SOCKET_NAME)
    }

    pub(crate) fn bind(_: &Path, _: raft_files::Owner) -> io::Result<super::ControlListener> {
        Err(super::no_control_socket())
    }

    pub(crate) fn remove(_: &Path) {}
}

pub(crate) fn create_key_file(path: &Path) -> io::Result<File> {
    File::create_new(path).inspect(|_| warn_unprotected(path))
}

pub(crate) fn open_key_file(path: &Path) -> io::Result<File> {
    File::open(path)
}

pub(crate) fn create_private_folder(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)
}

pub(crate) fn is_planted(_: &Path) -> bool {
    false
}

pub(crate) fn check_private(path: &Path, _: &Metadata, _: u32) -> Result<(), String> {
    warn_unprotected(path);
    Ok(())
}

fn warn_unprotected(path: &Path) {
    let remedy = "on Windows, access to a key file is neither restricted nor checked: keep it in a folder that only this user can read";
    warn!(event = "key_file_unprotected", path = %path.display(), remedy);
}

#[cfg(feature = "replication")]
pub(crate) fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}

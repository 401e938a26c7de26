//! The clock, sockets and key files on Unix.

pub(crate) mod place;

use std::fs::{self, DirBuilder, File, Metadata};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::Duration;

use mio::net::TcpListener;
use raft_replica::files::file_system_remedy;
use rustix::io::Errno;
use rustix::time::{ClockId, clock_gettime};
use socket2::Socket;

pub(crate) use mio::net::{UnixListener as ControlListener, UnixStream as ControlStream};
pub(crate) use std::os::unix::net::UnixStream as ControlClient;

#[cfg(any(target_os = "linux", target_os = "android"))]
const CLOCK: ClockId = ClockId::Boottime;
// On macOS, the monotonic clock includes time spent suspended.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
const CLOCK: ClockId = ClockId::Monotonic;

/// The error of a non-blocking `connect` that has begun.
pub(crate) const CONNECTING: Errno = Errno::INPROGRESS;

pub(crate) const KEY_ACCESS_REMEDY: &str =
    "give it to this user, or to root with mode 0640 and one of this user's groups";
pub(crate) const UNREACHABLE_REMEDY: &str = "check that a node is running with this data directory, and that you have permission to access it";

pub(crate) fn now() -> Duration {
    let time = clock_gettime(CLOCK);
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanoseconds = u32::try_from(time.tv_nsec).unwrap_or(0);
    Duration::new(seconds, nanoseconds)
}

pub(crate) fn bind_udp(address: SocketAddr) -> io::Result<UdpSocket> {
    UdpSocket::bind(address)
}

pub(crate) fn bind_tcp(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::bind(address)
}

/// Whether the error of a read stands for one undeliverable datagram, of which any number may be
/// queued.
pub(crate) fn is_bounce(_: &io::Error) -> bool {
    false
}

pub(crate) fn limit_segments(socket: &Socket, size: u16) -> io::Result<()> {
    socket.set_tcp_mss(size.into())
}

/// Connects with a timeout. A hung node accepts no connections, so `connect` blocks once its
/// backlog is full.
#[cfg(target_os = "linux")]
pub(crate) fn connect_control(path: &Path, timeout: Duration) -> io::Result<ControlClient> {
    use socket2::{Domain, SockAddr, Type};

    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_write_timeout(Some(timeout))?;
    socket.connect(&SockAddr::unix(path)?)?;
    Ok(socket.into())
}

/// Other systems refuse the connection immediately if the backlog is full.
#[cfg(not(target_os = "linux"))]
pub(crate) fn connect_control(path: &Path, _timeout: Duration) -> io::Result<ControlClient> {
    ControlClient::connect(path)
}

pub(crate) fn control_remedy(error: &io::Error) -> &'static str {
    file_system_remedy(error).unwrap_or(
        "use a writable data directory. If its file system cannot hold a Unix socket, set TMPDIR to a writable folder that can",
    )
}

pub(crate) fn create_key_file(path: &Path) -> io::Result<File> {
    File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)
}

pub(crate) fn open_key_file(path: &Path) -> io::Result<File> {
    // Opening a named pipe would wait for a writer.
    let flags = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    File::options().read(true).custom_flags(flags).open(path)
}

pub(crate) fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Whether a file belongs neither to this user, nor to root, nor to the owner of its folder. Anyone
/// can leave one in a home such as `/tmp`, and root can read it whatever its mode.
pub(crate) fn is_planted(path: &Path) -> bool {
    let folder = path.parent().and_then(|folder| folder.metadata().ok());
    let trusted = [
        Some(rustix::process::geteuid().as_raw()),
        Some(0),
        folder.map(|folder| folder.uid()),
    ];
    fs::symlink_metadata(path).is_ok_and(|file| !trusted.contains(&Some(file.uid())))
}

/// Refuses a key file whose mode has one of the `forbidden` bits.
pub(crate) fn check_private(
    path: &Path,
    metadata: &Metadata,
    forbidden: u32,
) -> Result<(), String> {
    let mode = metadata.permissions().mode() & 0o7777;
    let (forbidden, mounted) = match metadata.uid() {
        0 => (
            0o037,
            "for a mounted secret, use mode 0440 and one of this user's groups; otherwise ",
        ),
        _ => (forbidden, ""),
    };
    if mode & forbidden != 0 {
        let name = path.to_string_lossy();
        let here = if name.starts_with('-') { "./" } else { "" };
        return Err(format!(
            "has mode {mode:04o}, so other users can access it; {mounted}run: chmod 600 {here}{}",
            shlex::try_quote(&name).unwrap_or_default()
        ));
    }
    Ok(())
}

#[cfg(feature = "replication")]
pub(crate) fn host_name() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}

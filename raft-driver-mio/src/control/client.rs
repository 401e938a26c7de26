//! Sends requests to the control socket of a running node.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[cfg(target_os = "linux")]
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, socket_with};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Request, SOCKET_NAME};
use crate::status::Status;

/// Default timeout.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// A hundred years.
const FOR_EVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Sends a request to the node whose state directory is `state_dir`. Returns its answer, in which `ok` is true. Waits
/// for at most [`TIMEOUT`].
///
/// # Errors
///
/// No node answers, or the node refused.
pub fn ask(state_dir: &Path, request: &Request) -> Result<Value, AskError> {
    ask_within(state_dir, request, TIMEOUT)
}

/// As [`ask`], with another timeout.
pub fn ask_within(
    state_dir: &Path,
    request: &Request,
    timeout: Duration,
) -> Result<Value, AskError> {
    let deadline = end_of(timeout);
    let mut node = Watch::open(state_dir, request, timeout)?;
    let answer: Value = match node.next_line(Some(deadline))? {
        Some(answer) => answer,
        None => return Err(node.silent()),
    };
    match (answer.get("ok"), answer.get("error")) {
        (Some(Value::Bool(true)), _) => Ok(answer),
        (_, Some(Value::String(error))) => Err(AskError::Refused(error.clone())),
        _ => Err(AskError::Incomprehensible),
    }
}

/// Returns the status of the node whose state directory is `state_dir`.
///
/// # Errors
///
/// No node answers.
pub fn status(state_dir: &Path) -> Result<Status, AskError> {
    status_within(state_dir, TIMEOUT)
}

/// As [`status`], with another timeout.
pub fn status_within(state_dir: &Path, timeout: Duration) -> Result<Status, AskError> {
    let answer = ask_within(state_dir, &Request::Status, timeout)?;
    serde_json::from_value(answer).map_err(|_| AskError::Incomprehensible)
}

/// Watches the node whose state directory is `state_dir`: its status now, and after each change.
///
/// # Errors
///
/// No node can be reached.
pub fn watch(state_dir: &Path) -> Result<Watch, AskError> {
    watch_within(state_dir, TIMEOUT)
}

/// As [`watch`], with another timeout for the connection and for the first status.
pub fn watch_within(state_dir: &Path, timeout: Duration) -> Result<Watch, AskError> {
    Watch::open(state_dir, &Request::Watch, timeout)
}

/// The states of a node in order. It may skip states, but never the latest one.
#[derive(Debug)]
pub struct Watch {
    path: PathBuf,
    stream: BufReader<UnixStream>,
    line: Vec<u8>,
    /// Timeout for the first status.
    timeout: Duration,
    heard: bool,
}

impl Watch {
    /// Waits for the next status until `deadline`. `None` after the deadline.
    ///
    /// # Errors
    ///
    /// The node is gone, or sent no first status within the timeout.
    pub fn next(&mut self, deadline: Option<Instant>) -> Result<Option<Status>, AskError> {
        self.next_line(deadline)
    }

    /// Connects to the node and sends a request.
    fn open(state_dir: &Path, request: &Request, timeout: Duration) -> Result<Watch, AskError> {
        // Zero would mean no timeout.
        let timeout = timeout.max(Duration::from_micros(1));
        let path = state_dir.join(SOCKET_NAME);
        match send(&path, request, end_of(timeout)) {
            Ok(stream) => Ok(Watch {
                path,
                stream: BufReader::new(stream),
                line: Vec::new(),
                timeout,
                heard: false,
            }),
            Err(error) if is_timeout(&error) => Err(AskError::Silent { path, timeout }),
            Err(error) => Err(AskError::Unreachable { path, error }),
        }
    }

    fn silent(&self) -> AskError {
        let (path, timeout) = (self.path.clone(), self.timeout);
        AskError::Silent { path, timeout }
    }

    fn next_line<T: DeserializeOwned>(
        &mut self,
        deadline: Option<Instant>,
    ) -> Result<Option<T>, AskError> {
        let unreachable = |error| AskError::Unreachable {
            path: self.path.clone(),
            error,
        };
        loop {
            let left = deadline.map(|at| at.saturating_duration_since(Instant::now()));
            let timeout = match (left, self.heard) {
                (Some(Duration::ZERO), _) => return Ok(None),
                (Some(left), true) => Some(left),
                (left, false) => Some(left.map_or(self.timeout, |left| left.min(self.timeout))),
                (None, true) => None,
            };
            let socket = self.stream.get_ref();
            socket.set_read_timeout(timeout).map_err(unreachable)?;
            match self.stream.read_until(b'\n', &mut self.line) {
                Ok(_) if self.line.ends_with(b"\n") => break,
                Ok(_) => return Err(unreachable(ErrorKind::UnexpectedEof.into())),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if !is_timeout(&error) => return Err(unreachable(error)),
                // Keep the bytes that have come so far.
                Err(_) if deadline.is_some_and(|at| at <= Instant::now()) => return Ok(None),
                Err(_) if self.heard => {}
                Err(_) => return Err(self.silent()),
            }
        }
        self.heard = true;
        let line = std::mem::take(&mut self.line);
        serde_json::from_slice(&line).map(Some).map_err(|_| {
            let response: Value = serde_json::from_slice(&line).unwrap_or_default();
            match response["error"].as_str() {
                Some(error) => AskError::Refused(error.to_owned()),
                None => AskError::Incomprehensible,
            }
        })
    }
}

fn is_timeout(error: &io::Error) -> bool {
    // Systems differ in the error of a socket's timeout.
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Connects with a timeout: a process that hangs accepts nobody, and its queue fills up.
#[cfg(target_os = "linux")]
fn connect(path: &Path, timeout: Duration) -> io::Result<UnixStream> {
    let socket = socket_with(
        AddressFamily::UNIX,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    let stream = UnixStream::from(socket);
    stream.set_write_timeout(Some(timeout))?;
    rustix::net::connect(&stream, &SocketAddrUnix::new(path)?)?;
    Ok(stream)
}

/// On other systems a full queue refuses at once.
#[cfg(not(target_os = "linux"))]
fn connect(path: &Path, _timeout: Duration) -> io::Result<UnixStream> {
    UnixStream::connect(path)
}

/// Deadline `timeout` from now; saturates on overflow.
fn end_of(time: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(time).unwrap_or(now + FOR_EVER)
}

/// The time until the deadline, as a socket's timeout. Zero would mean no timeout, so it is an error.
fn left(until: Instant) -> io::Result<Option<Duration>> {
    match until.saturating_duration_since(Instant::now()) {
        Duration::ZERO => Err(ErrorKind::TimedOut.into()),
        left => Ok(Some(left)),
    }
}

fn send(path: &Path, request: &Request, until: Instant) -> io::Result<UnixStream> {
    let mut stream = connect(path, left(until)?.unwrap_or_default())?;
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    stream.set_write_timeout(left(until)?)?;
    stream.write_all(&line)?;
    Ok(stream)
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// No node answers.
    #[error(
        "{path}: no node answers: {error}: is one running with this state directory, and is it yours?"
    )]
    Unreachable {
        /// The control socket.
        path: PathBuf,
        /// The system's reason.
        error: io::Error,
    },
    /// A process has the control socket but does not answer.
    #[error("{path}: no answer within {} s: the process hangs or is stopped", (.timeout.as_secs_f64() * 1e3).round() / 1e3)]
    Silent {
        /// The control socket.
        path: PathBuf,
        /// How long the client waited.
        timeout: Duration,
    },
    /// The node refused, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The answer comes from another version of the program.
    #[error("the node's answer is not understood: is it of another version?")]
    Incomprehensible,
}

//! Sends requests to the control socket of a running node.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::Value;

use super::Request;
use crate::status::Status;
use crate::system::{self, ControlClient, connect_control, place, unless_closed};

/// The default timeout for a request.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// Stands in for a timeout that would overflow an `Instant`.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Sends a request to the node that uses `state_dir`, and returns its successful response. Waits
/// for at most [`TIMEOUT`].
///
/// # Errors
///
/// The node does not respond, or rejects the request.
pub fn ask(state_dir: &Path, request: &Request) -> Result<Value, AskError> {
    ask_within(state_dir, request, TIMEOUT)
}

/// Like [`ask`], with a custom timeout.
pub fn ask_within(
    state_dir: &Path,
    request: &Request,
    timeout: Duration,
) -> Result<Value, AskError> {
    let deadline = deadline_after(timeout);
    let mut node = Watch::open(state_dir, request, timeout)?;
    let response: Value = match node.next_line(Some(deadline))? {
        Some(response) => response,
        None => return Err(node.silent()),
    };
    match response.get("ok") {
        Some(Value::Bool(true)) => Ok(response),
        _ => Err(error_in(&response)),
    }
}

fn error_in(response: &Value) -> AskError {
    match (response["error"].as_str(), response["starting"].as_bool()) {
        (Some(error), Some(true)) => AskError::Starting(error.to_owned()),
        (Some(error), _) => AskError::Refused(error.to_owned()),
        (None, _) => AskError::Incomprehensible,
    }
}

/// Returns the status of the node that uses `state_dir`.
///
/// # Errors
///
/// The node does not respond.
#[inline]
pub fn status(state_dir: &Path) -> Result<Status, AskError> {
    status_within(state_dir, TIMEOUT)
}

/// Like [`status`], with a custom timeout.
// Only a program that calls an inline function compiles it, and here that includes the large
// decoder of the status.
#[inline]
pub fn status_within(state_dir: &Path, timeout: Duration) -> Result<Status, AskError> {
    let response = ask_within(state_dir, &Request::Status, timeout)?;
    Status::deserialize(&response).map_err(|_| AskError::Incomprehensible)
}

/// Subscribes to the node that uses `state_dir`. It sends its status immediately, and again after
/// each change.
///
/// # Errors
///
/// The node cannot be reached.
pub fn watch(state_dir: &Path) -> Result<Watch, AskError> {
    watch_within(state_dir, TIMEOUT)
}

/// Like [`watch`], with a custom timeout for connecting and for the first status.
pub fn watch_within(state_dir: &Path, timeout: Duration) -> Result<Watch, AskError> {
    Watch::open(state_dir, &Request::Watch, timeout)
}

/// A stream of a node's status changes. It may skip intermediate states, but always delivers the
/// latest one.
#[derive(Debug)]
pub struct Watch {
    path: PathBuf,
    stream: BufReader<ControlClient>,
    line: Vec<u8>,
    /// Timeout for the first status.
    timeout: Duration,
    has_received: bool,
}

impl Watch {
    /// Waits for the next status. Returns `None` if `deadline` passes first.
    ///
    /// # Errors
    ///
    /// The node has stopped, or did not send its first status within the timeout.
    #[inline]
    pub fn next(&mut self, deadline: Option<Instant>) -> Result<Option<Status>, AskError> {
        let status = |line: Value| Status::deserialize(&line).map_err(|_| error_in(&line));
        self.next_line(deadline)?.map(status).transpose()
    }

    /// Connects to the node and sends a request.
    fn open(state_dir: &Path, request: &Request, timeout: Duration) -> Result<Watch, AskError> {
        // Zero would mean no timeout.
        let timeout = timeout.max(Duration::from_micros(1));
        let path = place::find(state_dir);
        match place::with_short_path(&path, |path| send(path, request, deadline_after(timeout))) {
            Ok(stream) => Ok(Watch {
                path,
                stream: BufReader::new(stream),
                line: Vec::new(),
                timeout,
                has_received: false,
            }),
            Err(error) if is_timeout(&error) => Err(AskError::Silent { path, timeout }),
            Err(error) => Err(AskError::Unreachable { path, error }),
        }
    }

    fn silent(&self) -> AskError {
        let path = self.path.clone();
        let timeout = self.timeout;
        AskError::Silent { path, timeout }
    }

    fn next_line(&mut self, deadline: Option<Instant>) -> Result<Option<Value>, AskError> {
        let unreachable = |error| AskError::Unreachable {
            path: self.path.clone(),
            error,
        };
        loop {
            let left = deadline.map(|at| at.saturating_duration_since(Instant::now()));
            let timeout = match (left, self.has_received) {
                (Some(Duration::ZERO), _) => return Ok(None),
                (Some(left), true) => Some(left),
                (left, false) => Some(left.map_or(self.timeout, |left| left.min(self.timeout))),
                (None, true) => None,
            };
            let socket = self.stream.get_ref();
            unless_closed(socket.set_read_timeout(timeout)).map_err(unreachable)?;
            match self.stream.read_until(b'\n', &mut self.line) {
                Ok(_) if self.line.ends_with(b"\n") => break,
                Ok(_) => return Err(unreachable(ErrorKind::UnexpectedEof.into())),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if !is_timeout(&error) => return Err(unreachable(error)),
                // The bytes received so far stay in `self.line`.
                Err(_) if deadline.is_some_and(|at| at <= Instant::now()) => return Ok(None),
                Err(_) if self.has_received => {}
                Err(_) => return Err(self.silent()),
            }
        }
        self.has_received = true;
        let line = std::mem::take(&mut self.line);
        serde_json::from_slice(&line)
            .map(Some)
            .map_err(|_| AskError::Incomprehensible)
    }
}

fn is_timeout(error: &io::Error) -> bool {
    // Which error a socket timeout produces depends on the operating system.
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Deadline `timeout` from now; saturates on overflow.
fn deadline_after(time: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(time).unwrap_or(now + FOREVER)
}

/// The time until the deadline, as a socket's timeout. Zero would mean no timeout, so it is an
/// error.
fn left(until: Instant) -> io::Result<Option<Duration>> {
    match until.saturating_duration_since(Instant::now()) {
        Duration::ZERO => Err(ErrorKind::TimedOut.into()),
        left => Ok(Some(left)),
    }
}

fn send(path: &Path, request: &Request, until: Instant) -> io::Result<ControlClient> {
    let mut stream = connect_control(path, left(until)?.unwrap_or_default())?;
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    unless_closed(stream.set_write_timeout(left(until)?))?;
    match stream.write_all(&line) {
        // A node that has evicted this connection has left the reason in it.
        Err(error)
            if !matches!(
                error.kind(),
                ErrorKind::BrokenPipe | ErrorKind::NotConnected
            ) =>
        {
            Err(error)
        }
        Ok(()) | Err(_) => Ok(stream),
    }
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AskError {
    /// The control socket cannot be reached.
    #[error("{path}: cannot reach the node: {error}: {remedy}", remedy = system::UNREACHABLE_REMEDY)]
    Unreachable {
        /// The control socket.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// A process listens on the control socket, but does not respond.
    #[error("{path}: no response within {} s: the process is hung or stopped", (.timeout.as_secs_f64() * 1e3).round() / 1e3)]
    Silent {
        /// The control socket.
        path: PathBuf,
        /// How long the client waited.
        timeout: Duration,
    },
    /// The node rejected the request, for this reason.
    #[error("{0}")]
    Refused(String),
    /// The response cannot be parsed, probably because the node runs another release.
    #[error("cannot parse the node's response: check that the node runs the same release")]
    Incomprehensible,
    /// The process runs, but the node has not started. The text says what it waits for.
    #[error("{0}")]
    Starting(String),
}

//! The control socket, through which commands such as `raft status` talk to a running node.
//!
//! It is a Unix socket in the data directory, which only its owner can open. Requests and responses are JSON objects, one per line. The
//! node's event loop serves the socket, so the server never blocks, and it limits the memory and time that clients can use.

pub mod client;

pub use crate::former::in_control::*;

use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use mio::event::Event;
use mio::net::{UnixListener, UnixStream};
use mio::{Interest, Registry, Token};
use raft_core::NodeId;
use serde::{Deserialize, Serialize};

use crate::clock::Instant;
use crate::status::Status;

/// Name of the control socket in the state directory.
pub const SOCKET_NAME: &str = "control.sock";

/// The longest request, in bytes.
const MAX_LINE: usize = 1024;
/// The maximum number of watching clients. They are never evicted, because they would conclude that the node has stopped.
const MAX_WATCHERS: usize = 64;
/// The number of slots reserved for other clients. If all are in use, a new client evicts the one that has been idle longest.
const RESERVED_SLOTS: usize = 16;
const MAX_CLIENTS: usize = MAX_WATCHERS + RESERVED_SLOTS;
/// Limits the work for one client in one turn of the event loop.
const MAX_STEPS_PER_TURN: usize = 16;

/// A request to the control socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
#[non_exhaustive]
pub enum Request {
    /// Returns the [`Status`], with `ok`.
    Status,
    /// Starts or stops dropping all incoming and outgoing datagrams.
    Isolate {
        /// Whether to drop them.
        on: bool,
    },
    /// Transfers leadership. In the response, `to` is the successor and `term` is the term of the outgoing leader. `stopping` is true if
    /// the application must first stop its work, in which case the node remains leader until it has.
    Transfer {
        /// The successor, or `null` for the voter that responded most recently.
        to: Option<NodeId>,
    },
    /// Stops the node from campaigning. It still votes.
    Pause,
    /// Lets the node campaign again.
    Resume,
    /// Requests a status report from each peer. Responses appear in [`reported`](crate::PeerStatus::reported) as they arrive. Repeat the
    /// request, because datagrams can be lost; the node sends at most 20 requests per second.
    AskPeers,
    /// Advances a membership change, and returns its progress as a [`Step`](crate::Step). Repeat the request until the step is `done`.
    #[cfg(feature = "replication")]
    ChangeMembers {
        /// The change.
        change: raft_replica::member::MemberChange,
    },
    /// As [`ChangeMembers`](Request::ChangeMembers), to add a read replica.
    #[cfg(feature = "replication")]
    AddLearner {
        /// Its node id.
        id: NodeId,
        /// Where the other members reach it.
        address: String,
    },
    /// As [`ChangeMembers`](Request::ChangeMembers), to make a read replica a voter.
    #[cfg(feature = "replication")]
    Promote {
        /// Its node id.
        id: NodeId,
    },
    /// Returns the [`Status`], with `ok`, immediately and after each change, one per line. A slow client may miss intermediate states, but
    /// always receives the latest one. The connection accepts no further requests.
    Watch,
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// A single line.
    Line(String),
    /// The current status, and each change from now on.
    Watch,
}

/// An error response.
pub(crate) fn error_response(error: &str) -> String {
    serde_json::json!({ "ok": false, "error": error }).to_string()
}

/// Serves the control socket, and removes it when dropped.
#[derive(Debug)]
pub(crate) struct Control {
    path: PathBuf,
    listener: UnixListener,
    acceptable: bool,
    first_token: usize,
    clients: Vec<Option<Client>>,
}

#[derive(Debug)]
struct Client {
    stream: UnixStream,
    input: Vec<u8>,
    output: Vec<u8>,
    /// Whether to close the connection after the output is written.
    closing: bool,
    /// `Some` if the client is watching, with the last status that was sent to it.
    watching: Option<Option<Status>>,
    ready: bool,
    last_active: Instant,
}

#[derive(PartialEq, Eq)]
enum Progress {
    More,
    Wait,
    Close,
}

impl Control {
    /// Creates the socket in `dir`, using tokens from `first_token` upwards. This replaces any socket left by a killed node, so the caller
    /// must hold the directory's lock.
    pub(crate) fn bind(dir: &Path, registry: &Registry, first_token: usize) -> io::Result<Control> {
        let path = dir.join(SOCKET_NAME);
        // Bind in a private directory, so that no other user can connect before the mode is set. The temporary path is as long as the final
        // one, so if it fits into a socket address, clients can connect too.
        let (private, unready) = (dir.join("control"), dir.join("control/sock"));
        ignore_missing(fs::remove_file(&unready))?;
        ignore_missing(fs::remove_dir(&private))?;
        fs::DirBuilder::new().mode(0o700).create(&private)?;
        let mut listener = UnixListener::bind(&unready)?;
        fs::set_permissions(&unready, fs::Permissions::from_mode(0o600))?;
        fs::rename(&unready, &path)?;
        fs::remove_dir(&private)?;
        registry.register(&mut listener, Token(first_token), Interest::READABLE)?;
        let clients = (0..MAX_CLIENTS).map(|_| None).collect();
        Ok(Control {
            path,
            listener,
            acceptable: true,
            first_token,
            clients,
        })
    }

    /// Records a readiness event.
    pub(crate) fn ready(&mut self, event: &Event) {
        let Some(index) = event.token().0.checked_sub(self.first_token) else {
            return;
        };
        match index.checked_sub(1) {
            None => self.acceptable = true,
            Some(slot) => {
                if let Some(Some(client)) = self.clients.get_mut(slot) {
                    client.ready = true;
                }
            }
        }
    }

    /// Serves the clients that are ready, for a bounded time.
    pub(crate) fn serve(&mut self, mut respond: impl FnMut(&[u8]) -> Response) {
        let clients = self.clients.iter().flatten();
        let mut watchers = clients.filter(|client| client.watching.is_some()).count();
        let mut respond = |line: &[u8]| match respond(line) {
            Response::Watch if watchers == MAX_WATCHERS => {
                Response::Line(error_response(&format!(
                    "the limit of {MAX_WATCHERS} clients watching this node is reached: close one of them"
                )))
            }
            response => {
                watchers += usize::from(response == Response::Watch);
                response
            }
        };
        for slot in &mut self.clients {
            let Some(client) = slot else {
                continue;
            };
            if client.ready && client.serve(&mut respond) == Progress::Close {
                *slot = None;
            }
        }
    }

    /// Sends the status to the watching clients, if it has changed.
    pub(crate) fn announce(&mut self, latest: impl FnOnce() -> Status) {
        let mut clients = self.clients.iter().flatten();
        if clients.any(|client| client.watching.is_some()) {
            let latest = latest();
            let clients = self.clients.iter_mut().flatten();
            clients.for_each(|client| client.send_status(&latest));
        }
    }

    /// Whether a client can be served without waiting.
    pub(crate) fn has_more(&self) -> bool {
        self.acceptable || self.clients.iter().flatten().any(|client| client.ready)
    }

    /// Schedules another `accept`, because an earlier error may have left connections in the backlog.
    pub(crate) fn retry(&mut self) {
        self.acceptable = true;
    }

    /// Accepts pending connections, at most as many as there are reserved slots.
    pub(crate) fn accept(&mut self, registry: &Registry) {
        for _ in 0..RESERVED_SLOTS {
            if !self.acceptable {
                break;
            }
            match self.listener.accept() {
                Ok((mut stream, _)) => {
                    let slot = self.free_slot();
                    let token = Token(self.first_token + 1 + slot);
                    let interest = Interest::READABLE | Interest::WRITABLE;
                    if registry.register(&mut stream, token, interest).is_ok()
                        && let Some(place) = self.clients.get_mut(slot)
                    {
                        *place = Some(Client::new(stream));
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // The backlog is empty, or the process is out of file descriptors.
                Err(_) => self.acceptable = false,
            }
        }
    }

    fn free_slot(&self) -> usize {
        let since = |slot: &Option<Client>| {
            slot.as_ref()
                .map(|client| (client.watching.is_some(), client.last_active))
        };
        let slots = self.clients.iter().enumerate();
        // Prefer a free slot, then the client that has been idle longest. Watchers sort last.
        slots
            .min_by_key(|(_, slot)| since(slot))
            .map_or(0, |(index, _)| index)
    }
}

/// Ignores that a file is already gone.
fn ignore_missing(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

impl Drop for Control {
    fn drop(&mut self) {
        // The directory may have been removed. If the socket is left behind, the next start replaces it.
        let _ = fs::remove_file(&self.path);
    }
}

impl Client {
    fn new(stream: UnixStream) -> Client {
        Client {
            stream,
            input: Vec::new(),
            output: Vec::new(),
            closing: false,
            watching: None,
            ready: true,
            last_active: Instant::now(),
        }
    }

    fn serve(&mut self, respond: &mut impl FnMut(&[u8]) -> Response) -> Progress {
        self.last_active = Instant::now();
        for _ in 0..MAX_STEPS_PER_TURN {
            match self.advance(respond) {
                Ok(Progress::More) => {}
                Ok(Progress::Wait) => {
                    self.ready = false;
                    return Progress::Wait;
                }
                Ok(Progress::Close) => return Progress::Close,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.ready = false;
                    return Progress::Wait;
                }
                Err(_) => return Progress::Close,
            }
        }
        Progress::More
    }

    /// Takes one step: writes pending output, handles a request, or reads.
    fn advance(&mut self, respond: &mut impl FnMut(&[u8]) -> Response) -> io::Result<Progress> {
        if !self.output.is_empty() {
            let written = self.stream.write(&self.output)?;
            self.output.drain(..written);
            return Ok(if written == 0 {
                Progress::Close
            } else {
                Progress::More
            });
        }
        if self.closing {
            return Ok(Progress::Close);
        }
        if self.watching.is_some() {
            return self.discard_input();
        }
        if let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.input.drain(..=end).collect();
            match respond(&line) {
                Response::Line(text) => self.reply(text),
                Response::Watch => self.watching = Some(None),
            }
            return Ok(Progress::More);
        }
        if self.input.len() >= MAX_LINE {
            self.reply(error_response(&format!(
                "the request is longer than {MAX_LINE} bytes"
            )));
            self.closing = true;
            return Ok(Progress::More);
        }
        let mut buffer = [0; MAX_LINE];
        let read = self.stream.read(&mut buffer)?;
        self.input.extend(buffer.iter().take(read));
        Ok(if read == 0 {
            Progress::Close
        } else {
            Progress::More
        })
    }

    /// Discards the input of a watching client, and detects when it closes the connection.
    fn discard_input(&mut self) -> io::Result<Progress> {
        self.input.clear();
        let read = self.stream.read(&mut [0; MAX_LINE])?;
        Ok(if read == 0 {
            Progress::Close
        } else {
            Progress::More
        })
    }

    /// Sends the status to a watching client, if it has changed and the previous one has been written.
    fn send_status(&mut self, latest: &Status) {
        let Some(last_sent) = &mut self.watching else {
            return;
        };
        if self.output.is_empty()
            && last_sent
                .as_ref()
                .is_none_or(|last_sent| !last_sent.is_equivalent(latest))
        {
            *last_sent = Some(latest.clone());
            self.reply(latest.to_line());
            self.ready = true;
        }
    }

    fn reply(&mut self, response: String) {
        self.output = response.into_bytes();
        self.output.push(b'\n');
    }
}

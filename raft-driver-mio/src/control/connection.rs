//! One client of the control socket. No method blocks.

use std::io::{self, ErrorKind, Read, Write};
use std::sync::mpsc::{Receiver, TryRecvError};

use super::{Response, error_response};
use crate::clock::Instant;
use crate::error::Stopped;
use crate::status::Status;
use crate::system::ControlStream;

/// The longest request, in bytes.
const MAX_LINE: usize = 1024;
/// Limits the work for one client in one turn of the event loop.
const MAX_STEPS_PER_TURN: usize = 16;

#[derive(Debug)]
pub(super) struct Client {
    stream: ControlStream,
    input: Vec<u8>,
    output: Vec<u8>,
    state: State,
    pub(super) ready: bool,
    last_active: Instant,
}

/// What a client does once its output is written.
#[derive(Debug)]
enum State {
    Requesting,
    /// The response follows later. Later requests wait, so that the responses stay in order.
    Waiting(Receiver<String>),
    /// With the last status that was sent.
    Watching(Option<Box<Status>>),
    Closing,
}

#[derive(PartialEq, Eq)]
pub(super) enum Progress {
    More,
    Wait,
    Close,
}

impl Client {
    pub(super) fn new(stream: ControlStream) -> Client {
        Client {
            stream,
            input: Vec::new(),
            output: Vec::new(),
            state: State::Requesting,
            ready: true,
            last_active: Instant::now(),
        }
    }

    pub(super) fn is_watching(&self) -> bool {
        matches!(self.state, State::Watching(_))
    }

    /// The client with the lowest rank is evicted first.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        let is_waiting = matches!(self.state, State::Waiting(_));
        (self.is_watching(), is_waiting, self.last_active)
    }

    /// Closes the connection, and says why if the client's buffer has space.
    pub(super) fn evict(mut self, reason: &str) {
        if self.output.is_empty() {
            self.reply(error_response(reason));
            let _ = self.stream.write(&self.output);
        }
    }

    /// Takes the response of another thread, if it has arrived.
    pub(super) fn collect_response(&mut self) {
        let State::Waiting(response) = &self.state else {
            return;
        };
        match response.try_recv() {
            Ok(line) => self.reply(line),
            Err(TryRecvError::Disconnected) => self.reply(error_response(&Stopped.to_string())),
            Err(TryRecvError::Empty) => return,
        }
        self.state = State::Requesting;
        self.ready = true;
    }

    pub(super) fn serve(&mut self, respond: &mut impl FnMut(&[u8]) -> Response) -> Progress {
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
        match self.state {
            State::Requesting => {}
            State::Waiting(_) => return Ok(Progress::Wait),
            State::Watching(_) => return self.discard_input(),
            State::Closing => return Ok(Progress::Close),
        }
        if let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.input.drain(..=end).collect();
            match respond(&line) {
                Response::Line(text) => self.reply(text),
                Response::Later(response) => self.state = State::Waiting(response),
                Response::Watch => self.state = State::Watching(None),
            }
            return Ok(Progress::More);
        }
        if self.input.len() >= MAX_LINE {
            self.reply(error_response(&format!(
                "the request is longer than {MAX_LINE} bytes"
            )));
            self.state = State::Closing;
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

    /// Sends the status to a watching client, if it has changed and the previous one has been
    /// written.
    pub(super) fn send_status(&mut self, latest: &Status) {
        let State::Watching(last_sent) = &mut self.state else {
            return;
        };
        if self.output.is_empty()
            && last_sent
                .as_ref()
                .is_none_or(|last_sent| !last_sent.is_equivalent(latest))
        {
            *last_sent = Some(Box::new(latest.clone()));
            self.reply(latest.to_line());
            self.ready = true;
        }
    }

    fn reply(&mut self, response: String) {
        self.output = response.into_bytes();
        self.output.push(b'\n');
    }
}

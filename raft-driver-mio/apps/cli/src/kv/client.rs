//! A connection to the store.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};

use raft_kv::Reply;

use super::socket::Socket;
use crate::ask::{Failure, UNREACHABLE};

/// A connection to the store of one member.
pub(super) struct Client {
    pub(super) socket: BufReader<Socket>,
    pub(super) address: String,
    unsent: Vec<u8>,
}

/// The values in a response, with nested arrays flattened.
pub(super) type Values = Vec<Vec<u8>>;

impl Client {
    pub(super) fn new(socket: Socket, address: String) -> Client {
        Client {
            socket: BufReader::new(socket),
            address,
            unsent: Vec::new(),
        }
    }

    /// Buffers a command. [`response`](Client::response) sends it.
    pub(super) fn send(&mut self, words: &[impl AsRef<[u8]>]) {
        let words = words.iter().map(|word| Reply::Bytes(word.as_ref().into()));
        Reply::Array(words.collect()).write(2, &mut self.unsent);
    }

    /// Sends the buffered commands, and reads the next response.
    pub(super) fn response(&mut self) -> Result<Values, Failure> {
        Ok(self.receive()?.0)
    }

    /// Like [`response`](Client::response), for a conditional `SET`. Returns whether the key was
    /// set.
    pub(super) fn succeeded(&mut self) -> Result<bool, Failure> {
        Ok(self.successes()? == [true])
    }

    /// The same for each `SET` of a transaction. The list is empty if that was aborted.
    pub(super) fn successes(&mut self) -> Result<Vec<bool>, Failure> {
        Ok(self.receive()?.1)
    }

    /// Like [`response`](Client::response), for a single value. Returns `None` for nil.
    pub(super) fn text(&mut self) -> Result<Option<String>, Failure> {
        let (values, successes) = self.receive()?;
        Ok((successes == [true] || !values.is_empty())
            .then(|| String::from_utf8_lossy(&values.concat()).into_owned()))
    }

    /// Sends the buffered commands, so that the member can run them while this process does
    /// something else.
    fn flush(&mut self) -> Result<(), Failure> {
        let sent = self.socket.get_mut().write_all(&self.unsent);
        self.unsent.clear();
        sent.map_err(|error| self.unreachable(&error))
    }

    fn receive(&mut self) -> Result<(Values, Vec<bool>), Failure> {
        self.flush()?;
        read(&mut self.socket).map_err(|error| self.unreachable(&error))
    }

    fn unreachable(&self, error: &io::Error) -> Failure {
        Failure::new(format!("{}: {error}", self.address), UNREACHABLE)
    }

    pub(super) fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Values, Failure> {
        self.send(words);
        self.response()
    }

    /// Calls `take` with the key, value and expiry of each key that starts with `prefix`. All are
    /// read at the same log index.
    pub(super) fn scan(
        &mut self,
        prefix: &str,
        is_forced: bool,
        mut take: impl FnMut(&[u8], &[u8], Option<u64>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let request = |client: &mut Client, cursor: &[u8]| {
            let mut words = vec![b"RAFT", b"SCAN", cursor, prefix.as_bytes()];
            words.extend(is_forced.then_some(&b"FORCE"[..]));
            client.send(&words);
            client.flush()
        };
        request(self, b"0")?;
        loop {
            let values = self.response()?;
            let Some((next, entries)) = values.split_first() else {
                let text = format!(
                    "{}: this server is not a raft key/value store",
                    self.address
                );
                return Err(Failure::new(text, UNREACHABLE));
            };
            if next != b"0" {
                request(self, next)?;
            }
            for [key, value, end] in entries.as_chunks().0 {
                take(key, value, String::from_utf8_lossy(end).parse().ok())?;
            }
            if next == b"0" {
                return Ok(());
            }
        }
    }
}

/// Reads one RESP2 response. Returns its values, and a list with true for each status such as `OK`,
/// and false for each nil.
fn read(input: &mut impl BufRead) -> io::Result<(Values, Vec<bool>)> {
    let mut values = Vec::new();
    let mut successes = Vec::new();
    let mut missing = 1;
    let mut line = String::new();
    while missing > 0 {
        missing -= 1;
        line.clear();
        input
            .read_line(&mut line)
            .map_err(|error| match error.kind() {
                ErrorKind::WouldBlock => {
                    io::Error::other("timed out: the member is hung or has no leader")
                }
                _ => error,
            })?;
        let text = line.get(1..).unwrap_or_default().trim_end();
        match (line.as_bytes().first(), text.parse::<u32>()) {
            (None, _) => return Err(io::Error::other("the member closed the connection")),
            (Some(b'-'), _) if text.starts_with("NOAUTH") => {
                let error = "NOAUTH the store needs a password: pass --kv-password-file";
                return Err(io::Error::other(error));
            }
            (Some(b'-'), _) => return Err(io::Error::other(text)),
            (Some(b'+'), _) => successes.push(true),
            (Some(b'$'), _) if text == "-1" => successes.push(false),
            (Some(b'*'), _) if text == "-1" => {}
            (Some(b':'), _) => values.push(text.into()),
            (Some(b'*'), Ok(count)) => missing += u64::from(count),
            (Some(b'$'), Ok(length)) => {
                let mut value = vec![0; length as usize + 2];
                input.read_exact(&mut value)?;
                value.truncate(length as usize);
                values.push(value);
            }
            _ => return Err(ErrorKind::InvalidData.into()),
        }
    }
    Ok((values, successes))
}

//! A connection to the store.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::path::PathBuf;

use raft_kv::Reply;

use super::socket::Socket;
use crate::ask::{Failure, UNREACHABLE};
use crate::input::{address, path};
use crate::member::{EX_CONFIG, config, options, store};

/// The store that a command uses.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Target {
    /// Address or URL of any member's store: HOST:PORT, redis://HOST:PORT or rediss://HOST:PORT
    #[arg(long, value_name = "HOST:PORT", env = "RAFT_KV", global = true)]
    kv: Option<String>,
    /// File that contains the store's password
    #[arg(
        long,
        value_name = "FILE",
        env = "RAFT_KV_PASSWORD_FILE",
        global = true
    )]
    kv_password_file: Option<PathBuf>,
    /// Use TLS, and trust the certificates in this PEM file
    #[arg(long, value_name = "FILE", env = "RAFT_KV_TLS_CA_FILE", global = true)]
    kv_tls_ca_file: Option<PathBuf>,
    /// A member's configuration file, from which to read these options
    #[arg(long, value_name = "FILE", value_parser = path::parser(), env = "RAFT_CONFIG", global = true)]
    config: Option<PathBuf>,
}

impl Target {
    pub(super) fn connect(&self) -> Result<Client, Failure> {
        let wrong = |error| Failure::new(error, EX_CONFIG);
        let target = match &self.config {
            Some(_) => config::read::<Target>(None).map_err(wrong)?.0,
            None => self.clone(),
        };
        let address = options::required(target.kv, "kv").map_err(wrong)?;
        let address::Store {
            address,
            password: in_url,
            needs_tls,
        } = address::Store::parse(&address).map_err(|error| wrong(format!("kv: {error}")))?;
        let password = target.kv_password_file.as_deref();
        let read = |file| store::read_password(&path::expand(store::PASSWORD_FILE, file)?);
        let password = password.map(read).transpose();
        if needs_tls && target.kv_tls_ca_file.is_none() {
            let text = "kv-tls-ca-file: missing: specify the trusted certificates, such as /etc/ssl/certs/ca-certificates.crt";
            return Err(wrong(text.to_owned()));
        }
        let tls = target.kv_tls_ca_file.as_deref().map(crate::tls::client);
        let socket = Socket::connect(&address, tls.transpose().map_err(wrong)?);
        let socket =
            socket.map_err(|error| Failure::new(format!("{address}: {error}"), UNREACHABLE))?;
        let mut client = Client {
            socket: BufReader::new(socket),
            address,
            unsent: Vec::new(),
        };
        if let Some(password) = in_url.or(password.map_err(wrong)?) {
            // With the user's name, a member without a password accepts this too, so that one can be introduced without an outage.
            client.ask(&["AUTH", "default", &password])?;
        }
        Ok(client)
    }
}

/// A connection to the store of one member.
pub(super) struct Client {
    pub(super) socket: BufReader<Socket>,
    pub(super) address: String,
    unsent: Vec<u8>,
}

/// The values in a response, with nested arrays flattened.
pub(super) type Values = Vec<Vec<u8>>;

impl Client {
    /// Buffers a command. [`response`](Client::response) sends it.
    pub(super) fn send(&mut self, words: &[impl AsRef<[u8]>]) {
        let words = words.iter().map(|word| Reply::Bytes(word.as_ref().into()));
        Reply::Array(words.collect()).write(2, &mut self.unsent);
    }

    /// Sends the buffered commands, and reads the next response.
    pub(super) fn response(&mut self) -> Result<Values, Failure> {
        Ok(self.receive()?.0)
    }

    /// Like [`response`](Client::response), for a conditional `SET`. Returns whether the key was set.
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

    /// Sends the buffered commands, so that the member can run them while this process does something else.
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

    /// Calls `take` with the key, value and expiry of each key that starts with `prefix`. All are read at the same log index.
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

/// Reads one RESP2 response. Returns its values, and a list with true for each status such as `OK`, and false for each nil.
fn read(input: &mut impl BufRead) -> io::Result<(Values, Vec<bool>)> {
    let (mut values, mut successes, mut missing) = (Vec::new(), Vec::new(), 1);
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

//! A test member without a cluster. Its proposals commit immediately.

use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogIndex, LogPosition, Term};
use raft_kv::{Command, Connection, Limits, Next, Now, Reply, Settings, Shared, Store};
use raft_replica::{Replica, Session, Stamp, StateMachine};

pub(crate) fn bulk(words: &[&str]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len());
    for word in words {
        bytes += &format!("${}\r\n{word}\r\n", word.len());
    }
    bytes.into_bytes()
}

pub(crate) struct Member<'a> {
    pub(crate) replica: Replica<Store>,
    pub(crate) shared: Arc<Shared>,
    session: Session<Store>,
    pub(crate) now: Now<'a>,
    pub(crate) term: Term,
    pub(crate) version: u32,
    /// How many commands were proposed, and how many times the state was read.
    pub(crate) proposals: usize,
    pub(crate) reads: usize,
}

impl Member<'_> {
    pub(crate) fn new() -> Self {
        Member {
            replica: Replica::open(Store::default()).unwrap(),
            session: Session::new(None, 1),
            now: Now {
                unix: Duration::from_secs(1_700_000_000),
                cluster: Duration::from_secs(1),
                members: None,
            },
            shared: Arc::default(),
            term: Term(1),
            version: Store::VERSION,
            proposals: 0,
            reads: 0,
        }
    }

    pub(crate) fn connect(&self) -> Connection {
        self.connect_with(Settings::default())
    }

    pub(crate) fn connect_with(&self, settings: Settings) -> Connection {
        Connection::sharing(7, Arc::new(settings), Arc::clone(&self.shared))
    }

    pub(crate) fn connect_limited(&self, change: impl FnOnce(&mut Limits)) -> Connection {
        let mut settings = Settings::default();
        change(&mut settings.limits);
        self.connect_with(settings)
    }

    /// Sets this many keys with one command.
    pub(crate) fn set_many(&mut self, count: usize) {
        let keys: Vec<_> = (0..count).map(|key| key.to_string()).collect();
        let mut words = vec!["MSET"];
        words.extend(keys.iter().flat_map(|key| [key, "1"]));
        assert_eq!(self.ask(&mut self.connect(), &words), "+OK");
    }

    /// Runs a command, and returns the reply as one line.
    pub(crate) fn ask(&mut self, connection: &mut Connection, words: &[&str]) -> String {
        let output = self.send(connection, &bulk(words));
        String::from_utf8_lossy(&output)
            .trim_end()
            .replace("\r\n", " ")
    }

    /// Replaces the state with one that is restored from its snapshot.
    pub(crate) fn restart(&mut self) {
        let mut image = Vec::new();
        self.replica.image().unwrap()(&mut image).unwrap();
        self.replica = Replica::open(Store::default()).unwrap();
        self.replica.restore(&image[..]).unwrap();
    }

    pub(crate) fn propose(&mut self, command: Command) -> Vec<Reply> {
        self.proposals += 1;
        let ticket = self.session.submit(command);
        while let Some(request) = self.session.request() {
            let stamp = Stamp {
                time: self.now.cluster,
                version: self.version,
                ..Stamp::default()
            };
            let position = LogPosition {
                term: self.term,
                index: LogIndex(self.replica.applied().index.0 + 1),
            };
            let outcomes = self.replica.apply(position, &stamp.entry(&request));
            self.session.receive(&outcomes.unwrap());
        }
        self.session.answer(ticket).unwrap().unwrap()
    }

    /// Advances time, and then removes the expired keys as the leader would.
    pub(crate) fn pass(&mut self, time: Duration) {
        self.now.unix += time;
        self.now.cluster += time;
        let store = self.replica.state();
        if let Some((due, command)) = store.alarm()
            && store.next_expiry().map_or(due, |next| next.min(due)) <= self.now.cluster
        {
            self.propose(command);
        }
    }

    /// Passes bytes to a connection, performs the actions that it requests, and returns its output.
    pub(crate) fn send(&mut self, connection: &mut Connection, bytes: &[u8]) -> Vec<u8> {
        connection.receive(bytes);
        let mut output = Vec::new();
        loop {
            match connection.next(&self.now) {
                Next::Read => {
                    self.reads += 1;
                    connection.read(self.replica.state(), &self.now);
                }
                Next::Peek => connection.peek(self.replica.state(), &self.now),
                Next::Propose(command) => connection.answer(Ok(self.propose(command))),
                _ if connection.output().is_empty() => return output,
                _ => {
                    output.extend(connection.output());
                    connection.sent(connection.output().len());
                }
            }
        }
    }

    /// Runs a line, and returns the reply as text.
    pub(crate) fn run(&mut self, connection: &mut Connection, line: &str) -> String {
        let output = self.send(connection, format!("{line}\r\n").as_bytes());
        String::from_utf8(output).unwrap()
    }
}

//! A member without a cluster: each proposal is committed at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_core::{LogIndex, LogPosition, Term};
use raft_kv::{Command, Connection, Limits, Next, Now, Reply, Settings, Shared, Store};
use raft_replica::{Replica, Session, Stamp};

use super::wire::{Response, request, responses};

/// Each key with its value and its expiry in milliseconds since 1970, or -1.
pub(super) type Keys = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

pub(super) struct Member {
    replica: Replica<Store>,
    session: Session<Store>,
    version: u32,
    shared: Arc<Shared>,
    pub(super) now: Now<'static>,
}

pub(super) fn connect(limits: Limits) -> Connection {
    let password = None;
    Connection::new(1, Arc::new(Settings { limits, password }))
}

impl Member {
    /// A member whose cluster has agreed on this version of the rules.
    pub(super) fn new(version: u32) -> Member {
        let mut member = Member {
            replica: Replica::open(Store::default()).unwrap(),
            session: Session::new(None, 1),
            version,
            shared: Arc::default(),
            now: Now {
                unix: Duration::from_secs(1_700_000_000),
                ..Now::default()
            },
        };
        member.tick();
        member
    }

    /// Lets a second pass, and commits that time.
    pub(super) fn tick(&mut self) {
        self.now.unix += Duration::from_secs(1);
        // The store rounds an expiry up by a microsecond.
        self.now.cluster += Duration::from_micros(1_000_001);
        self.propose(Command::default());
    }

    /// Restarts the member from a snapshot.
    pub(super) fn restart(&mut self) {
        let mut image = Vec::new();
        self.replica.image().unwrap()(&mut image).unwrap();
        self.replica = Replica::open(Store::default()).unwrap();
        self.replica.restore(&image[..]).unwrap();
    }

    fn propose(&mut self, command: Command) -> Vec<Reply> {
        let ticket = self.session.submit(command);
        while let Some(request) = self.session.request() {
            let stamp = Stamp {
                time: self.now.cluster,
                seed: 0,
                version: self.version,
            };
            let index = LogIndex(self.replica.applied().index.0 + 1);
            let outcomes = self.replica.apply(
                LogPosition {
                    term: Term(1),
                    index,
                },
                &stamp.entry(&request),
            );
            self.session.receive(&outcomes.unwrap());
        }
        self.session.answer(ticket).expect("a response").unwrap()
    }

    /// Sends a command, and returns the responses that arrive without waiting.
    pub(super) fn send(&mut self, client: &mut Connection, words: &[&[u8]]) -> Vec<Response> {
        client.receive(&request(words));
        let mut output = Vec::new();
        for _ in 0..10_000 {
            match client.next(&self.now) {
                Next::Read => client.read(self.replica.state(), &self.now),
                Next::Peek => client.peek(self.replica.state(), &self.now),
                Next::Propose(command) => client.answer(Ok(self.propose(command))),
                _ if client.output().is_empty() => return responses(&output),
                _ => {
                    output.extend(client.output());
                    client.sent(client.output().len());
                }
            }
        }
        panic!("the command never ends");
    }

    /// The one response to a command of a new client.
    pub(super) fn ask(&mut self, words: &[&[u8]]) -> Response {
        let mut client = Connection::sharing(2, Arc::default(), self.shared.clone());
        let [response] = self
            .send(&mut client, words)
            .try_into()
            .expect("one response");
        response
    }

    pub(super) fn keys(&mut self) -> Keys {
        let Response::List(names) = self.ask(&[b"KEYS", b"*"]) else {
            panic!("KEYS gives no list");
        };
        assert_eq!(self.ask(&[b"DBSIZE"]), Response::Number(names.len() as i64));
        let read = |name| {
            let Response::Text(name) = name else {
                panic!("{name:?} is no key");
            };
            match (
                self.ask(&[b"GET", &name]),
                self.ask(&[b"PEXPIRETIME", &name]),
            ) {
                (Response::Text(value), Response::Number(expiry)) => (name, (value, expiry)),
                found => panic!("KEYS lists {name:?}, which has {found:?}"),
            }
        };
        names.into_iter().map(read).collect()
    }
}

//! The scheduling and batching of the service, on a mock host that responds only when the test lets
//! it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind, Read, Write};
use std::rc::Rc;
use std::time::Duration;

use raft_core::LogIndex;
use raft_kv::{Command, Host, Reply, Service, Settings, Store};
use raft_replica::{CommandError, Refusal, StateMachine};

use super::member::Member;

type Answer = Result<Vec<Reply>, CommandError>;

pub(super) const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
pub(super) struct Socket(Rc<RefCell<Pipes>>);

/// The bytes to the service, those from it, and whether the client has closed its end.
type Pipes = (VecDeque<u8>, Vec<u8>, bool);

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.borrow_mut().0.read(buffer)?;
        (length > 0 || self.0.borrow().2)
            .then_some(length)
            .ok_or(ErrorKind::WouldBlock.into())
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut *self.0.borrow_mut() {
            (_, output, false) => output.write(bytes),
            (_, _, true) => Err(ErrorKind::BrokenPipe.into()),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) struct Follower {
    pub(super) member: Member<'static>,
    pub(super) has_leader: bool,
    /// Whether it has noticed that it has no leader.
    pub(super) is_leaderless: bool,
    /// The reason for which it refuses all commands and reads.
    pub(super) refusal: Option<Refusal>,
    pub(super) attracts_retries: bool,
    stops_after_write: bool,
    is_full: bool,
    has_lease: bool,
    /// The number of commands in each proposal.
    proposed: Vec<usize>,
    reads: usize,
    /// The reads up to this one complete even without a leader.
    confirmed: usize,
    /// How often the service has looked at the state.
    pub(super) peeks: Cell<usize>,
}

impl Host for Follower {
    type Proposal = Command;
    type Read = usize;

    fn propose(&mut self, command: Command, _: Duration) -> Command {
        self.proposed.push(command.answers());
        command
    }

    fn answer(&mut self, command: &mut Command) -> Option<Answer> {
        if let Some(refusal) = self.refusal {
            return Some(Err(CommandError::Refused(refusal)));
        }
        self.refusal = self.stops_after_write.then_some(Refusal::Stopped);
        if self.is_full && !Store::shrinks(command) {
            Some(Err(CommandError::Refused(Refusal::Full)))
        } else {
            self.has_leader
                .then(|| Ok(self.member.propose(command.clone())))
        }
    }

    fn abandon(&mut self, _: Command) -> Answer {
        Err(CommandError::Unknown(None))
    }

    fn is_latest(&self, _: Duration) -> bool {
        self.has_lease
    }

    fn has_leader(&self) -> bool {
        !self.is_leaderless
    }

    fn attracts_retries(&self) -> bool {
        self.attracts_retries
    }

    fn begin_read(&mut self, _: Duration) -> usize {
        self.reads += 1;
        self.reads
    }

    fn caught_up(&mut self, read: &mut usize) -> Option<Result<(), Refusal>> {
        let is_confirmed = self.has_leader || *read <= self.confirmed;
        self.refusal.map(Err).or(is_confirmed.then_some(Ok(())))
    }

    fn changed(&mut self, seen: LogIndex) -> Option<LogIndex> {
        Some(self.member.replica.applied().index).filter(|applied| *applied > seen)
    }

    fn peek<T>(&self, look: impl FnOnce(&Store) -> T) -> Result<T, Refusal> {
        self.peeks.set(self.peeks.get() + 1);
        Ok(look(self.member.replica.state()))
    }

    fn time(&self) -> Duration {
        self.member.replica.time()
    }

    fn version(&self) -> u32 {
        self.member.replica.version()
    }
}

pub(super) struct Server {
    pub(super) service: Service<Follower, Socket>,
    pub(super) host: Follower,
    sockets: BTreeMap<usize, Socket>,
    pub(super) now: Duration,
}

impl Server {
    pub(super) fn new(has_leader: bool) -> Server {
        Server::starting(Settings::default(), has_leader).caught_up()
    }

    /// A service whose member has not been up to date yet.
    pub(super) fn starting(settings: Settings, has_leader: bool) -> Server {
        let now = 1_000 * SECOND;
        Server {
            service: Service::new(settings, usize::MAX, now),
            host: Follower {
                member: Member::new(),
                has_leader,
                is_leaderless: false,
                refusal: None,
                attracts_retries: false,
                stops_after_write: false,
                is_full: false,
                has_lease: false,
                proposed: Vec::new(),
                reads: 0,
                confirmed: 0,
                peeks: Cell::new(0),
            },
            sockets: BTreeMap::new(),
            now,
        }
    }

    fn caught_up(mut self) -> Server {
        self.host.has_lease = true;
        self.pass(Duration::ZERO);
        self.host.has_lease = false;
        self
    }

    /// Each text comes from a new client, and all arrive in one turn.
    pub(super) fn send(&mut self, texts: &[&str]) {
        for text in texts {
            let id = self.sockets.len();
            let socket = Socket::default();
            socket.0.borrow_mut().0.extend(format!("{text}\n").bytes());
            self.service.accept(id, socket.clone(), None);
            self.sockets.insert(id, socket);
        }
        self.pass(Duration::ZERO);
    }

    /// Connects to a sentinel port that is 20,000 above the store's.
    pub(super) fn connect_to_sentinel(&mut self) {
        let id = self.sockets.len();
        let socket = Socket::default();
        self.service
            .accept_sentinel(id, socket.clone(), None, 20_000);
        self.sockets.insert(id, socket);
    }

    /// Sends a text on an existing connection.
    pub(super) fn send_as(&mut self, id: usize, text: &str) {
        let input = format!("{text}\n");
        self.sockets[&id].0.borrow_mut().0.extend(input.bytes());
        self.service.ready(id, true, false);
        self.pass(Duration::ZERO);
    }

    /// Returns how many turns the service has asked for.
    pub(super) fn pass(&mut self, time: Duration) -> usize {
        let end = self.now + time;
        let mut turns = 0;
        while let now = self.now
            && now <= end
        {
            self.now += self.service.turn(&mut self.host, &|| now, now);
            turns += 1;
        }
        self.now = end;
        turns - 1
    }

    pub(super) fn has_unread(&self, id: usize) -> bool {
        !self.sockets[&id].0.borrow().0.is_empty()
    }

    /// Closes a client's end in both directions.
    pub(super) fn refuse_replies(&mut self, id: usize) {
        self.sockets[&id].0.borrow_mut().2 = true;
    }

    pub(super) fn is_open(&self, id: usize) -> bool {
        Rc::strong_count(&self.sockets[&id].0) > 1
    }

    pub(super) fn output(&self, id: usize) -> String {
        String::from_utf8(std::mem::take(&mut self.sockets[&id].0.borrow_mut().1)).unwrap()
    }
}

#[test]
fn many_busy_clients_form_two_groups_unless_these_are_small() {
    for (bytes, proposed) in [(2_000, &[21, 10, 10][..]), (1, &[21, 21])] {
        let mut server = Server::new(true);
        let set = format!("SET a {}", "v".repeat(bytes));
        server.send(&[&*set; 21]);
        server.host.has_leader = false;
        server.send(&[&*set; 21]);
        assert_eq!(server.host.proposed, proposed);
    }
}

#[test]
fn commands_are_batched_while_a_proposal_is_in_flight() {
    let mut server = Server::new(false);
    for text in ["INCR a", "INCRBY b 2\nINCRBY c 3", "INCRBY d 4"] {
        server.send(&[text]);
    }
    assert_eq!(server.host.proposed, [1]);
    server.pass(Duration::from_millis(10));
    assert_eq!(server.host.proposed, [1, 3]);
    server.host.has_leader = true;
    server.pass(Duration::ZERO);
    assert_eq!(
        [0, 1, 2].map(|id| server.output(id)),
        [":1\r\n", ":2\r\n:3\r\n", ":4\r\n"]
    );
}

#[test]
fn clients_share_a_read_unless_it_has_begun() {
    let mut server = Server::new(false);
    server.send(&["EXISTS a", "EXISTS b"]);
    server.send(&["EXISTS c"]);
    server.host.confirmed = 1;
    server.pass(SECOND);
    assert_eq!(
        [0, 1, 2].map(|id| server.output(id)),
        [":0\r\n", ":0\r\n", ""]
    );
}

#[test]
fn without_a_leader_every_wait_ends_within_30_seconds() {
    let mut server = Server::new(true);
    server.send(&["SUBSCRIBE news", "XREAD BLOCK 0 STREAMS changes: $"]);
    server.output(0);
    server.host.has_leader = false;
    server.send(&["GET a", "SET a 1"]);
    server.pass(24 * SECOND);
    assert_eq!([0, 1, 2, 3].map(|id| server.output(id)), [""; 4]);
    server.pass(6 * SECOND);
    assert_eq!(server.output(0), "");
    assert!((1..3).all(|id| server.output(id).starts_with("-TRYAGAIN")));
    assert!(server.output(3).contains("may have run"));
    assert_eq!([0, 1, 2, 3].map(|id| server.is_open(id)), [false; 4]);
}

#[test]
fn a_full_cluster_serves_deletions_and_reads_beside_refused_commands() {
    let mut server = Server::new(true);
    server.send(&["MSET a 1 b 2 c 3 d 4"]);
    let size = server.host.member.replica.state().size_hint().unwrap();
    server.host.is_full = true;
    let release = r#"EVAL "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0" 1 c 3"#;
    server.send(&[
        "SET x 1",
        "DEL a",
        "SET y 1\nDEL b\nINCR z\nEXISTS d",
        release,
    ]);
    let full = format!("-TRYAGAIN {}\r\n", CommandError::Refused(Refusal::Full));
    assert_eq!(
        [1, 2, 3, 4].map(|id| server.output(id)),
        [
            &full,
            ":1\r\n",
            &format!("{full}:1\r\n").repeat(2),
            ":1\r\n"
        ]
    );
    assert_eq!(
        server.host.member.replica.state().size_hint(),
        Some(size / 4)
    );
    server.send(&["FLUSHALL"]);
    assert_eq!(server.output(5), "+OK\r\n");
    assert!(Store::shrinks(&Command::default()));
}

#[test]
fn watchers_are_notified_of_changes_and_timeouts_without_a_tick() {
    let mut server = Server::new(true);
    server.send(&["SUBSCRIBE news", "XREAD BLOCK 10500 STREAMS changes: $"]);
    server.pass(SECOND);
    assert_eq!(server.pass(9 * SECOND), 9);
    assert_eq!(server.output(1), "");
    server.pass(SECOND / 2);
    assert_eq!(server.output(1), "*-1\r\n");
    server.send(&["PUBLISH news hello"]);
    server.pass(Duration::from_millis(10));
    assert!(server.output(0).ends_with("hello\r\n"));
}

#[test]
fn a_raise_is_not_proposed_while_a_member_is_old() {
    let mut server = Server::new(true);
    server.host.member.version = 1;
    server.send(&["RAFT RAISE 9", "SET a 1"]);
    assert_eq!(server.host.proposed, [1]);
}

#[test]
fn a_wrong_state_serves_only_info_and_a_forced_scan() {
    let mut server = Server::new(true);
    server.send(&["SET a secret"]);
    server.host.refusal = Some(Refusal::WrongState);
    let requests = ["GET a", "INCR b", "RAFT SCAN 0 a", "INFO server\nGET a"];
    server.send(&requests);
    for id in 1..=requests.len() {
        let output = server.output(id);
        assert!(
            output.contains("-TRYAGAIN") && !output.contains("secret"),
            "{output}"
        );
        assert_eq!(output.contains("state_differs"), id == 4);
        assert!(!server.is_open(id));
    }
    server.send(&["RAFT SCAN 0 a FORCE"]);
    assert!(server.output(5).contains("secret"));
}

#[test]
fn a_stop_within_a_pipeline_is_an_error_because_a_retry_would_repeat_its_writes() {
    let mut server = Server::new(true);
    server.send(&["INCR a"]);
    assert_eq!(server.output(0), ":1\r\n");
    server.host.has_leader = false;
    server.send(&["INCR b\nGET b"]);
    server.host.has_leader = true;
    server.host.stops_after_write = true;
    server.pass(SECOND);
    let output = server.output(1);
    assert!(
        output.starts_with(":1") && output.matches("-TRYAGAIN").count() == 1,
        "{output}"
    );
    for id in [0, 1] {
        server.send_as(id, "INCR c");
        assert_eq!((&*server.output(id), server.is_open(id)), ("", false));
    }
}

#[test]
fn a_stop_answers_the_whole_pipeline_wherever_the_reads_have_split_it() {
    for command in ["INCR a\n", "*2\r\n$4\r\nINCR\r\n$1\r\na\r\n"] {
        let pipeline = command.repeat(3);
        for offset in 0..=pipeline.len() {
            let mut server = Server::new(true);
            server.send(&["PING"]);
            server.output(0);
            server.host.has_leader = false;
            for part in [&pipeline[..offset], &pipeline[offset..]] {
                server.sockets[&0].0.borrow_mut().0.extend(part.bytes());
                server.service.ready(0, true, false);
                server.pass(Duration::ZERO);
            }
            server.host.has_leader = true;
            server.host.stops_after_write = true;
            server.pass(SECOND);
            let output = server.output(0);
            assert_eq!(output.lines().count(), 3, "at {offset}: {output:?}");
        }
    }
}

#[test]
fn a_shutdown_replies_to_every_command_that_ran_before_it_closes_the_connection() {
    let mut server = Server::new(true);
    server.send(&["XREAD BLOCK 0 STREAMS changes:k $", "PING"]);
    server.host.has_leader = false;
    server.send(&["INCR a\nGET a\nINCR a"]);
    server.output(1);
    // The driver has not reported this request yet.
    server.sockets[&1].0.borrow_mut().0.extend(b"INCR b\n");
    server.service.shut_down(server.now);
    server.pass(SECOND / 2);
    let is_open = |id| server.is_open(id);
    assert_eq!([0, 1, 2].map(is_open), [false, false, true]);
    assert_eq!([0, 1].map(|id| server.output(id)), [""; 2]);
    server.host.has_leader = true;
    server.pass(Duration::ZERO);
    assert!(server.service.has_shut_down());
    assert_eq!(server.output(2), ":1\r\n$1\r\n1\r\n:2\r\n");
}

#[test]
fn a_shutdown_waits_for_the_rest_of_a_pipeline_that_has_written() {
    let second = "*2\r\n$4\r\nINCR\r\n$1\r\nb\r";
    for (arrived, late) in (1..=second.len()).map(|at| second.split_at(at)) {
        let mut server = Server::new(true);
        server.send(&["PING"]);
        let input = format!("INCR a\n{arrived}");
        server.sockets[&0].0.borrow_mut().0.extend(input.bytes());
        server.service.ready(0, true, false);
        server.pass(Duration::ZERO);
        assert_eq!(server.output(0), "+PONG\r\n:1\r\n");
        server.service.shut_down(server.now);
        server.pass(SECOND / 2);
        server.send_as(0, late);
        assert!(server.output(0).starts_with("-TRYAGAIN"), "{arrived:?}");
        assert!(server.service.has_shut_down());
    }
}

#[test]
fn a_shutdown_takes_at_most_a_second() {
    let mut server = Server::new(false);
    server.send(&["INCR a"]);
    server.pass(SECOND / 3);
    server.service.shut_down(server.now);
    server.pass(SECOND);
    assert!(server.service.has_shut_down());
}

#[test]
fn a_client_gets_its_own_reply_after_an_earlier_one_in_its_batch_was_evicted() {
    let mut settings = Settings::default();
    settings.limits.clients = 200_000;
    let mut server = Server::starting(settings, false).caught_up();
    let endless = "INCRBY a 111\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$900000\r\n";
    server.send(&[&(endless.to_owned() + &"v".repeat(16_000)), "INCRBY b 222"]);
    while server.is_open(0) {
        server.send(&[&"v".repeat(4_000)]);
    }
    server.host.has_leader = true;
    server.pass(Duration::ZERO);
    assert_eq!(server.output(1), ":222\r\n");
    assert!(
        server
            .output(0)
            .starts_with("-ERR the command may have run")
    );
}

fn with_client_memory(bytes: usize) -> Server {
    let mut settings = Settings::default();
    settings.limits.clients = bytes;
    Server::starting(settings, true).caught_up()
}

#[test]
fn a_request_that_exceeds_the_memory_of_the_clients_gets_an_error_and_does_not_run() {
    let keys = "a ".repeat(4_000);
    let unfinished = format!("*2\r\n$4\r\nECHO\r\n$900000\r\n{}", "v".repeat(300_000));
    for request in [
        format!("MSET {keys}"),
        format!("MGET {keys}"),
        format!("MULTI\nMSET {keys}\nEXEC"),
        unfinished,
    ] {
        let mut server = with_client_memory(200_000);
        server.send(&["PING", &request]);
        server.pass(3 * SECOND);
        let error = "-ERR the command has not run, because the memory of all clients is above the \
                     limit `clients`, 200000 bytes\r\n";
        assert!(server.output(1).ends_with(error), "{request:.20}");
        assert!(!server.is_open(1) && !server.has_unread(1));
        server.send_as(0, "DBSIZE");
        assert_eq!(server.output(0), "+PONG\r\n:0\r\n");
    }
}

#[test]
fn a_reply_that_exceeds_the_memory_of_the_clients_becomes_an_error() {
    let mut server = with_client_memory(200_000);
    server.send(&[&format!("SET a {}", "v".repeat(60_000))]);
    server.output(0);
    server.send_as(0, "MGET a a a a");
    let reply = server.output(0);
    assert!(reply.contains("above the limit `clients`"), "{reply:.80}");
    server.send_as(0, "MGET a a a");
    assert!(server.output(0).len() > 180_000);
}

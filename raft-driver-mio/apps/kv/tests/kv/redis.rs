//! The same commands get the same replies from this store and from Redis. Requires `redis-server`,
//! which needs Unix.
#![cfg(unix)]

use std::cell::{Cell, RefCell};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use quickcheck::{Arbitrary, Gen};

use super::member::{Member, bulk};
use super::scripts::{LOCKS, STATES};

/// A private Redis server, without a TCP port or persistence.
struct Redis {
    process: Child,
    socket: PathBuf,
}

impl Redis {
    /// Returns `None` if Redis is not installed.
    fn start(name: &str) -> Option<Self> {
        // Some distributions install Valkey under this name, and it words some errors differently.
        let version = Command::new("redis-server").arg("--version").output();
        if !version.is_ok_and(|output| output.stdout.starts_with(b"Redis")) {
            testkit::skip::skip("the redis-server of Redis");
            return None;
        }
        let file = format!("raft-kv-{name}-{}.sock", std::process::id());
        let socket = std::env::temp_dir().join(file);
        let process = Command::new("redis-server")
            .args(["--port", "0", "--save", "", "--unixsocket"])
            .arg(&socket)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        Some(Redis { process, socket })
    }

    fn connect(&self) -> BufReader<UnixStream> {
        loop {
            match UnixStream::connect(&self.socket) {
                Ok(socket) => return BufReader::new(socket),
                Err(_) => std::thread::yield_now(),
            }
        }
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = std::fs::remove_file(&self.socket);
    }
}

/// Reads one reply, without decoding it.
fn read_reply(redis: &mut impl BufRead, reply: &mut Vec<u8>) {
    let begin = reply.len();
    redis.read_until(b'\n', reply).unwrap();
    let line = String::from_utf8_lossy(&reply[begin..]).into_owned();
    let count: i64 = line[1..].trim_end().parse().unwrap_or(-1);
    match line.as_bytes()[0] {
        b'$' | b'=' if count >= 0 => {
            let end = reply.len();
            reply.resize(end + count as usize + 2, 0);
            redis.read_exact(&mut reply[end..]).unwrap();
        }
        b'*' | b'~' => (0..count).for_each(|_| read_reply(redis, reply)),
        b'%' => (0..2 * count).for_each(|_| read_reply(redis, reply)),
        _ => {}
    }
}

/// A command of one of two clients.
#[derive(Clone, Debug)]
struct Call {
    client: usize,
    words: Vec<String>,
}

impl Call {
    fn bytes(&self) -> Vec<u8> {
        let mut bytes = format!("*{}\r\n", self.words.len());
        for word in &self.words {
            bytes += &format!("${}\r\n{word}\r\n", word.len());
        }
        bytes.into_bytes()
    }

    /// The part of a reply that must be equal.
    fn normal(&self, reply: &[u8]) -> String {
        let text = String::from_utf8_lossy(reply).into_owned();
        let mut lines: Vec<&str> = text.split("\r\n").collect();
        match self.words[0].as_str() {
            // Redis returns keys in a different order.
            "KEYS" | "SCAN" | "EXEC" => lines.sort_unstable(),
            // Time passes between the two commands.
            "TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME" if !text.starts_with(":-") => {
                return text[..1].into();
            }
            _ => {}
        }
        // The replies may contain times.
        if self.words[0] == "EXEC" {
            let is_time = |line: &str| line.starts_with(':') && line.len() > 3;
            lines.retain(|line| !is_time(line));
        }
        // This store also suggests a similar command.
        let words = lines.iter().map(|line| match line.split_once(" (") {
            Some((error, _)) if error.starts_with("-ERR unknown") => error.trim_end(),
            _ => line.trim_end(),
        });
        words.collect::<Vec<_>>().join("\n")
    }
}

/// Commands with the kinds of their arguments: a key, a value, a number, a time, an option, a
/// pattern, or many of them.
const COMMANDS: &[&str] = &[
    "APPEND k v",
    "DBSIZE",
    "DECR k",
    "DECRBY k n",
    "DEL k*",
    "DISCARD",
    "ECHO v",
    "EXEC",
    "EXEC",
    "EXISTS k*",
    "EXPIRE k t e*",
    "EXPIREAT k f e*",
    "EXPIRETIME k",
    "FLUSHALL",
    "GET k",
    "GET k",
    "GETDEL k",
    "GETEX k",
    "GETEX k PERSIST",
    "GETEX k EX 100000",
    "GETSET k v",
    "GTE k",
    "INCR k",
    "INCRBY k n",
    "KEYS p",
    "MGET k*",
    "MSET k v k v",
    "MSET k v k",
    "MSETNX k v k v",
    "MULTI",
    "MULTI",
    "PERSIST k",
    "PEXPIRE k t e*",
    "PEXPIREAT k f e*",
    "PING v*",
    "PSETEX k t v",
    "PTTL k",
    "SCAN 0 COUNT 1000 MATCH p",
    "SELECT 0",
    "SET k v o*",
    "SET k v o*",
    "SET k v EX",
    "SET k v EX t o*",
    "SET k v PXAT f o*",
    "SETEX k t v",
    "SETNX k v",
    "STRLEN k",
    "TTL k",
    "TYPE k",
    "UNLINK k*",
    "UNWATCH",
    "WATCH k*",
];

/// A time to live that is at least a minute away from the previous thousand, even in milliseconds.
/// With equal ones, the reply to `EXPIRE GT` would depend on the speed of this test.
fn distinct_time() -> u32 {
    thread_local!(static MINUTE: Cell<u32> = const { Cell::new(0) });
    MINUTE.set((MINUTE.get() + 389) % 1009);
    200_000 + 60_000 * MINUTE.get()
}

impl Arbitrary for Call {
    fn arbitrary(g: &mut Gen) -> Self {
        let command = g.choose(COMMANDS).unwrap();
        let mut words = Vec::new();
        for kind in command.split(' ') {
            let (kind, count) = match kind.strip_suffix('*') {
                Some(kind) => (kind, usize::arbitrary(g) % 3),
                None => (kind, 1),
            };
            let choices: &[&str] = match kind {
                "k" => &["a", "b", "c", ""],
                "v" => &["", "1", "x", "-7", "9223372036854775807", " 5", "07"],
                "n" => &[
                    "1",
                    "-1",
                    "0",
                    "9223372036854775807",
                    "-9223372036854775808",
                    "z",
                ],
                "t" => &["#", "#", "-1", "0", "x", "9223372036854775807"],
                // Redis keeps an already expired key until it is accessed.
                "f" => &["4000000000000", "x", "0"],
                "e" => &["NX", "XX", "gt", "LT", "?"],
                "o" => &["NX", "xx", "GET", "KEEPTTL", "?"],
                "p" => &["*", "a*", "?", "[a-b]", "[^a]", "\\a", "", "*b*"],
                word => &[word],
            };
            words.extend((0..count).map(|_| match *g.choose(choices).unwrap() {
                "#" => distinct_time().to_string(),
                word => word.to_owned(),
            }));
        }
        Call {
            client: usize::arbitrary(g) % 2,
            words,
        }
    }

    fn shrink(&self) -> Box<dyn Iterator<Item = Self>> {
        let call = self.clone();
        let shorter = (3..self.words.len()).map(move |at| {
            let mut call = call.clone();
            call.words.remove(at);
            call
        });
        Box::new(shorter)
    }
}

const HELLO: [&[u8]; 2] = [b"HELLO 2\r\n", b"HELLO 3\r\n"];

thread_local! {
    /// The Redis server of this test. It is stored here because a quickcheck property cannot
    /// capture it.
    static REDIS: RefCell<Option<Redis>> = const { RefCell::new(None) };
}

fn connect() -> BufReader<UnixStream> {
    REDIS.with_borrow(|redis| redis.as_ref().unwrap().connect())
}

fn check(name: &str, property: fn(Vec<Call>)) {
    let redis = Redis::start(name);
    if redis.is_some() {
        REDIS.set(redis);
        testkit::seeded::check(100, 60, property);
        REDIS.set(None);
    }
}

/// Sends a command to Redis, and returns the reply.
fn ask(redis: &mut BufReader<UnixStream>, bytes: &[u8]) -> Vec<u8> {
    redis.get_mut().write_all(bytes).unwrap();
    let mut reply = Vec::new();
    read_reply(redis, &mut reply);
    reply
}

#[test]
fn two_clients_get_the_same_replies_as_from_redis() {
    check("two", |calls| {
        let mut member = Member::new();
        let mut ours = [member.connect(), member.connect()];
        let mut theirs = [connect(), connect()];
        ask(&mut theirs[0], b"FLUSHALL\r\n");
        for (client, hello) in HELLO.into_iter().enumerate() {
            member.send(&mut ours[client], hello);
            ask(&mut theirs[client], hello);
        }
        for (index, call) in calls.iter().enumerate() {
            let our_reply = member.send(&mut ours[call.client], &call.bytes());
            let their_reply = ask(&mut theirs[call.client], &call.bytes());
            let our_reply = call.normal(&our_reply);
            let their_reply = call.normal(&their_reply);
            assert_eq!(our_reply, their_reply, "command {index}, {:?}", call.words);
        }
    });
}

/// If commands did not run in order, a read in a pipeline could miss an earlier write, or see a
/// later one.
#[test]
fn a_pipeline_gets_the_same_replies_as_single_commands() {
    check("pipeline", |calls| {
        let mut member = Member::new();
        let mut ours = member.connect();
        let mut theirs = connect();
        ask(&mut theirs, b"FLUSHALL\r\n");
        let bytes: Vec<u8> = calls.iter().flat_map(Call::bytes).collect();
        let our_replies = member.send(&mut ours, &bytes);
        let mut our_replies = BufReader::new(&our_replies[..]);
        for (index, call) in calls.iter().enumerate() {
            let mut our_reply = Vec::new();
            read_reply(&mut our_replies, &mut our_reply);
            let their_reply = ask(&mut theirs, &call.bytes());
            let our_reply = call.normal(&our_reply);
            let their_reply = call.normal(&their_reply);
            assert_eq!(our_reply, their_reply, "command {index}, {:?}", call.words);
        }
    });
}

#[test]
fn lock_scripts_get_the_same_replies_as_from_redis() {
    let Some(redis) = Redis::start("scripts") else {
        return;
    };
    let mut member = Member::new();
    let mut ours = member.connect();
    let mut theirs = redis.connect();
    for (script, _) in LOCKS {
        for state in STATES {
            for words in [
                &state.split(' ').collect::<Vec<_>>()[..],
                &["SCRIPT", "LOAD", script],
                &["EVAL", script, "1", "lock", "me", "90000", "0"],
                &["GET", "lock"],
                &["PERSIST", "lock"],
            ] {
                let command = bulk(words);
                assert_eq!(
                    member.send(&mut ours, &command),
                    ask(&mut theirs, &command),
                    "{state}: {words:?}"
                );
            }
        }
    }
}

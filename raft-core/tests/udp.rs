//! Runs the example `udp` as processes.
//!
//! A busy machine can cause an election at any time, so these tests wait for conditions, and never
//! expect a particular leader or term.

#[path = "../examples/udp.rs"]
mod example;

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::UdpSocket;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_core::message::{Heartbeat, Round};
use raft_core::{Message, Term, wire};
use testkit::{PATIENCE, Ports, Process, wait_for};

/// Set in the processes that run the example.
const RUN_EXAMPLE: &str = "TEST_UDP_EXAMPLE";

#[test]
#[ignore = "other tests run it as a process"]
fn node() {
    if std::env::var_os(RUN_EXAMPLE).is_some() {
        example::main();
    }
}

struct Cluster {
    /// Each process, and the thread that forwards its output.
    running: BTreeMap<u16, (Process, JoinHandle<()>)>,
    /// The term and the leader that each process has printed last.
    views: BTreeMap<u16, (u64, u16)>,
    /// The leader of each term, according to all output so far.
    leaders: BTreeMap<u64, u16>,
    output: (Sender<String>, Receiver<String>),
    folder: PathBuf,
    ports: Ports,
}

impl Cluster {
    fn new() -> Cluster {
        let ports = Ports::claim();
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("udp-{}", ports.base()));
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder).unwrap();
        Cluster {
            running: BTreeMap::new(),
            views: BTreeMap::new(),
            leaders: BTreeMap::new(),
            output: channel(),
            folder,
            ports,
        }
    }

    fn address(&self, id: u16) -> (&'static str, u16) {
        ("127.0.0.1", self.ports.base() + id)
    }

    /// Starts a node once. Returns the term that it has loaded, or its error message.
    fn try_start(&mut self, id: u16) -> Result<u64, String> {
        let mut command = Command::new(std::env::current_exe().unwrap());
        // The harness takes the example's arguments for filters that match no test.
        command.args([id, self.ports.base()].map(|number| number.to_string()));
        command.args(["--exact", "udp::node", "--ignored", "--nocapture", "-q"]);
        command.env(RUN_EXAMPLE, "");
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = Process(command.current_dir(&self.folder).spawn().unwrap());

        let stdout = BufReader::new(process.0.stdout.take().unwrap());
        let lines = stdout.lines().map_while(Result::ok);
        let mut lines = lines.skip_while(|line| !line.starts_with("node"));
        let mut stderr = process.0.stderr.take().unwrap();
        let mut errors = move || {
            let mut text = String::new();
            stderr.read_to_string(&mut text).map(|_| text).unwrap()
        };
        let Some(first) = lines.next() else {
            assert_eq!(process.0.wait().unwrap().code(), Some(1));
            return Err(errors());
        };
        let sender = self.output.0.clone();
        let reader = thread::spawn(move || {
            lines.for_each(|line| _ = sender.send(line));
            for line in errors().lines() {
                let _ = sender.send(line.to_owned());
            }
        });
        self.running.insert(id, (process, reader));
        let term = first.strip_prefix(&format!("node {id} starts in term "));
        Ok(term.expect(&first).parse().unwrap())
    }

    /// Retries while the port is in use, because another test's child process can hold our sockets
    /// between fork and exec.
    fn start(&mut self, id: u16) -> Result<u64, String> {
        wait_for("an attempt succeeds", || match self.try_start(id) {
            Err(error) if error.contains("cannot listen") => None,
            result => Some(result),
        })
    }

    /// Also reads the rest of the process's output, so that none of it is taken for that of a
    /// restart.
    fn kill(&mut self, id: u16) {
        let (process, reader) = self.running.remove(&id).unwrap();
        drop(process);
        reader.join().unwrap();
        while let Ok(line) = self.output.1.try_recv() {
            self.record(&line);
        }
        self.views.remove(&id);
    }

    /// Records a line of output, and checks that no term has two leaders.
    fn record(&mut self, line: &str) {
        println!("{line}");
        let (id, leader, term) = match Vec::from_iter(line.split(' '))[..] {
            ["node", id, "leads", "in", "term", term] => (id, id, term),
            ["node", id, "follows", "node", leader, "in", "term", term] => (id, leader, term),
            ["node", id, "steps", "down"] => {
                self.views.remove(&id.parse().unwrap());
                return;
            }
            _ => panic!("unexpected output: {line}"),
        };
        let term = term.parse().unwrap();
        let leader = leader.parse().unwrap();
        let first = *self.leaders.entry(term).or_insert(leader);
        assert_eq!(first, leader, "two leaders in term {term}");
        self.views.insert(id.parse().unwrap(), (term, leader));
    }

    #[track_caller]
    fn wait_for<T>(&mut self, condition: impl Fn(&Cluster) -> Option<T>) -> T {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(result) = condition(self) {
                return result;
            }
            let patience = deadline.saturating_duration_since(Instant::now());
            let line = self.output.1.recv_timeout(patience).expect("progress");
            self.record(&line);
        }
    }

    /// The term and the leader, if all running nodes agree on them and that leader is running.
    fn agreement(&self) -> Option<(u64, u16)> {
        let mut views = self.running.keys().map(|id| self.views.get(id));
        let view = views.next()??;
        (views.all(|other| other == Some(view)) && self.running.contains_key(&view.1))
            .then_some(*view)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.running.clear();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

#[test]
fn a_killed_leader_is_replaced_and_restarts_as_a_follower() {
    let mut cluster = Cluster::new();
    for id in 1..=3 {
        assert_eq!(cluster.start(id), Ok(0));
    }
    // After an extra election, the restarted node may lead again. Then it is killed again.
    wait_for("an attempt succeeds", || {
        let (old_term, old) = cluster.wait_for(Cluster::agreement);
        cluster.kill(old);
        let (new_term, _) = cluster.wait_for(Cluster::agreement);
        assert!(new_term > old_term);

        let loaded = cluster.start(old).unwrap();
        assert!(loaded >= old_term, "it has forgotten term {old_term}");
        let (term, leader) = cluster.wait_for(Cluster::agreement);
        assert!(term >= new_term);
        (leader != old).then_some(())
    });
}

#[test]
fn a_leader_without_a_majority_says_that_it_steps_down() {
    let mut cluster = Cluster::new();
    for id in 1..=2 {
        cluster.start(id).unwrap();
    }
    let (_, leader) = cluster.wait_for(Cluster::agreement);
    cluster.kill(3 - leader);
    // If it was replaced just before the kill, it follows a dead node instead.
    cluster.wait_for(|cluster| {
        cluster
            .views
            .get(&leader)
            .is_none_or(|view| view.1 != leader)
            .then_some(())
    });
}

#[test]
fn bad_datagrams_are_dropped() {
    let mut cluster = Cluster::new();
    // The test plays node 2, and a stranger.
    let [peer, stranger] = [2, 4].map(|id| {
        wait_for("an attempt succeeds", || {
            UdpSocket::bind(cluster.address(id)).ok()
        })
    });
    cluster.start(1).unwrap();
    let heartbeat = |term| {
        let message = Message::Heartbeat(Heartbeat {
            term: Term(term),
            round: Round(1),
            lease: Duration::ZERO,
        });
        wire::encode(&message, &mut [0; wire::MAX_LEN]).to_vec()
    };
    stranger.send_to(&heartbeat(9), cluster.address(1)).unwrap();
    let too_long = [heartbeat(8), vec![0]].concat();
    for bytes in [&[][..], &[0xff; 2000], &too_long, &heartbeat(7)] {
        peer.send_to(bytes, cluster.address(1)).unwrap();
    }
    assert_eq!(
        cluster.wait_for(|cluster| cluster.views.get(&1).copied()),
        (7, 2)
    );
}

#[test]
fn a_damaged_or_missing_state_is_not_a_first_start() {
    let mut cluster = Cluster::new();
    cluster.start(1).unwrap();
    cluster.kill(1);
    let (_, port) = cluster.address(1);
    let file = cluster.folder.join(format!("udp-{port}/state"));
    let mut other_term = fs::read(&file).unwrap();
    other_term[0] ^= 1;
    for bytes in [other_term, Vec::new(), vec![0; 4]] {
        fs::write(&file, bytes).unwrap();
        let error = cluster.start(1).unwrap_err();
        assert!(error.contains("its state is damaged"), "{error}");
    }
    fs::remove_file(&file).unwrap();
    let error = cluster.start(1).unwrap_err();
    assert!(error.contains("its state is unreadable"), "{error}");
}

#[test]
fn a_bad_id_and_a_port_in_use_are_reported() {
    let mut cluster = Cluster::new();
    for id in [0, 100] {
        let error = cluster.try_start(id).unwrap_err();
        assert!(error.contains("ID is from 1 to "), "{error}");
    }
    cluster.start(1).unwrap();
    let error = cluster.try_start(1).unwrap_err();
    assert!(error.contains("cannot listen on 127.0.0.1:"), "{error}");
}

//! Starts the three processes, and measures them.

use std::io::{BufRead, BufReader, Write};
use std::net::UdpSocket;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

pub(crate) struct Cluster {
    members: Vec<Member>,
    map: String,
    addresses: [String; 3],
    root: tempfile::TempDir,
    /// The member on which the client writes. It led when the latest measurement began.
    pub(crate) leader: usize,
    /// The entry of the latest requested comparison.
    pub(crate) requested: u64,
}

struct Member {
    process: Child,
    replies: BufReader<ChildStdout>,
    /// The resident memory in MB with the complete state, before this process has made any copy of
    /// it.
    steady: f64,
}

impl Member {
    fn megabytes(&self, field: &str) -> f64 {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let line = status.lines().find(|line| line.starts_with(field)).unwrap();
        line.split_whitespace()
            .nth(1)
            .unwrap()
            .parse::<f64>()
            .unwrap()
            * 1024.0
            / 1e6
    }

    fn kill(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(crate) fn until(seconds: u64, mut holds: impl FnMut() -> bool) -> bool {
    let began = Instant::now();
    while !holds() {
        if began.elapsed().as_secs() >= seconds {
            return false;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    true
}

impl Cluster {
    pub(crate) fn start(map: &str, objects: u64) -> Cluster {
        let addresses = [1, 2, 3].map(|id| {
            UdpSocket::bind(format!("127.35.0.{id}:0"))
                .unwrap()
                .local_addr()
                .unwrap()
                .to_string()
        });
        let root = tempfile::tempdir().unwrap();
        let mut cluster = Cluster {
            members: Vec::new(),
            map: map.into(),
            addresses,
            root,
            leader: 0,
            requested: 0,
        };
        cluster.members = (0..3)
            .map(|member| cluster.spawn(member, "never"))
            .collect();
        cluster.find_leader();
        cluster.ask(cluster.leader, &format!("fill {objects}"));
        for member in 0..3 {
            assert_eq!(cluster.ask(member, "read"), objects);
            cluster.members[member].steady = cluster.members[member].megabytes("VmRSS");
        }
        println!(
            "{map}, {objects} objects: {:.0} MB",
            cluster.members[cluster.leader].steady
        );
        cluster
    }

    fn spawn(&self, member: usize, schedule: &str) -> Member {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["member", &self.map, &member.to_string(), schedule]);
        command
            .arg(self.root.path().join(member.to_string()))
            .args(&self.addresses);
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Member {
            replies: BufReader::new(process.stdout.take().unwrap()),
            process,
            steady: 0.0,
        }
    }

    pub(crate) fn ask(&mut self, member: usize, order: &str) -> u64 {
        let member = &mut self.members[member];
        let mut reply = String::new();
        writeln!(member.process.stdin.as_ref().unwrap(), "{order}").unwrap();
        member.replies.read_line(&mut reply).unwrap();
        reply
            .trim()
            .parse()
            .unwrap_or_else(|_| panic!("no reply to `{order}`"))
    }

    fn find_leader(&mut self) {
        let is_found = until(60, || {
            (0..3)
                .find(|member| self.ask(*member, "leads") == 1)
                .map(|member| self.leader = member)
                .is_some()
        });
        assert!(is_found, "no leader");
    }

    pub(crate) fn follower(&self) -> usize {
        (self.leader + 1) % 3
    }

    pub(crate) fn last_comparison(&mut self, member: usize) -> u64 {
        self.ask(member, "comparison-index")
    }

    pub(crate) fn restart(&mut self, member: usize, schedule: &str) {
        self.members[member].kill();
        let began = Instant::now();
        self.members[member] = self.spawn(member, schedule);
        self.ask(member, "read");
        let took = began.elapsed();
        let steady = self.members[member].megabytes("VmRSS");
        self.members[member].steady = steady;
        let files = std::fs::read_dir(self.root.path().join(format!("{member}/snapshots")))
            .unwrap()
            .filter_map(|entry| entry.ok()?.metadata().ok());
        let largest = files.map(|metadata| metadata.len()).max().unwrap_or(0) / 1_000_000;
        println!("restart to first read: {took:.2?}, {steady:.0} MB, snapshot {largest} MB");
    }

    /// Prints the longest gap between two writes during `work`. Memory is listed for the leader and
    /// then the followers.
    pub(crate) fn during(&mut self, name: &str, work: impl FnOnce(&mut Cluster)) {
        self.find_leader();
        for member in &self.members {
            // This resets the peak.
            std::fs::write(format!("/proc/{}/clear_refs", member.process.id()), "5").unwrap();
        }
        self.ask(self.leader, "write");
        let began = Instant::now();
        work(self);
        let took = began.elapsed();
        // Include whatever is freed or deleted afterwards.
        std::thread::sleep(Duration::from_secs(1));
        let gap = Duration::from_micros(self.ask(self.leader, "pause"));
        let note = if self.ask(self.leader, "leads") == 1 {
            ""
        } else {
            ", the leader has changed"
        };
        let members = [0, 1, 2].map(|offset| &self.members[(self.leader + offset) % 3]);
        let [peak, after] = ["VmHWM", "VmRSS"]
            .map(|field| members.map(|member| member.megabytes(field) / member.steady));
        println!(
            "{name}: gap {} ms, took {took:.1?}, peak {peak:.2?}, afterwards {after:.2?}{note}",
            gap.as_millis()
        );
    }
}

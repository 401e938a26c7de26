//! Runs the manual's HTTP service as printed, in three processes. It uses no SQLite, but only this
//! workspace builds axum.

use std::net::{Ipv4Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::{env, fs};

use raft_driver_mio::Keyring;
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::{Client, NODES, until};

// This is never compiled as a module. Declaring it makes `cargo fmt` check the manual's code.
#[cfg(any())]
mod program;

/// Set in the processes that run the service, to its arguments.
const RUN_SERVICE: &str = "TEST_MANUAL_SERVICE";

mod printed {
    include!("program.rs");

    #[test]
    #[ignore = "another test runs it as a process"]
    fn process() -> Result<(), Box<dyn Error>> {
        // `main` would see the arguments of the test harness.
        let _ = main;
        let words = |it: String| Vec::from_iter(it.lines().map(str::to_owned));
        std::env::var(super::RUN_SERVICE).map_or(Ok(()), |it| serve(&words(it)))
    }
}

struct Process(Child);

impl Process {
    fn start(root: &Path, host: Ipv4Addr, id: u16, changes: &[(&str, &str)]) -> Process {
        let address = |id: u16| format!("{host}:{}", 7500 + id);
        let peers = NODES.map(|id| format!("{id}={}", address(id)));
        let child = Command::new(env::current_exe().unwrap())
            .args(["--ignored", "--exact", "service::printed::process"])
            .envs([
                (RUN_SERVICE, ""),
                ("RAFT_KEY_FILE", "key"),
                ("BACKUP_DIR", "."),
            ])
            .envs(["RAFT_ID", "RAFT_STATE_DIR"].map(|name| (name, id.to_string())))
            .envs(["RAFT_LISTEN", "HTTP"].map(|name| (name, address(id))))
            .env("RAFT_PEER", peers.join(","))
            .envs(changes.iter().copied())
            .current_dir(root)
            .stdout(Stdio::null())
            .spawn();
        Process(child.unwrap())
    }

    fn stop(mut self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
        assert!(until(|| self.0.try_wait().unwrap()).success());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = (self.0.kill(), self.0.wait());
    }
}

/// Waits for `N` backups of node 1, and returns them by date.
fn backups<const N: usize>(folder: &Path) -> [PathBuf; N] {
    until(|| {
        let mut paths = Vec::from_iter(fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()));
        paths.retain(|it| it.to_string_lossy().ends_with("Z-1.backup"));
        paths.sort();
        paths.try_into().ok()
    })
}

#[test]
fn the_manual_shows_the_tested_code() {
    let chapter = include_str!("../../../docs/manual/service.md");
    let code = include_str!("program.rs");
    assert!(chapter.contains(&format!("```rust,ignore\n{code}```")));
}

#[test]
fn the_service_becomes_ready_serves_takes_backups_and_stops_in_order() {
    // As in `Cluster`, this port makes the loopback address unique.
    let claim = UdpSocket::bind("127.0.0.1:0").unwrap();
    let [high, low] = claim.local_addr().unwrap().port().to_be_bytes();
    let client = Client(Ipv4Addr::new(127, high, low, 1));
    let root = tempfile::tempdir().unwrap();
    Keyring::write_new(&root.path().join("key")).unwrap();
    let start = |id| Process::start(root.path(), client.0, id, &[]);
    let get = |id, path| until(|| client.call(id, path, "").ok());
    let await_readiness = |id, code| until(|| (get(id, "/readyz").0 == code).then_some(()));
    let visit = |id| client.call(id, "/visits/home", "{}").unwrap();

    let first = start(1);
    assert_eq!(get(1, "/readyz").0, 503);
    let [second, third] = [2, 3].map(start);
    NODES.into_iter().for_each(|id| await_readiness(id, 200));
    let [empty] = backups(root.path());
    let clock = || std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let taken = clock();
    assert_eq!(visit(1), (200, "1".into()));
    assert_eq!(get(2, "/visits/home"), (200, "1".into()));
    assert!(get(3, "/metrics").1.contains("raft_term"));

    first.stop(Signal::TERM);
    assert_eq!(visit(2), (200, "2".into()));
    until(|| (clock() > taken).then_some(()));
    let first = start(1);
    let [_, latest] = backups(root.path());
    for (id, backup, count) in [(4, empty, "0"), (5, latest, "2")] {
        let args = format!("restore\n{}", backup.display());
        let alone = [
            (RUN_SERVICE, &*args),
            ("RAFT_CLUSTER", "restored"),
            ("RAFT_PEER", ""),
            ("RAFT_ALONE", "true"),
        ];
        let _restored = Process::start(root.path(), client.0, id, &alone);
        assert_eq!(get(id, "/visits/home"), (200, count.into()));
    }

    second.stop(Signal::INT);
    third.stop(Signal::TERM);
    await_readiness(1, 503);
    first.stop(Signal::TERM);
}

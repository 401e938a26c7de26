//! Data directories and backups that the released binaries wrote (`.ci/freeze`).

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;

use raft_driver_mio::raft_core::{NodeId, Term};

use super::{
    ALL, Release, V0_1_0, V0_1_2, V0_1_3, V0_1_4, V0_1_5, V0_1_6, V0_1_7, V0_1_8, V0_2_0, since,
};
use crate::common::hosts::{Hosts, Node, leader, raft, said};
use crate::common::{PATIENCE, directory, wait_until};

/// Starts a member. `--peer` replaces every address in the log by an address of this test.
fn start(hosts: &Hosts, id: u64) -> Node {
    let kv = format!("--kv={}", hosts.address(id));
    let node = hosts.start(id, &[&kv, "--election-timeout=1s"]);
    node.wait_for_log("kv_ready");
    node
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn of(hosts: &Hosts, id: u64) -> Client {
        let socket = TcpStream::connect(hosts.address(id)).expect("a server");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Client(BufReader::new(socket))
    }

    /// The raw response, escaped as in `answers.tsv`.
    fn ask(&mut self, command: &str) -> String {
        let line = format!("{command}\r\n");
        self.0.get_mut().write_all(line.as_bytes()).expect("sent");
        let mut response = Vec::new();
        let mut parts = 1;
        while parts > 0 {
            let mut line = String::new();
            self.0.read_line(&mut line).expect("a response");
            response.extend(line.bytes());
            match (&line[..1], line[1..].trim_end().parse::<u64>()) {
                ("*", Ok(count)) => parts += count,
                ("$", Ok(length)) => {
                    let mut value = self.0.by_ref().take(length + 2);
                    value.read_to_end(&mut response).expect("a value");
                }
                _ => {}
            }
            parts -= 1;
        }
        response.escape_ascii().to_string()
    }
}

fn run(hosts: &Hosts, id: u64, arguments: &[&str], file: &Path) {
    let (status, _, error) = said(raft(arguments).args(["--kv", &hosts.address(id)]).arg(file));
    assert_eq!(status, Some(0), "{error}");
}

fn assert_same_backup(hosts: &Hosts, id: u64, old: &str) {
    let file = hosts.dir.path().join("backup");
    // One of the stored clusters is in the middle of a restore.
    run(hosts, id, &["backup", "--force"], &file);
    let new = fs::read_to_string(&file).expect("a backup");
    // The last line has the checksum and the term.
    let entries = |text: &str| -> Vec<serde_json::Value> {
        let lines = text.lines().rev().skip(1);
        lines
            .map(|line| serde_json::from_str(line).expect("JSON"))
            .collect()
    };
    let [mut new, mut old] = [new.as_str(), old].map(entries);
    // A date follows from the remaining lifetime, which has not run down while the cluster was
    // stored.
    for (new, old) in new.iter_mut().zip(&mut old) {
        // Releases before 0.1.5 name no cluster, and a restore changes it.
        for entry in [&mut *new, &mut *old] {
            entry.as_object_mut().expect("an object").remove("cluster");
        }
        let [new, old] = [new, old].map(|value| value["expires"].take().as_u64());
        assert!(new.is_some() == old.is_some() && new >= old, "{new:?}");
    }
    assert!(new == old, "the backup of member {id} differs");
}

/// Compares all keys with their values, expiries and indexes, the change history, and the results
/// of `RAFT ONCE`.
pub(super) fn assert_whole(hosts: &Hosts, id: u64, release: Release, name: &str) {
    let mut client = Client::of(hosts, id);
    let responses = release.text(&format!("{name}/answers.tsv"));
    for line in responses.lines() {
        let (command, response) = line.split_once('\t').expect("two columns");
        assert_eq!(client.ask(command), response, "member {id}: {command}");
    }
    // It was set to 4,000,000,000 seconds, and the cluster's time stood still since.
    let left = client.ask("TTL a:expires");
    let left: u64 = left[1..left.len() - 4].parse().expect("a number");
    assert!((3_999_990_000..=4_000_000_000).contains(&left), "{left}");
    assert_same_backup(hosts, id, &release.text(&format!("{name}/backup.jsonl")));
}

/// `ever` is the highest id that was a member.
fn opens_whole(release: Release, name: &str, ever: u64, voters: &[u64]) {
    let hosts = Hosts::new(ever);
    for id in voters {
        release.unpack(&format!("{name}/{id}"), &hosts.state_dir(*id));
    }
    // The second start reads old and new entries in one log.
    for is_second in [false, true] {
        let nodes: Vec<Node> = voters.iter().map(|id| start(&hosts, *id)).collect();
        for node in &nodes {
            assert_whole(&hosts, node.id, release, name);
            let status = node.status().expect("a status");
            assert!(status.term > Term(1), "the stored term is kept");
            if release != V0_1_0 {
                let info = Client::of(&hosts, node.id).ask("INFO server");
                assert!(info.contains(r"store_version:2\r\n"), "{info}");
            }
            let members = status.log.expect("a log").members;
            assert!(members.iter().all(|member| member.votes));
            let ids: Vec<u64> = members.iter().map(|member| member.id.0).collect();
            assert_eq!(ids, voters);
        }
        if is_second {
            let id = leader(&nodes);
            assert_eq!(Client::of(&hosts, id).ask("INCR a:count"), r":10\r\n");
            for removed in (1..=ever).filter(|id| !voters.contains(id)) {
                // An id that was never a member would be rejected.
                let (code, _, error) = hosts.ask(id, &["remove", &removed.to_string()]);
                assert_eq!(code, Some(0), "{error}");
            }
        }
    }
}

#[test]
fn a_log_opens_whole() {
    opens_whole(V0_2_0, "log", 1, &[1]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_logs_of_all_releases_open_whole_in_ci() {
    for release in &ALL {
        opens_whole(*release, "log", 1, &[1]);
    }
}

#[test]
fn a_snapshot_and_the_log_after_it_open_whole() {
    opens_whole(V0_2_0, "snapshot", 2, &[1]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_snapshots_of_all_releases_open_whole_in_ci() {
    for release in &ALL {
        opens_whole(*release, "snapshot", 2, &[1]);
    }
}

/// Member 4 received a snapshot when it replaced 1. In 0.1.0, member 2 took a snapshot and 3 has
/// only its log.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_cluster_with_changed_members_opens_whole_in_ci() {
    for release in &ALL {
        opens_whole(*release, "members", 4, &[2, 3, 4]);
    }
}

/// Member 2 was wiped and has rejoined, so it is in its second incarnation.
#[test]
fn a_cluster_with_a_healed_member_opens_whole() {
    opens_whole(V0_2_0, "healed", 3, &[1, 2, 3]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_healed_clusters_of_all_releases_open_whole_in_ci() {
    for release in &ALL[1..] {
        opens_whole(*release, "healed", 3, &[1, 2, 3]);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_backup_is_restored_and_written_again_with_the_same_lines_in_ci() {
    for release in ALL {
        let hosts = Hosts::new(1);
        let backup = hosts.dir.path().join("released.jsonl");
        release.unpack_file("snapshot/backup.jsonl", &backup);
        let node = start(&hosts, 1);
        run(&hosts, 1, &["restore"], &backup);
        assert!(node.status().expect("a status").term > Term(1_000_000));
        assert_same_backup(&hosts, 1, &release.text("snapshot/backup.jsonl"));
    }
}

/// `raft verify` would report a file `disk` that it cannot find or read.
#[test]
fn stored_directories_and_backups_pass_verification() {
    let verify = |path: &Path| {
        let (status, text, error) = said(raft(["verify"]).arg(path));
        assert_eq!(status, Some(0), "{text}{error}");
        assert!(
            text.contains("intact") && !text.contains("except"),
            "{text}"
        );
    };
    for release in since(V0_1_2) {
        for name in ["log/1", "snapshot/1", "members/4", "healed/2", "marks/5"] {
            let hosts = Hosts::new(1);
            release.unpack(name, &hosts.state_dir(1));
            verify(&hosts.state_dir(1));
        }
        let folder = directory();
        let backup = folder.path().join("backup.jsonl");
        release.unpack_file("snapshot/backup.jsonl", &backup);
        verify(&backup);
    }
}

/// Member 3 ran on after the copy was taken. There is no leader, so the counters in the files
/// `disk` are the only evidence.
#[test]
fn an_old_copy_is_recognized_by_the_stored_counters() {
    for release in since(V0_1_2) {
        let hosts = Hosts::new(5);
        release.unpack("marks/1", &hosts.state_dir(1));
        release.unpack("marks/old-copy-of-3", &hosts.state_dir(3));
        let _peer = start(&hosts, 1);
        let old_copy = hosts.start(3, &["--election-timeout=1s"]);
        old_copy.wait_for_log("a peer has seen it in a later state");
    }
}

/// One value in the snapshot of member 3 was altered. Each member runs alone, so that no new
/// comparison can find that.
#[test]
fn a_stored_difference_is_reported() {
    for (release, id) in [
        (V0_1_3, 1),
        (V0_1_3, 3),
        (V0_1_4, 1),
        (V0_1_4, 3),
        (V0_1_5, 3),
        // Its report has the fingerprints of protocol level 6.
        (V0_1_6, 3),
        (V0_1_7, 3),
        (V0_1_8, 3),
        (V0_2_0, 3),
    ] {
        let hosts = Hosts::new(3);
        release.unpack(&format!("differences/{id}"), &hosts.state_dir(id));
        let status = start(&hosts, id).status().expect("a status");
        assert_eq!(status.log.expect("a log").differing, [NodeId(3)]);
    }
}

/// Both directories hold the same report, which names member 3.
#[test]
fn verify_and_recover_say_that_a_state_differs() {
    for id in [1, 3] {
        let hosts = Hosts::new(3);
        let directory = hosts.state_dir(id);
        V0_1_4.unpack(&format!("differences/{id}"), &directory);
        let (status, text, _) = said(raft(["verify"]).arg(&directory));
        assert_eq!(status, Some(0), "{text}");
        let result = text.lines().last().expect("a result");
        assert_eq!(result.contains("state differs"), id == 3, "{text}");
        let (status, text, _) = hosts.ask(id, &["recover", "--yes"]);
        assert_eq!(status, Some(0), "{text}");
        assert_eq!(text.contains("this node differs"), id == 3, "{text}");
    }
}

#[test]
fn the_marks_of_a_rehearsal_and_of_a_pause_are_read() {
    for release in since(V0_1_5) {
        let hosts = Hosts::new(1);
        release.unpack("paused-rehearsal/1", &hosts.state_dir(1));
        let node = start(&hosts, 1);
        let status = node.status().expect("a status");
        assert!(status.paused && status.log.expect("a log").rehearsal);
        assert_eq!(hosts.ask(1, &["resume"]).0, Some(0));
        assert_whole(&hosts, 1, release, "paused-rehearsal");
    }
}

#[test]
fn the_mark_of_an_interrupted_restore_is_read() {
    for release in since(V0_1_6) {
        let hosts = Hosts::new(1);
        release.unpack("interrupted-restore/1", &hosts.state_dir(1));
        let node = start(&hosts, 1);
        wait_until("the member reports the restore", || {
            node.status().expect("a status").restoring
        });
        assert_whole(&hosts, 1, release, "interrupted-restore");
    }
}

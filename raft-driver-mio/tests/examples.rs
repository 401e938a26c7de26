//! Runs the examples as a user would: three processes, with page names on standard input.
#![cfg(feature = "replication")]

#[path = "../examples/database.rs"]
mod database;
#[path = "../examples/visits.rs"]
mod visits;

use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use tempfile::TempDir;

use crate::common::Subnet;

/// Passes the example's name and the node id to a member process.
const MEMBER: &str = "TEST_MEMBER";
/// Its address.
const HOST: &str = "TEST_HOST";

/// The entry point of the member processes that other tests start. Run as an ordinary test, it does nothing.
#[test]
fn member() {
    let (Ok(member), Ok(host)) = (std::env::var(MEMBER), std::env::var(HOST)) else {
        return;
    };
    let (example, id) = member.split_once('-').expect("a number");
    let (id, host) = (
        id.parse().expect("a number"),
        host.parse().expect("an address"),
    );
    let ended = match example {
        "visits" => visits::run(id, host),
        _ => database::run(id, host),
    };
    ended.expect("no error");
}

struct Member {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Member {
    fn start(example: &str, id: u64, subnet: &Subnet, directory: &Path) -> Member {
        let mut command = Command::new(std::env::current_exe().expect("a path"));
        command
            .args(["--exact", "examples::member", "--nocapture"])
            .env(MEMBER, format!("{example}-{id}"))
            .env(HOST, subnet.host(1).to_string())
            .current_dir(directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut process = command.spawn().expect("it runs");
        let output = BufReader::new(process.stdout.take().expect("a pipe"));
        Member { process, output }
    }

    /// Enters a page name, and returns the response.
    fn visit(&mut self, page: &str) -> String {
        let input = self.process.stdin.as_mut().expect("a pipe");
        writeln!(input, "{page}").expect("a reader");
        let mut lines = self.output.by_ref().lines().map_while(Result::ok);
        let response = lines.find(|line| line.starts_with(page));
        response.expect("a response")
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // As `kill -9` does.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn start_all(example: &str, subnet: &Subnet, directory: &TempDir) -> Vec<Member> {
    let start = |id| Member::start(example, id, subnet, directory.path());
    (1..=3).map(start).collect()
}

#[test]
fn three_members_count_visits() {
    let subnet = Subnet::claim();
    let directory = TempDir::new().expect("a directory");
    let mut members = start_all("visits", &subnet, &directory);
    assert!(
        members[0]
            .visit("home")
            .contains("has 1 visits. There are 1 pages")
    );
    assert!(members[1].visit("home").contains("has 2 visits"));
    drop(members.remove(2));
    assert!(
        members[0]
            .visit("news")
            .contains("has 1 visits. There are 2 pages")
    );
}

#[test]
fn a_database_survives_the_death_of_all_members() {
    let subnet = Subnet::claim();
    let directory = TempDir::new().expect("a directory");
    for start in 0..3 {
        let mut members = start_all("database", &subnet, &directory);
        for count in 1..=20 {
            let (count, member) = (start * 20 + count, &mut members[count % 3]);
            // A command that ran twice, or was lost, changes the count.
            assert_eq!(member.visit("home"), format!("home has {count} visits"));
        }
    }
}

//! Runs the examples as a user would: three processes, with page names on standard input.
#![cfg(feature = "replication")]

#[path = "../../examples/database.rs"]
mod database;
mod storage;
#[path = "../../examples/visits.rs"]
mod visits;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use raft_driver_mio::raft_core::{LogIndex, NodeId, Term};
use raft_driver_mio::raft_replica::{At, Database, OnDisk};
use raft_driver_mio::{Settings, Start, replicate};
use tempfile::TempDir;

use crate::common::{Lines, Ports, Process, child_test, directory, options};
use database::Command::Visit;

/// Passes the example's name and the node id to a member process.
const MEMBER: &str = "TEST_MEMBER";
/// Passes the number to which it adds its id to get its port.
const BASE_PORT: &str = "TEST_BASE_PORT";

/// The entry point of the member processes that other tests start. Run as an ordinary test, it does
/// nothing.
#[test]
fn member() {
    let (Ok(member), Ok(base)) = (std::env::var(MEMBER), std::env::var(BASE_PORT)) else {
        return;
    };
    let (example, id) = member.split_once('-').expect("a number");
    let id = id.parse().expect("a number");
    let base = base.parse().expect("a port");
    let ended = match example {
        "visits" => visits::run(id, base, options()),
        "storage" => storage::run(id, base),
        _ => database::run(id, base, options()),
    };
    ended.expect("no error");
}

struct Member {
    process: Process,
    output: Lines,
}

impl Member {
    fn start(example: &str, id: u64, ports: &Ports, directory: &Path) -> Member {
        let mut command = child_test("examples::member");
        command
            .env(MEMBER, format!("{example}-{id}"))
            .env(BASE_PORT, ports.base().to_string())
            .current_dir(directory);
        let (process, output) = Process::interactive(&mut command);
        Member { process, output }
    }

    /// Enters a page name, and returns the response.
    fn visit(&mut self, page: &str) -> String {
        self.process.tell(page);
        let mut lines = std::iter::from_fn(|| self.output.next());
        let response = lines.find(|line| line.starts_with(page));
        response.expect("a response")
    }
}

fn start_all(example: &str, ports: &Ports, directory: &TempDir) -> Vec<Member> {
    let start = |id| Member::start(example, id, ports, directory.path());
    (1..=3).map(start).collect()
}

#[test]
fn three_members_count_visits() {
    let ports = Ports::claim();
    let directory = directory();
    let mut members = start_all("visits", &ports, &directory);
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

/// Visits a page 20 times, through all members. A command that ran twice, or was lost, changes the
/// count.
fn count_on(members: &mut [Member], count: &mut usize) {
    for _ in 0..20 {
        *count += 1;
        let response = members[*count % 3].visit("home");
        assert_eq!(response, format!("home has {count} visits"));
    }
}

fn survives_the_death_of_all_members(example: &str) {
    let ports = Ports::claim();
    let mut count = 0;
    let directory = directory();
    for _ in 0..3 {
        count_on(&mut start_all(example, &ports, &directory), &mut count);
    }
}

#[test]
fn a_database_survives_the_death_of_all_members() {
    survives_the_death_of_all_members("database");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_storage_survives_the_death_of_all_members_in_ci() {
    survives_the_death_of_all_members("storage");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn members_switch_from_a_storage_to_a_database_one_at_a_time_in_ci() {
    let ports = Ports::claim();
    let mut count = 0;
    let directory = directory();
    let mut members = start_all("storage", &ports, &directory);
    count_on(&mut members, &mut count);
    for id in 1..=3 {
        drop(members.remove(0));
        members.push(Member::start("database", id, &ports, directory.path()));
        count_on(&mut members, &mut count);
    }
    drop(members.remove(0));
    let file = directory.path().join("database-1/visits.redb");
    std::fs::remove_file(file).expect("the database");
    members.push(Member::start("database", 1, &ports, directory.path()));
    count_on(&mut members, &mut count);
}

struct Place(TempDir);

impl Default for Place {
    fn default() -> Place {
        Place(directory())
    }
}

fn open(place: &mut Place) -> database::Visits {
    database::Visits::open(&place.0.path().join("visits.redb")).expect("a database")
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_example_keeps_the_rules_of_a_database_in_ci() {
    let visit = |random: &mut raft_driver_sim::Random| Visit(format!("page {}", random.below(5)));
    raft_driver_sim::check_database(open, visit, 0..1).expect("no broken rule");
}

#[test]
fn a_member_keeps_no_copy_of_its_database() {
    const PAGE: usize = 10_000;
    const MAX_LOG: u64 = 1 << 18;
    let ports = Ports::claim();
    let mut place = Place::default();
    let dir = place.0.path().join("raft");
    let address = ([127, 0, 0, 1], ports.base() + 1);
    let mut settings =
        Settings::new("copy", NodeId(1), SocketAddr::from(address), &dir).with_start(Start::Found);
    settings.alone = true;
    settings.max_log = MAX_LOG;
    let index = LogIndex(0);
    let term = Term(0);
    let time = Duration::ZERO;
    let at = At {
        index,
        term,
        time,
        seed: 0,
        version: 1,
    };
    let mut initial = open(&mut place);
    initial
        .apply(Visit("x".repeat(10 * PAGE)), &at)
        .expect("a disk");
    initial.commit(&BTreeMap::new()).expect("a disk");
    let visits = replicate(settings, OnDisk::new(initial)).expect("a member");
    visits.read(|_| ()).expect("a leader");
    let sizes = |folder| {
        let files = dir.join(folder).read_dir().expect("a folder").flatten();
        files
            .filter_map(|entry| Some(entry.metadata().ok()?.len()))
            .collect::<Vec<_>>()
    };
    let mut pages = (0..).map(|page| Visit(format!("{page:0PAGE$}")));
    while sizes("snapshots").iter().all(|size| *size == 0) {
        visits
            .propose(pages.next().expect("a page"))
            .expect("a leader");
    }
    visits.abort();
    visits.join().expect("no error");
    // The initial state would be in the file `founding`.
    for folder in ["", "snapshots"] {
        let sizes = sizes(folder);
        assert!(
            sizes.iter().all(|size| *size < 5 * PAGE as u64),
            "{sizes:?}"
        );
    }
}

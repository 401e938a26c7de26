//! What an application learns when its state machine panics or hangs, or when its calls fail.

use std::io::{self, Read, Write};
use std::process::Stdio;
use std::time::Duration;

use raft_driver_mio::raft_replica::{At, CommandError, Refusal, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Replicated, Start, replicate};

use super::{Visits, three};
use crate::common::cluster::Cluster;
use crate::common::lines::Lines;
use crate::common::wait_until;

/// Set in the process whose log is tested.
const RUN_MEMBER: &str = "TEST_FRAGILE_MEMBER";

/// Panics in the method that the latest command has named. The command `hang` waits for a line of
/// input, and then panics.
#[derive(Default)]
struct Fragile(String);

impl Fragile {
    fn pass(&self, method: &str) {
        assert!(self.0 != method, "a planted bug");
    }
}

impl StateMachine for Fragile {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, command: String, _: &At) {
        self.0 = command;
        if self.0 == "hang" {
            io::stdin().read_line(&mut String::new()).expect("a line");
            self.pass("hang");
        }
        self.pass("apply");
    }

    fn alarm(&self) -> Option<(Duration, String)> {
        self.pass("alarm");
        None
    }

    fn size_hint(&self) -> Option<u64> {
        self.pass("size_hint");
        None
    }
}

impl Storage for Fragile {
    fn image(&self) -> io::Result<WriteImage> {
        self.pass("image");
        Ok(Box::new(|_| Ok(())))
    }

    fn save(&mut self, _: &[u8]) -> io::Result<bool> {
        self.pass("save");
        Ok(false)
    }

    fn restore(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(false))
    }
}

fn fragile() -> (Cluster, Replicated<Fragile>) {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = replicate(cluster.members[0].settings(true), Fragile::default());
    (cluster, member.expect("a member"))
}

#[test]
fn a_panic_names_the_method_and_its_message() {
    for method in ["apply", "alarm", "size_hint", "save", "image"] {
        let (_cluster, member) = fragile();
        // The result is withheld if a replay would fail at its entry.
        let result = member.propose(method.to_owned());
        assert_eq!(
            result.is_ok(),
            ["save", "image"].contains(&method),
            "{method}"
        );
        if method == "image" {
            assert!(member.compact().is_err());
        }
        wait_until("the member fails", || member.failure().is_some());
        let error = member.join().expect_err("a panic").to_string();
        let is_named = error.contains(&format!("panicked in `{method}`"));
        assert!(is_named && error.contains("(a planted bug)"), "{error}");
        assert!(member.diagnosis().ends_with(&error));
    }
}

#[test]
fn a_timeout_points_to_the_diagnosis_which_names_a_missing_initial_member() {
    let cluster = Cluster::bind(3, "127.0.0.1").expect("the loopback");
    let members = [0, 1].map(|index| {
        let settings = cluster.members[index].settings(false);
        replicate(settings.with_start(Start::Auto), Visits::default()).expect("a member")
    });
    let proposal = members[0].proposal("home".to_owned());
    let error = proposal.wait(Duration::ZERO).expect_err("no leader");
    assert_eq!(error, CommandError::Refused(Refusal::NoLeader));
    for error in [error, CommandError::Unknown(None)] {
        assert!(error.to_string().contains("Handle::diagnosis"));
    }
    wait_until("node 3 is named", || {
        members[0].diagnosis().contains("node 3")
    });
}

#[test]
fn a_closure_that_blocks_the_state_machine_is_named_until_it_returns() {
    let (_cluster, members) = three();
    let is_named = || members[0].diagnosis().contains("a closure of `read`");
    let read = members[0].read(|_| {
        assert_eq!(members[1].propose("home".to_owned()), Ok(1));
        wait_until("the closure is named", is_named);
    });
    assert_eq!(read, Ok(()));
    wait_until("it has resumed", || !is_named());
}

#[test]
#[ignore = "another test runs it as a process"]
fn member_that_hangs_and_panics() {
    if std::env::var_os(RUN_MEMBER).is_some() {
        tracing_subscriber::fmt().with_writer(io::stderr).init();
        let (_cluster, member) = fragile();
        let _proposal = member.try_propose("hang".to_owned());
        wait_until("it stops", || member.latest().stopped);
    }
}

/// A subscriber for the node's threads is global, so the member runs in a process of its own.
#[test]
fn a_hang_and_a_fatal_error_are_logged_with_their_entry() {
    let name = "node::replicated::failures::member_that_hangs_and_panics";
    let mut command = testkit::child_test(name);
    command.env(RUN_MEMBER, "1").stdout(Stdio::null());
    command.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut process = command.spawn().expect("it runs");
    let log = Lines::of(process.stderr.take().expect("a pipe"));
    let busy = log.find(&["WARN", "state_machine_busy", "call=\"apply\""]);
    let entry = busy.split(' ').find_map(|word| word.strip_prefix("entry="));
    writeln!(process.stdin.take().expect("a pipe")).expect("a reader");
    let error = format!("at entry {} (a planted bug)", entry.expect("an entry"));
    log.find(&["ERROR", "node_failed", &error]);
    assert!(process.wait().expect("it ends").success());
    assert_eq!(log.text().matches("state_machine_busy").count(), 1);
}

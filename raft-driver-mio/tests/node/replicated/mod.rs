//! Commands and reads in a healthy cluster.

mod backup;
mod carriers;
mod failures;
mod initial_state;
mod kinds;
mod nested;
mod replay_backup;
mod slow;

use std::io::{self, Read};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use raft_driver_mio::error::CompactError;
use raft_driver_mio::raft_core::LogIndex;
use raft_driver_mio::raft_replica::{At, CommandError, Refusal, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Replicated, replicate};
use serde::{Deserialize, Serialize};

pub(crate) use test_nodes::visits::{Visits, start, three};

use crate::common::cluster::{Cluster, Member, when_free};
use crate::common::{PATIENCE, wait_until};
use test_nodes::linearizable::Stall;

#[test]
fn any_member_accepts_commands_and_reads_them_back() {
    let (_cluster, members) = three();
    for (count, member) in (1..=9).zip(members.iter().cycle()) {
        assert_eq!(member.propose("home".to_owned()), Ok(count));
        // The next reader is another member. A read that is not linearizable misses the last visit
        // now and then.
        let next = &members[count as usize % 3];
        assert_eq!(next.read(|visits| visits.0["home"]), Ok(count));
    }
}

#[test]
fn concurrent_commands_on_all_members_are_applied_exactly_once() {
    let (_cluster, members) = three();
    std::thread::scope(|scope| {
        for member in members.iter().flat_map(|member| [member; 8]) {
            scope.spawn(|| {
                for _ in 0..20 {
                    member.propose("home".to_owned()).expect("a response");
                }
            });
        }
    });
    for member in &members {
        assert_eq!(member.read(|visits| visits.0["home"]), Ok(480));
    }
}

#[test]
fn a_command_with_an_unknown_outcome_is_resumed_and_applied_once() {
    let (_cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    members[0].isolate(true).expect("a running node");
    let proposal = members[0].try_propose("home".to_owned());
    let result = proposal.expect("an empty queue").give_up();
    let Err(CommandError::Unknown(Some(ticket))) = result else {
        panic!("{result:?}");
    };
    members[0].isolate(false).expect("a running node");
    assert_eq!(members[0].resume(ticket).wait(PATIENCE), Ok(2));
    assert_eq!(members[1].propose("home".to_owned()), Ok(3));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_propose_that_has_timed_out_does_not_run_when_its_member_returns_in_ci() {
    let (_cluster, mut members) = three();
    for member in &members {
        member.propose("first".to_owned()).expect("a result");
    }
    // A leader would put the command into its own log.
    members.sort_by_key(|node| node.latest().leader == Some(node.id()));
    let cut_off = &members[0];
    cut_off.isolate(true).expect("a running node");
    assert_eq!(
        cut_off.propose("late".to_owned()),
        Err(CommandError::Unknown(None))
    );
    cut_off.isolate(false).expect("a running node");
    // An ordered command would have to wait for one that is still retried.
    assert_eq!(
        cut_off
            .try_propose("late".to_owned())
            .expect("free space")
            .wait(PATIENCE),
        Ok(1)
    );
    assert_eq!(cut_off.propose("late".to_owned()), Ok(2));
}

#[test]
fn the_library_has_metrics_until_the_member_stops() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = start(&cluster.members[0], true);
    member.propose("home".to_owned()).expect("a result");
    let labels = format!(
        "{{cluster=\"{}\",node=\"{}\"}} ",
        member.latest().cluster,
        member.id()
    );
    let value = |name: &str| {
        let text = member.metrics();
        let start = format!("raft_{name}{labels}");
        text.lines()
            .find_map(|line| line.strip_prefix(&start)?.parse::<u64>().ok())
    };
    let applied = member.applied().0;
    wait_until("the metrics show the command", || {
        value("log_applied_index") >= Some(applied)
    });
    assert_eq!(value("hook_failures_total"), None);
    let calls = || ["calls_waiting", "calls_abandoned_total"].map(|name| value(name).expect(name));
    assert_eq!(calls(), [0, 0]);
    let stall = Stall::after_next_entry(&member);
    let _first = member.try_propose("home".to_owned()).expect("free space");
    stall.wait();
    let [before, _] = calls();
    let second = member.try_propose("home".to_owned()).expect("free space");
    assert_eq!(calls(), [before + 1, 0]);
    second.abandon().expect_err("no result");
    assert_eq!(calls(), [before, 1]);
    drop(stall);
    member.propose("home".to_owned()).expect("a result");
    assert_eq!(calls(), [0, 1]);
    member.abort();
    member.join().expect("it stops");
    assert_eq!(
        (value("loop_responsive"), value("is_leader")),
        (Some(0), Some(0))
    );
    assert_eq!(value("log_applied_index"), None);
}

#[test]
fn the_log_is_compacted_on_demand_and_the_state_survives_a_restart() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = start(&cluster.members[0], true);
    let page = "x".repeat(100_000);
    for _ in 0..20 {
        member.propose(page.clone()).expect("a result");
    }
    let log = || member.status().expect("it runs").log.expect("a log");
    let applied = member.applied();
    let before = log().bytes;
    let through = member.compact().expect("it compacts");
    assert!(through >= applied && log().snapshot == through);
    assert!(log().bytes < before / 2, "{} of {before}", log().bytes);
    member.abort();
    member.join().expect("it stops");
    assert!(member.failure().is_none());
    assert_eq!(member.compact(), Err(CompactError::Stopped));
    assert_eq!(start(&cluster.members[0], false).propose(page), Ok(21));
}

#[test]
fn a_large_command_arrives() {
    let (_cluster, members) = three();
    let page = "x".repeat(900_000);
    for count in 1..4 {
        assert_eq!(members[1].propose(page.clone()), Ok(count));
    }
    assert_eq!(members[2].read(|visits| visits.0[&page]), Ok(3));
}

#[test]
fn a_caller_can_wait_for_the_changes_of_others() {
    let (_cluster, members) = three();
    assert_eq!(members[0].propose("home".to_owned()), Ok(1));
    let reader = &members[1];
    let mut seen = members[1].applied();
    let _news = members[0]
        .try_propose("news".to_owned())
        .expect("free space");
    while !reader.peek(|visits| visits.0.contains_key("news")) {
        let next = reader.wait(seen, PATIENCE).expect("a change");
        assert!(next > seen);
        seen = next;
    }
    let far = LogIndex(seen.0 + 1_000);
    assert_eq!(reader.wait(far, Duration::from_millis(10)), None);
    assert_eq!(reader.try_wait(far, Duration::ZERO), Ok(None));
    reader.abort();
    assert_eq!(reader.try_wait(far, PATIENCE), Err(Refusal::Stopped));
}

#[test]
fn commands_run_in_order_and_giving_up_returns_a_result_that_has_arrived() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = start(&cluster.members[0], true);
    let [first, second] =
        [(); 2].map(|()| member.try_propose("home".to_owned()).expect("free space"));
    assert_eq!(member.propose("home".to_owned()), Ok(3));
    assert_eq!((first.give_up(), second.abandon()), (Ok(1), Ok(2)));
}

/// A state machine whose snapshot blocks on a channel when it starts and before it finishes.
struct Large {
    progress: SyncSender<()>,
    is_empty: bool,
}

impl StateMachine for Large {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String, _: &At) {
        self.is_empty = false;
    }
}

impl Storage for Large {
    fn image(&self) -> io::Result<WriteImage> {
        if self.is_empty {
            return Ok(Box::new(|_| Ok(())));
        }
        let progress = self.progress.clone();
        let write = move |_: &mut dyn io::Write| progress.send(()).and_then(|()| progress.send(()));
        Ok(Box::new(move |to| write(to).map_err(io::Error::other)))
    }

    fn restore(&mut self, _: &mut dyn Read) -> io::Result<()> {
        Ok(())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(false))
    }
}

#[test]
fn nothing_waits_for_a_snapshot_that_takes_long() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let mut settings = cluster.members[0].settings(true);
    settings.max_log = 100_000;
    let (sender, progress) = sync_channel(0);
    let large = Large {
        progress: sender,
        is_empty: true,
    };
    let member = replicate(settings, large).expect("a member");
    let snapshot = || {
        member
            .status()
            .expect("a running node")
            .log
            .map(|log| log.snapshot)
    };
    assert_eq!(member.propose("x".repeat(200_000)), Ok(()));
    progress.recv_timeout(PATIENCE).expect("it begins");
    for _ in 0..3 {
        assert_eq!(member.propose("x".to_owned()), Ok(()));
    }
    assert_eq!(snapshot(), Some(LogIndex(0)));
    progress.recv_timeout(PATIENCE).expect("it goes on");
    wait_until("a snapshot", || snapshot() > Some(LogIndex(0)));
}

/// A state machine that panics on one command.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Picky;

impl StateMachine for Picky {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, command: String, _: &At) {
        assert_ne!(command, "poison");
    }
}

#[test]
fn a_panic_stops_the_member_and_keeps_the_command() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = &cluster.members[0];
    let picky = replicate(member.settings(true), Picky).expect("a member");
    assert_eq!(picky.propose("food".to_owned()), Ok(()));
    assert!(picky.failure().is_none());
    assert!(picky.propose("poison".to_owned()).is_err());
    let error = picky.failure().expect("a cause").to_string();
    assert_eq!(
        picky.join().map_err(|error| error.to_string()),
        Err(error.clone())
    );
    assert!(Refusal::Stopped.to_string().contains("Handle::failure"));
    assert_eq!(picky.try_peek(|_| ()), Err(Refusal::Stopped));
    assert_eq!(picky.read(|_| ()), Err(Refusal::Stopped));
    let peek = std::panic::AssertUnwindSafe(|| picky.peek(|_| ()));
    assert!(std::panic::catch_unwind(peek).is_err());
    let files = std::fs::read_dir(&member.state_dir).expect("its directory");
    let mut names = files.map(|file| file.expect("a file").file_name().into_string());
    let kept = names.find_map(|name| Some(name.ok()?.strip_prefix("panicked-")?.to_owned()));
    let index = kept.expect("the command is kept");
    assert!(error.contains(&index), "{error}");
    let command = std::fs::read(member.state_dir.join(format!("panicked-{index}")));
    assert!(command.expect("a file").ends_with(b"poison"));
}

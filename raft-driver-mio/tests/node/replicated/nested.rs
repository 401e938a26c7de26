//! Calls from inside the state machine, and from closures that read it.

use std::assert_matches;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::OnceLock;
use std::time::Duration;

use raft_driver_mio::raft_replica::{At, CommandError, Refusal, StateMachine};
use raft_driver_mio::{BackupError, Replicated, replicate};
use serde::{Deserialize, Serialize};

use super::{start, three};
use crate::common::cluster::Cluster;
use crate::common::executor::block_on;
use crate::common::{PATIENCE, directory};

#[track_caller]
fn assert_panics_as_nested<T>(method: &str, call: impl FnOnce() -> T) {
    let panic = catch_unwind(AssertUnwindSafe(call)).err().expect("a panic");
    let expected = format!("`{method}`: {}", Refusal::Nested);
    assert_eq!(panic.downcast_ref(), Some(&expected));
}

/// Makes each call that would wait for the state machine, and some that need not.
fn assert_nothing_blocks<S>(member: &Replicated<S>)
where
    S: raft_driver_mio::raft_replica::Storage<Command = String>,
{
    let refused = member.propose("nested".to_owned()).err();
    assert_eq!(refused, Some(CommandError::Refused(Refusal::Nested)));
    assert_eq!(member.read(|_| ()), Err(Refusal::Nested));
    assert_eq!(block_on(member.reading(|_| ())), Err(Refusal::Nested));
    let backup = member.backup(directory().path().join("backup"));
    assert_matches!(backup, Err(BackupError::Refused(Refusal::Nested)));
    let addition = member.add_voter(raft_driver_mio::NodeId(9), member.local_address().into());
    assert_eq!(
        addition.wait(PATIENCE).map_err(|error| error.to_string()),
        Err(Refusal::Nested.to_string())
    );
    let never = raft_driver_mio::LogIndex(u64::MAX);
    assert_eq!(member.try_wait(never, PATIENCE), Err(Refusal::Nested));
    assert_panics_as_nested("wait", || member.wait(never, PATIENCE));
    assert_panics_as_nested("compact", || member.compact());
    assert_panics_as_nested("compare", || member.compare());
    assert_panics_as_nested("join", || member.join());
    assert_eq!(member.try_wait(never, Duration::ZERO), Ok(None));
    assert_eq!(member.version(), 1);
    assert!(member.status().is_ok());
}

#[test]
fn a_call_inside_read_works_or_names_the_mistake_while_a_command_waits() {
    let (_cluster, members) = three();
    let member = &members[0];
    let other = &members[1];
    assert_eq!(member.propose("home".to_owned()), Ok(1));
    let read = member.read(|_| {
        // Another member may be called. This one then has an entry to apply, and its writer waits
        // for this closure.
        assert_eq!(other.propose("home".to_owned()), Ok(2));
        crate::common::wait_until("the writer waits", || {
            std::thread::scope(|scope| {
                let peek = scope.spawn(|| {
                    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
                    std::pin::pin!(member.peeking(|_| ()))
                        .poll(&mut context)
                        .is_pending()
                });
                peek.join().expect("no panic")
            })
        });
        assert_nothing_blocks(member);
        assert_eq!(member.peek(|visits| visits.0["home"]), 1);
        assert_eq!(block_on(member.peeking(|visits| visits.0["home"])), Ok(1));
        assert_eq!(other.peek(|_| member.read(|_| ())), Err(Refusal::Nested));
        let proposal = member.try_propose("home".to_owned()).expect("free space");
        assert_panics_as_nested("wait", || proposal.wait(PATIENCE));
        assert_eq!(member.remove_member(members[2].id()).wait(PATIENCE), Ok(()));
    });
    assert_eq!(read, Ok(()));
    assert_eq!(member.propose("home".to_owned()), Ok(4));
    assert_eq!(member.read(|visits| visits.0.len()), Ok(1));
}

#[test]
fn a_thread_leaves_a_closure_that_panics_and_may_join_a_stopped_member_inside_one() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let member = start(&cluster.members[0], true);
    assert_panics_as_nested("join", || member.peek(|_| member.join()));
    assert_eq!(member.propose("home".to_owned()), Ok(1));
    member.abort();
    member.join().expect("an orderly end");
    assert!(member.peek(|_| member.join()).is_ok());
}

/// Calls its own member from `apply`.
#[derive(Clone, Serialize, Deserialize)]
struct Reentrant;

static REENTRANT: OnceLock<Replicated<Reentrant>> = OnceLock::new();

impl StateMachine for Reentrant {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String, _: &At) {
        let member = REENTRANT.get().expect("a member");
        assert_nothing_blocks(member);
        assert_eq!(member.try_peek(|_| ()), Err(Refusal::Nested));
        assert_eq!(block_on(member.peeking(|_| ())), Err(Refusal::Nested));
        assert_panics_as_nested("peek", || member.peek(|_| ()));
    }
}

#[test]
fn a_call_inside_apply_works_or_names_the_mistake() {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let start = || replicate(cluster.members[0].settings(true), Reentrant).expect("a member");
    let member = REENTRANT.get_or_init(start);
    assert_eq!(member.propose("outer".to_owned()), Ok(()));
    member.abort();
    member.join().expect("an orderly end");
}

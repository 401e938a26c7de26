//! A state machine that is busy for as long as the test wants.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, Sender, channel};

use raft_driver_mio::raft_replica::{At, CommandError, Refusal, StateMachine, Storage, WriteImage};
use raft_driver_mio::{Replicated, Work, replicate};

use crate::common::cluster::{Cluster, when_free};
use crate::common::{PATIENCE, wait_until};
use crate::node::futures::Task;

#[derive(Clone, Copy, PartialEq)]
enum Gate {
    Apply,
    /// Only once a command has been applied.
    Save,
}

/// Counts commands. At its gate, it reports that it has begun, and waits for a permit.
struct Gated {
    gate: Gate,
    count: u64,
    /// The counts at which a batch has ended.
    batches: Mutex<BTreeSet<u64>>,
    begun: Sender<()>,
    permits: Mutex<Receiver<()>>,
}

impl Gated {
    fn pass(&mut self, gate: Gate) {
        if self.gate == gate {
            let _ = self.begun.send(());
            let _ = self.permits.get_mut().expect("no panic").recv();
        }
    }
}

impl StateMachine for Gated {
    type Command = ();
    type Answer = u64;

    fn apply(&mut self, (): (), _: &At) -> u64 {
        self.pass(Gate::Apply);
        self.count += 1;
        self.count
    }

    fn size_hint(&self) -> Option<u64> {
        self.batches.lock().expect("no panic").insert(self.count);
        None
    }
}

impl Storage for Gated {
    fn image(&self) -> io::Result<WriteImage> {
        let count = self.count;
        Ok(Box::new(move |to| Ok(serde_json::to_writer(to, &count)?)))
    }

    fn save(&mut self, _: &[u8]) -> io::Result<bool> {
        if self.count > 0 {
            self.pass(Gate::Save);
        }
        Ok(false)
    }

    fn restore(&mut self, image: &mut dyn Read) -> io::Result<()> {
        self.count = serde_json::from_reader(image)?;
        Ok(())
    }

    fn holds_data(&self) -> io::Result<Option<bool>> {
        Ok(Some(false))
    }
}

/// Starts a single member. Dropping the sender lets its state machine continue for good.
fn start(
    cluster: &Cluster,
    index: usize,
    first_start: bool,
    gate: Gate,
) -> (Replicated<Gated>, Sender<()>, Receiver<()>) {
    when_free(|| {
        let (begun, has_begun) = channel();
        let (permit, permits) = channel();
        let state = Gated {
            count: 0,
            batches: Mutex::default(),
            gate,
            begun,
            permits: permits.into(),
        };
        replicate(cluster.members[index].settings(first_start), state)
            .map(|node| (node, permit, has_begun))
    })
}

/// A member whose state machine has applied one command, and is inside `save`.
fn blocked() -> (Cluster, Replicated<Gated>, Sender<()>) {
    let cluster = Cluster::bind(1, "127.0.0.1").expect("the loopback");
    let (member, permit, has_begun) = start(&cluster, 0, true, Gate::Save);
    assert_eq!(member.propose(()), Ok(1));
    has_begun.recv_timeout(PATIENCE).expect("it begins");
    (cluster, member, permit)
}

#[test]
fn abort_does_not_wait_for_the_log_to_be_replayed() {
    let (cluster, member, _) = blocked();
    (2..=20).for_each(|count| assert_eq!(member.propose(()), Ok(count)));
    member.abort();
    member.join().expect("an orderly end");

    let (member, permit, has_begun) = start(&cluster, 0, false, Gate::Apply);
    has_begun.recv_timeout(PATIENCE).expect("it begins");
    member.abort();
    wait_until("the node stops", || member.status().is_err());
    drop(permit);
    member.join().expect("an orderly end");
    assert_eq!(member.peek(|state| state.count), 1);
}

#[test]
fn shutdown_refuses_new_commands_at_once_and_finishes_the_others() {
    let (_cluster, member, permit) = blocked();
    let accepted = member.try_propose(()).expect("free space");
    member.shutdown(Work::Ended);
    assert_eq!(
        member.propose(()),
        Err(CommandError::Refused(Refusal::Stopped))
    );
    drop(permit);
    assert_eq!(accepted.wait(PATIENCE), Ok(2));
    member.join().expect("an orderly end");
}

#[test]
fn every_future_is_pending_while_the_state_machine_is_busy() {
    let (_cluster, member, permit) = blocked();
    // No entry is waiting to be applied, so only the busy state delays this read.
    let read = Task::pending(member.reading(|state| state.count));
    let peek = Task::pending(member.peeking(|state| state.count));
    let proposal = Task::pending(member.proposal(()));
    let changed = Task::pending(member.changed(member.applied()));
    drop(permit);
    assert_eq!(proposal.result(), Ok(2));
    assert!(matches!(read.result(), Ok(1 | 2)) && matches!(peek.result(), Ok(1 | 2)));
    changed.result().expect("an entry");
}

/// Waiting tasks read after each batch, so slow readers would otherwise limit the rate of commits
/// that a member can follow.
#[test]
fn commits_that_have_queued_up_are_applied_together() {
    const COMMITS: usize = 20;
    let cluster = Cluster::bind(2, "127.0.0.1").expect("the loopback");
    let (busy, permit, _) = start(&cluster, 0, true, Gate::Apply);
    let (other, ..) = start(&cluster, 1, true, Gate::Apply);
    for _ in 0..COMMITS {
        other.propose(()).expect("a result");
        let commit = || Some(busy.status().ok()?.log?.commit);
        wait_until("the commit arrives", || commit() >= Some(other.applied()));
    }
    drop(permit);
    let batches = busy.read(|state| state.batches.lock().expect("no panic").len());
    assert!(batches.expect("a leader") < COMMITS);
}

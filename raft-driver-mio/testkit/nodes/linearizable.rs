//! Checks linearizability on real threads, while state machines stall and the leader changes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};

use raft_driver_mio::raft_replica::Storage;
use raft_driver_mio::{Handle, Replicated};

use crate::cluster::{leader, others};
use testkit::{Done, PATIENCE, wait_until};

/// Holds a member's state machine thread between two jobs, until it is dropped. Readers can still
/// lock the state there, whereas a slow `apply` would block them and so hide a stale read.
pub struct Stall {
    entered: Receiver<()>,
    _release: Sender<()>,
    _change: Box<dyn Send>,
}

/// A waker that blocks the thread that calls it.
struct Gate {
    entered: Sender<()>,
    release: Mutex<Receiver<()>>,
}

impl Wake for Gate {
    fn wake(self: Arc<Self>) {
        let _ = self.entered.send(());
        let _ = self.release.lock().expect("one caller").recv();
    }
}

impl Stall {
    /// The thread will stall once it has applied the next entry.
    pub fn after_next_entry<S>(member: &Replicated<S>) -> Stall
    where
        S: Storage + 'static,
    {
        let (enter, entered) = channel();
        let (_release, release) = channel();
        let waker = Waker::from(Arc::new(Gate {
            entered: enter,
            release: release.into(),
        }));
        loop {
            let mut change = Box::pin(member.changed(member.applied()));
            let polled = change.as_mut().poll(&mut Context::from_waker(&waker));
            if polled.is_pending() {
                return Stall {
                    entered,
                    _release,
                    _change: Box::new(change),
                };
            }
        }
    }

    pub fn wait(&self) {
        let entered = self.entered.recv_timeout(PATIENCE);
        entered.expect("the member applies an entry");
    }
}

/// Checks the history of a counter while it grows. An increment returns the new value, so the
/// values give the only possible order of all operations. The history is linearizable if no value
/// is returned by two increments and that order agrees with real time.
#[derive(Default)]
pub struct History {
    /// How many increments have begun.
    begun: AtomicU64,
    /// The highest value that a completed operation has returned.
    highest: AtomicU64,
    written: Mutex<BTreeSet<u64>>,
    completed: AtomicU64,
    violations: Mutex<Vec<String>>,
}

impl History {
    /// `operation` returns `None` if its outcome is unknown.
    pub fn increment(&self, operation: impl FnOnce() -> Option<u64>) {
        self.begun.fetch_add(1, SeqCst);
        let least = self.highest.load(SeqCst) + 1;
        let Some(value) = operation() else { return };
        if !self.written.lock().expect("no panic").insert(value) {
            self.report(format!("two increments returned {value}"));
        }
        self.complete("an increment", least, value);
    }

    pub fn read(&self, operation: impl FnOnce() -> Option<u64>) {
        let least = self.highest.load(SeqCst);
        if let Some(value) = operation() {
            self.complete("a read", least, value);
        }
    }

    fn complete(&self, operation: &str, least: u64, value: u64) {
        let possible = least..=self.begun.load(SeqCst);
        if !possible.contains(&value) {
            self.report(format!("{operation} returned {value}, not {possible:?}"));
        }
        self.highest.fetch_max(value, SeqCst);
        self.completed.fetch_add(1, SeqCst);
    }

    fn report(&self, violation: String) {
        self.violations.lock().expect("no panic").push(violation);
    }

    fn assert_linearizable(&self) {
        let violations = self.violations.lock().expect("no panic").clone();
        assert!(violations.is_empty(), "{violations:#?}");
    }

    fn wait_for_operations(&self, count: u64) {
        let goal = self.completed.load(SeqCst) + count;
        wait_until("the clients make progress", || {
            self.assert_linearizable();
            self.completed.load(SeqCst) >= goal
        });
    }
}

/// How many operations complete during each fault, and after it.
const OPERATIONS: u64 = 60;

/// Runs two clients for each ordered pair of members, while state machines stall and the leader
/// changes. `connect` makes a client, which increments on the first member and then reads on the
/// second.
pub fn check_under_faults<S, C>(members: &[Replicated<S>], connect: impl Fn(usize, usize) -> C)
where
    S: Storage + 'static,
    C: FnMut(&History) + Send,
{
    let history = History::default();
    let done = AtomicBool::new(false);
    let nodes: Vec<Handle> = members.iter().map(|node| node.node().clone()).collect();
    std::thread::scope(|scope| {
        let _done = Done(&done);
        for (writer, reader) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)].repeat(2) {
            let mut client = connect(writer, reader);
            let history = &history;
            let done = &done;
            scope.spawn(move || {
                while !done.load(SeqCst) {
                    client(history);
                }
            });
        }
        for _ in 0..2 {
            for member in members {
                history.wait_for_operations(OPERATIONS);
                let stall = Stall::after_next_entry(member);
                stall.wait();
                history.wait_for_operations(OPERATIONS);
            }
            let (_, term) = leader(&nodes);
            wait_until("another leader", || {
                let (node, current) = leader(&nodes);
                // If the transfer is rejected, the loop retries.
                let _ = (current == term).then(|| node.transfer(None));
                current > term
            });
        }
        let (isolated, _) = leader(&nodes);
        isolated.isolate(true).expect("a running node");
        let _successor = leader(&others(&nodes, &isolated));
        history.wait_for_operations(OPERATIONS);
        isolated.isolate(false).expect("a running node");
        history.wait_for_operations(OPERATIONS);
    });
    history.assert_linearizable();
}

#[test]
fn the_checker_rejects_stale_repeated_and_invented_values() {
    let wrong: [fn(&History); 4] = [
        |history| history.read(|| Some(0)),
        |history| history.read(|| Some(2)),
        |history| history.increment(|| Some(1)),
        |history| history.increment(|| Some(3)),
    ];
    for operation in wrong {
        let history = History::default();
        history.increment(|| Some(1));
        history.read(|| Some(1));
        history.assert_linearizable();
        operation(&history);
        assert!(!history.violations.lock().expect("no panic").is_empty());
    }
}

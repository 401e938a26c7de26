//! The thread that applies committed entries. A slow state machine delays answers, but no heartbeat.

use std::io::Read;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::Duration;

use getrandom::SysRng;
use raft_core::Term;
use raft_files::StateDir;
use raft_replica::member::{self, Job, Machine, News, Notice, Parts, View};
use raft_replica::{Refusal, StateMachine, Storage};
use rand_core::UnwrapErr;

use super::calls::Calls;
use super::readers::Readers;
use crate::command::Requests;
use crate::error::StartError;
use crate::node::StateThread;
use crate::start::Opened;
use crate::worker::Worker;

/// The parts that this thread shares with callers and readers.
pub(super) struct SharedState<S: StateMachine> {
    machine: RwLock<Machine<S>>,
    pub(super) calls: Arc<Calls<S>>,
    pub(super) readers: Arc<Readers>,
}

enum Order {
    Run(Job),
    Tell(News),
}

/// The thread, as its node sees it.
struct MachineThread {
    worker: Worker<Order>,
    readers: Arc<Readers>,
    led: Option<Term>,
}

/// Ends all waiting when the thread ends.
struct Running<S: StateMachine>(Arc<SharedState<S>>, Requests);

pub(super) fn open<S>(
    settings: member::Settings,
    dir: Arc<StateDir>,
    state: S,
    backup: Option<&mut dyn Read>,
    requests: &Requests,
) -> Result<(Opened, Arc<SharedState<S>>), StartError>
where
    S: Storage + Send + Sync + 'static,
    S::Command: Send,
    S::Answer: Send + Sync,
{
    let Parts {
        member,
        files,
        machine,
        caller,
        ..
    } = member::open_with_backup(
        settings,
        dir,
        state,
        backup.zip(Some(std::time::UNIX_EPOCH.elapsed().unwrap_or_default())),
        Box::new(UnwrapErr(SysRng)),
        Duration::ZERO,
    )?;
    let readers = Arc::new(Readers::default());
    readers.set(machine.applied(), machine.replica().time());
    let calls = Arc::new(Calls::new(caller, requests.clone()));
    let shared = Arc::new(SharedState {
        machine: RwLock::new(machine),
        calls,
        readers: Arc::clone(&readers),
    });
    let running = Running(Arc::clone(&shared), requests.clone());
    let worker = Worker::start("raft-state", move |order| running.obey(order))?;
    Ok((
        (
            member,
            files,
            Some(Box::new(MachineThread {
                worker,
                readers,
                led: None,
            })),
        ),
        shared,
    ))
}

impl<S: StateMachine> SharedState<S> {
    pub(super) fn machine(&self) -> RwLockReadGuard<'_, Machine<S>> {
        self.machine.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn stop(&self, reason: Refusal) {
        self.calls.stop(reason);
        self.readers.stop(reason);
    }
}

impl<S: Storage> Running<S> {
    fn obey(&self, order: Order) {
        let Running(shared, node) = self;
        match order {
            Order::Run(job) => {
                let (done, outcomes) = shared
                    .machine
                    .write()
                    .unwrap_or_else(PoisonError::into_inner)
                    .run(job);
                node.done(done);
                let machine = shared.machine();
                // Before the answers: a caller that has one may read its own write.
                shared
                    .readers
                    .set(machine.applied(), machine.replica().time());
                shared
                    .calls
                    .answer(|caller| machine.tell(caller, &outcomes));
            }
            Order::Tell(News::Removed) => shared.stop(Refusal::Removed),
            Order::Tell(news) => shared.calls.with(|caller, now| news.pass_to(caller, now)),
        }
    }
}

impl<S: StateMachine> Drop for Running<S> {
    fn drop(&mut self) {
        self.0.stop(Refusal::Stopped);
    }
}

impl StateThread for MachineThread {
    fn run(&self, job: Job) -> bool {
        self.worker.send(Order::Run(job))
    }

    fn notify(&self, notice: Notice) {
        match notice {
            Notice::Read(token, index) => self.readers.release(token, index),
            Notice::Caller(news) => _ = self.worker.send(Order::Tell(news)),
            _ => {}
        }
    }

    fn publish(&mut self, view: &View) {
        if let Some(tenure) = view.tenure
            && self.led.replace(tenure.term) != Some(tenure.term)
        {
            self.readers.begin_to_lead();
        }
    }
}

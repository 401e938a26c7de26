//! The thread that applies committed entries. A slow state machine delays answers, but no heartbeat.

use std::io::{self, Read};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::{LogIndex, LogPosition, Membership, NodeId};
use raft_replica::{ApplyError, Outcome, Refusal, Replica, Storage, WriteImage};
use tracing::{error, info};

use super::calls::Calls;
use super::progress::Progress;
use crate::error::NodeError;
use crate::handle::{Command, Requests};
use crate::storage::snapshots::Snapshot;

/// How often a state machine on disk makes its state durable. After a crash, it applies the entries since then again.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The stack of threads that read or write a state, in bytes. Serde recurses, and only the pages in use take memory.
const STACK: usize = 64 << 20;

/// Work for the thread, in order.
pub(crate) enum Work {
    Apply(Committed),
    /// Take an image of the state, which is now that of this position.
    TakeImage(Box<dyn FnOnce(WriteImage, CheckImage) + Send>),
    /// Replace the state by this snapshot.
    Load(Snapshot),
    /// Another node leads. It has not seen the requests that are on their way.
    LeaderChanged,
    /// The leader's disk is full.
    Full,
    /// This node is no member any more.
    Removed,
}

/// Whether an image can be restored.
pub(crate) type CheckImage = fn(&mut dyn Read) -> io::Result<()>;

/// Committed entries.
pub(crate) struct Committed {
    /// Those with a command.
    pub(crate) entries: Vec<(LogPosition, Bytes)>,
    /// The last committed entry.
    pub(crate) through: LogIndex,
    /// The members, if they have changed.
    pub(crate) members: Option<Membership>,
}

pub(crate) struct Machine<S: Storage> {
    pub(crate) id: NodeId,
    pub(crate) replica: Arc<RwLock<Replica<S>>>,
    pub(crate) calls: Arc<Calls<S>>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) requests: Requests,
    pub(crate) state_dir: PathBuf,
    /// After this time without an answer, requests are repeated.
    pub(crate) patience: Duration,
}

/// The thread, as its node sees it. When it is dropped, the thread applies what it was given, saves the state and ends: the lock of the
/// state directory must outlive that.
pub(crate) struct MachineThread {
    work: Option<Sender<Work>>,
    thread: Option<JoinHandle<()>>,
}

impl MachineThread {
    pub(crate) fn send(&self, work: Work) {
        if let Some(to) = &self.work {
            // The thread ends early only after it has told the node why.
            let _ = to.send(work);
        }
    }
}

impl Drop for MachineThread {
    fn drop(&mut self) {
        self.work = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl<S: Storage + Send + Sync + 'static> Machine<S>
where
    S::Command: Send,
    S::Answer: Send + Sync,
{
    pub(crate) fn start(self) -> io::Result<MachineThread> {
        let (sender, work) = channel();
        let thread = std::thread::Builder::new().name("raft-state".to_owned());
        let thread = thread.stack_size(STACK).spawn(move || {
            // `apply` catches its panics. Others come from the traits that the state derives.
            let run = catch_unwind(AssertUnwindSafe(|| self.run(&work)));
            if run.is_err() {
                let panicked = io::Error::other("the state machine panicked outside of `apply`");
                let _ = self
                    .requests
                    .send(Command::Fail(NodeError::State(panicked)));
            }
            self.calls.stop(Refusal::Stopped);
            self.progress.stop();
        })?;
        Ok(MachineThread {
            work: Some(sender),
            thread: Some(thread),
        })
    }

    /// Runs until the node has stopped.
    fn run(&self, work: &Receiver<Work>) {
        let mut members = Vec::new();
        let mut saved = Instant::now();
        let mut unsaved = false;
        loop {
            let result = match work.recv_timeout(self.patience.min(SAVE_INTERVAL)) {
                Ok(Work::Apply(batch)) => {
                    unsaved = true;
                    self.apply(batch, &mut members)
                }
                Ok(Work::TakeImage(writer)) => self.take_image(writer),
                Ok(Work::Load(snapshot)) => {
                    members = snapshot.members.iter().collect();
                    self.load(&snapshot, &members)
                }
                Ok(Work::LeaderChanged) => {
                    self.calls.with(|caller, _| caller.repeat());
                    Ok(())
                }
                Ok(Work::Full) => {
                    self.calls.with(|caller, now| caller.disk_is_full(now));
                    Ok(())
                }
                Ok(Work::Removed) => {
                    self.calls.stop(Refusal::Removed);
                    self.progress.remove();
                    Ok(())
                }
                Err(RecvTimeoutError::Timeout) => Ok(()),
                Err(RecvTimeoutError::Disconnected) => break,
            };
            // Sends the repeats that are due.
            self.calls.with(|_, _| ());
            let result = match unsaved && saved.elapsed() >= SAVE_INTERVAL {
                true => {
                    (saved, unsaved) = (Instant::now(), false);
                    result.and_then(|()| self.save())
                }
                false => result,
            };
            if let Err(error) = result {
                // The node stops, and says why.
                let _ = self.requests.send(Command::Fail(error));
                break;
            }
        }
        // Without it, the next start applies some entries again.
        let _ = self.save();
    }

    fn apply(&self, batch: Committed, members: &mut Vec<NodeId>) -> Result<(), NodeError> {
        if let Some(changed) = batch.members {
            *members = changed.iter().collect();
        }
        let bytes = batch.entries.iter().map(|(_, entry)| entry.len()).sum();
        let mut replica = write(&self.replica);
        let mut outcomes = Vec::with_capacity(batch.entries.len());
        let applied = batch.entries.iter().try_for_each(|(position, entry)| {
            outcomes.push(replica.apply(*position, entry)?);
            Ok(())
        });
        drop(replica);
        self.progress.backlog.fetch_sub(bytes, Ordering::Relaxed);
        if applied.is_ok() {
            // Before the answers: a caller that has one may read its own write.
            self.publish(batch.through, members);
        }
        for outcomes in &outcomes {
            outcomes.iter().for_each(|outcome| self.report(outcome));
            self.calls.receive(outcomes);
        }
        applied.map_err(|error| self.refuse(error))
    }

    /// Tells readers, the node and the caller how far the replica is.
    fn publish(&self, applied: LogIndex, members: &[NodeId]) {
        let (replica, members) = (read(&self.replica), members.iter().copied());
        // Reads wait for the first entry, at which the founders compare their states.
        if replica.has_begun() {
            let version = replica.known_to(members.clone());
            self.progress.set(applied, replica.time(), version);
        }
        // After the node has the version for its stamps.
        self.calls
            .with(|caller, _| caller.follow(&replica, members));
    }

    fn report(&self, outcome: &Outcome<S::Answer>) {
        let node = self.id.0;
        match outcome {
            Outcome::Upgraded { version } => info!(event = "version_raised", node, version),
            Outcome::FoundersDiffer { member } => {
                let remedy =
                    "replace the member with the wrong founding state by a node that joins";
                error!(event = "founders_differ", node, peer = member.0, remedy);
            }
            _ => {}
        }
    }

    /// Keeps the command that made the state machine panic in a file.
    fn refuse(&self, error: ApplyError) -> NodeError {
        if let ApplyError::Panicked { at, command, .. } = &error {
            let path = self.state_dir.join(format!("panicked-{}", at.index));
            match std::fs::write(&path, command) {
                Ok(()) => info!(event = "command_kept", path = %path.display()),
                Err(failure) => {
                    error!(event = "command_not_kept", path = %path.display(), error = %failure);
                }
            }
        }
        NodeError::Apply(error)
    }

    fn take_image(
        &self,
        writer: Box<dyn FnOnce(WriteImage, CheckImage) + Send>,
    ) -> Result<(), NodeError> {
        let image = read(&self.replica).image().map_err(NodeError::State)?;
        let thread = std::thread::Builder::new().name("raft-image".to_owned());
        let check: CheckImage = |image| Replica::<S>::check_image(image);
        let requests = self.requests.clone();
        let started = thread.stack_size(STACK).spawn(move || {
            let written = catch_unwind(AssertUnwindSafe(|| writer(image, check)));
            if written.is_err() {
                let panicked = io::Error::other("the state machine panicked");
                let _ = requests.send(Command::SnapshotWritten(Err(panicked)));
            }
        });
        started.map(drop).map_err(NodeError::State)
    }

    fn load(&self, snapshot: &Snapshot, members: &[NodeId]) -> Result<(), NodeError> {
        load(&mut write(&self.replica), snapshot).map_err(NodeError::State)?;
        self.publish(snapshot.position.index, members);
        // The answers may be in the snapshot.
        self.calls.with(|caller, _| caller.repeat());
        Ok(())
    }

    fn save(&self) -> Result<(), NodeError> {
        write(&self.replica).save().map_err(NodeError::State)?;
        Ok(())
    }
}

/// Loads a snapshot, unless the state is newer.
pub(crate) fn load<S: Storage>(replica: &mut Replica<S>, snapshot: &Snapshot) -> io::Result<()> {
    if replica.applied() >= snapshot.position {
        return Ok(());
    }
    replica.restore(snapshot.image()?)
}

pub(crate) fn read<T>(lock: &RwLock<T>) -> std::sync::RwLockReadGuard<'_, T> {
    lock.read().unwrap_or_else(PoisonError::into_inner)
}

fn write<T>(lock: &RwLock<T>) -> std::sync::RwLockWriteGuard<'_, T> {
    lock.write().unwrap_or_else(PoisonError::into_inner)
}

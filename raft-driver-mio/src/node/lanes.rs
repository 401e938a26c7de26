//! Assigns each lane of jobs to a thread.

use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use raft_files::StateDir;
use raft_replica::member::{Disk, Done, Input, Job, Lane, Notice, View};

use crate::command::{Requests, Turn};
use crate::error::{NodeError, StartError};
use crate::worker::Worker;

/// The state machine's thread, with the state machine's type erased.
pub(crate) trait StateThread: Send {
    /// Returns false if the thread has panicked.
    fn run(&mut self, job: Job) -> bool;
    fn notify(&self, notice: Notice);
    /// Describes the call in which the state machine has been busy for seconds, if there is one.
    fn watch(&mut self, now: Duration) -> Option<String>;
    /// An input for the member if a command has begun since the last call.
    fn progress(&mut self) -> Option<Input>;
    fn publish(&mut self, view: &View);
    /// Names the thread on which to clone the state.
    fn clone_on(&self, thread: Sender<LaneWork>);
}

/// What a lane's thread runs.
pub(crate) enum LaneWork {
    Job(Job),
    /// Work of the state machine's thread, which must allocate its memory on this one.
    #[cfg(feature = "replication")]
    Borrowed(Box<dyn FnOnce() + Send>),
}

pub(crate) struct Lanes {
    /// Runs the jobs of lanes that have no worker, on the node's thread.
    disk: Disk,
    workers: Vec<(Lane, Worker<LaneWork>)>,
    pub(super) state: Option<Box<dyn StateThread>>,
    dir: Arc<StateDir>,
}

impl Lanes {
    pub(crate) fn start(
        dir: Arc<StateDir>,
        mut disk: Disk,
        state: Option<Box<dyn StateThread>>,
        requests: &Requests,
    ) -> Result<Lanes, StartError> {
        let mut workers = Vec::new();
        let lanes = [
            (Lane::Log, "raft-log"),
            (Lane::Image, "raft-image"),
            (Lane::Transfer, "raft-transfer"),
        ];
        for (lane, name) in lanes.into_iter().filter(|_| state.is_some()) {
            let mut disk = disk.split_off(lane);
            let requests = requests.clone();
            // After a sync, the log's thread sends the acknowledgement itself, which saves a
            // wakeup.
            let turn = if lane == Lane::Log {
                Turn::CurrentThread
            } else {
                Turn::NodeThread
            };
            let worker = Worker::start(name, move |work| match work {
                LaneWork::Job(job) => requests.done(disk.run(job), turn),
                #[cfg(feature = "replication")]
                LaneWork::Borrowed(run) => run(),
            })?;
            if let (Lane::Image, Some(state), Some(thread)) = (lane, &state, worker.sender()) {
                state.clone_on(thread);
            }
            // Writing a large snapshot must not delay shutdown. Detaching is safe, because the file
            // cannot be renamed into place once the directory is closed.
            workers.push((
                lane,
                if lane == Lane::Image {
                    worker.detached()
                } else {
                    worker
                },
            ));
        }
        Ok(Lanes {
            disk,
            workers,
            state,
            dir,
        })
    }

    /// Returns the result if the job ran on this thread.
    pub(super) fn run(&mut self, job: Job) -> Result<Option<Done>, NodeError> {
        let is_taken = match (
            self.workers.iter().find(|(lane, _)| *lane == job.lane()),
            &mut self.state,
        ) {
            (Some((_, worker)), _) => worker.send(LaneWork::Job(job)),
            (None, Some(state)) if job.lane() == Lane::Apply => state.run(job),
            (None, _) => return Ok(Some(self.disk.run(job))),
        };
        is_taken.then_some(None).ok_or(NodeError::Panicked)
    }
}

impl Drop for Lanes {
    fn drop(&mut self) {
        self.dir.stop_waiting();
        // Hold the directory's lock until all writes have finished.
        self.state = None;
        self.workers.clear();
        self.dir.close();
    }
}

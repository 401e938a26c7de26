//! Which thread runs which lane of jobs.

use std::sync::Arc;

use raft_files::StateDir;
use raft_replica::member::{Disk, Done, Job, Lane, Notice, View};

use crate::command::{Requests, Turn};
use crate::error::{NodeError, StartError};
use crate::worker::Worker;

/// The side of a node that knows the type of its state.
pub(crate) trait StateThread: Send {
    /// False if the thread has panicked.
    fn run(&mut self, job: Job) -> bool;
    fn notify(&self, notice: Notice);
    fn publish(&mut self, view: &View);
}

pub(crate) struct Lanes {
    /// Runs the lanes without a worker on the node's thread.
    disk: Disk,
    workers: Vec<(Lane, Worker<Job>)>,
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
            let (mut disk, requests) = (disk.split_off(lane), requests.clone());
            // The log's thread sends the answer that its sync releases.
            let turn = if lane == Lane::Log {
                Turn::Here
            } else {
                Turn::There
            };
            let worker = Worker::start(name, move |job| requests.done(disk.run(job), turn))?;
            // A large snapshot must not delay a stop. In the closed directory, it never gets its name.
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
            (Some((_, worker)), _) => worker.send(job),
            (None, Some(state)) if job.lane() == Lane::Apply => state.run(job),
            (None, _) => return Ok(Some(self.disk.run(job))),
        };
        is_taken.then_some(None).ok_or(NodeError::Panicked)
    }
}

impl Drop for Lanes {
    fn drop(&mut self) {
        // The lock must outlive the writes.
        self.state = None;
        self.workers.clear();
        self.dir.close();
    }
}

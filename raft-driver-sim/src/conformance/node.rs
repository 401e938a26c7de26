//! Checks whole [`Node`](raft_core::Node)s against the specification, from their journals.
//!
//! A `Node` keeps its vote, entries and snapshot in one sequence of records. So whatever it has
//! executed before a sync began is durable when that sync ends, and nothing else is.
//!
//! That includes the records that it was restored from: after a process crash they may exist only
//! in the page cache. So a restart is mapped only when its first sync ends. If the node crashes
//! again before then, that start never happened, and it must not have executed any action.

use core::mem::take;

use raft_core::engine::journal::{Entry, Step};
use raft_core::log::LogAction;
use raft_core::{Action as Output, HardState, Membership, NodeId};

use super::actions::Action;
use super::logs::{EMPTY, Log};
use super::node_reads::Reads;
use super::{Checked, Conformance, differs};

/// The checker of one cluster of `Node`s, whose ids count from 0.
#[derive(Debug)]
pub(crate) struct NodeConformance {
    checker: Conformance,
    nodes: Vec<Progress>,
    reads: Reads,
}

/// Whether a node may execute actions.
#[derive(Debug, Default)]
enum Progress {
    #[default]
    Running,
    /// It waits for a sync that has not begun.
    Written(Barrier),
    /// It waits for the running sync.
    Syncing(Barrier),
}

/// A record that must be durable before the node executes another action.
#[derive(Debug)]
enum Barrier {
    /// The first record of a start, with the stored hard state and the steps since then.
    Start(HardState, Vec<Step>),
    Persist,
    Snapshot(Log),
}

impl NodeConformance {
    /// The first `voters` nodes bootstrap the cluster, and the others join it.
    pub(crate) fn new(nodes: usize, voters: usize) -> Self {
        let voters: Vec<NodeId> = (0..voters as u64).map(NodeId).collect();
        let members = Membership::new(&voters).expect("a run has valid initial voters");
        NodeConformance {
            checker: Conformance::new(nodes, &members),
            nodes: (0..nodes).map(|_| Progress::Running).collect(),
            reads: Reads::new(nodes),
        }
    }

    /// Checks what a node has done in one call of its driver. A call in which the process crashes
    /// counts too, because its writes may survive.
    pub(crate) fn check(&mut self, id: NodeId, journal: Vec<Entry>) -> Result<(), String> {
        for entry in journal {
            if let Err(mismatch) = self.map_entry(id, entry) {
                return Err(format!(
                    "node {id} departs from the specification: {mismatch}"
                ));
            }
        }
        Ok(())
    }

    fn map_entry(&mut self, id: NodeId, entry: Entry) -> Checked {
        let progress = &mut self.nodes[id.0 as usize];
        match entry {
            Entry::Restored(stored) => {
                *progress = Progress::Written(Barrier::Start(stored, Vec::new()));
                self.reads.crashed(&mut self.checker, id);
            }
            Entry::Stepped(step) => match progress {
                Progress::Written(Barrier::Start(_, steps))
                | Progress::Syncing(Barrier::Start(_, steps)) => steps.push(*step),
                _ => self.stepped(id, &step)?,
            },
            Entry::Executed(output) => self.executed(id, &output)?,
            Entry::SyncBegan => {
                *progress = match take(progress) {
                    Progress::Written(barrier) => Progress::Syncing(barrier),
                    other => other,
                };
                self.checker.sync_began(id);
            }
            Entry::Synced => self.synced(id)?,
            Entry::Read(step) => self.reads.map_step(&mut self.checker, id, step)?,
        }
        Ok(())
    }

    fn executed(&mut self, id: NodeId, output: &Output) -> Checked {
        let progress = &mut self.nodes[id.0 as usize];
        if !matches!(progress, Progress::Running) {
            let specified = format_args!("none until the start, vote or snapshot is durable");
            return Err(differs("the next action", output, &specified));
        }
        match *output {
            Output::Persist(_) => {
                *progress = Progress::Written(Barrier::Persist);
                Ok(())
            }
            Output::Log(LogAction::InstallSnapshot { position }) => {
                *progress = Progress::Written(Barrier::Snapshot(position));
                self.checker.wrote(id, position)
            }
            _ => self.checker.executed(id, output),
        }
    }

    fn synced(&mut self, id: NodeId) -> Checked {
        let progress = &mut self.nodes[id.0 as usize];
        match take(progress) {
            Progress::Syncing(Barrier::Start(stored, steps)) => self.restarted(id, &stored, &steps),
            Progress::Syncing(Barrier::Persist) => {
                self.checker.persisted(id)?;
                self.checker.synced(id)
            }
            // A node that joins may install an empty snapshot, which has nothing to apply.
            Progress::Syncing(Barrier::Snapshot(EMPTY)) => self.checker.synced(id),
            Progress::Syncing(Barrier::Snapshot(entry)) => {
                self.checker.synced(id)?;
                self.checker.take(id, Action::Apply { entry })
            }
            unchanged @ (Progress::Running | Progress::Written(_)) => {
                *progress = unchanged;
                self.checker.synced(id)
            }
        }
    }

    fn restarted(&mut self, id: NodeId, stored: &HardState, steps: &[Step]) -> Checked {
        for step in steps {
            if step.event.is_none() {
                let base = step.state.log().map_or(EMPTY, |log| log.base());
                self.checker
                    .restarted(id, stored, base, step.state.last_log())?;
            }
            self.stepped(id, step)?;
        }
        Ok(())
    }

    fn stepped(&mut self, id: NodeId, step: &Step) -> Checked {
        self.checker
            .stepped(id, step.event.as_ref(), &step.actions, &step.state)
    }
}

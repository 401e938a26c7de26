//! Checks that a run of real cores is a run of the specification that `spec/proof/` proves safe.
//!
//! The checker keeps the state of the specification beside the run. It maps each step of a core,
//! and each action that a driver executes, to actions of the specification. It tests their guards,
//! and compares the resulting states. So a forbidden step fails, even if it would take three more
//! terms to lose an entry. `raft-core/docs/internals/proof.md` has an overview.
//!
//! - The specification: `logs`, `state` and `actions`.
//! - The mapping: `steps` (the core) and `driver` (its disk, messages and reads).
//! - `node` and `node_reads` feed the journals of whole `Node`s into that mapping.
//! - `sample` records actions, so that the prover's own formulas can check this copy of the
//!   specification.

mod actions;
mod driver;
mod logs;
mod node;
mod node_reads;
mod sample;
mod state;
mod steps;

use core::fmt;

use raft_core::{Membership, NodeId};

use self::actions::Action;
use self::driver::Driver;
use self::logs::Members;
use self::sample::Sample;
use self::state::Spec;

pub(crate) use self::node::NodeConformance;

/// The checker of one cluster whose nodes replicate a log. Their ids count from 0.
#[derive(Clone, Debug)]
pub(crate) struct Conformance {
    spec: Spec,
    drivers: Vec<Driver>,
    counts: Counts,
    sample: Option<Box<Sample>>,
}

/// What the checker has accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(
    not(feature = "campaign"),
    allow(unreachable_pub, reason = "the campaign exports it")
)]
pub struct Counts {
    /// The steps of the cores.
    pub steps: u64,
    /// The actions of the specification.
    pub actions: u64,
    /// The elections that were won.
    pub elections: u64,
    /// The times that a leader advanced its commit index.
    pub commits: u64,
    /// The membership changes that a leader appended.
    pub changes: u64,
    /// The snapshots that replaced a log.
    pub snapshots: u64,
    /// The restarts after a crash.
    pub restarts: u64,
}

/// How a node departs from the specification.
#[derive(Clone, Debug)]
pub(crate) struct Mismatch(Box<Cause>);

#[derive(Clone, Debug)]
enum Cause {
    /// A guard of the action does not hold.
    Forbidden { action: Action, guard: &'static str },
    /// A part of the node's state or output is not that of the specification.
    Differs {
        what: &'static str,
        real: String,
        specified: String,
    },
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            Cause::Forbidden { action, guard } => {
                write!(f, "the guard {guard} does not hold for {action:?}")
            }
            Cause::Differs {
                what,
                real,
                specified,
            } => write!(f, "{what} is {real}, but the specification has {specified}"),
        }
    }
}

pub(crate) type Checked = Result<(), Mismatch>;

#[cold]
fn differs(what: &'static str, real: &dyn fmt::Debug, specified: &dyn fmt::Debug) -> Mismatch {
    Mismatch(Box::new(Cause::Differs {
        what,
        real: format!("{real:?}"),
        specified: format!("{specified:?}"),
    }))
}

fn equal<T: PartialEq + fmt::Debug>(what: &'static str, real: T, specified: T) -> Checked {
    if real == specified {
        Ok(())
    } else {
        Err(differs(what, &real, &specified))
    }
}

impl Conformance {
    pub(crate) const MAX_NODES: usize = u64::BITS as usize;

    /// The checker of new nodes, of which `members` are the initial members.
    pub(crate) fn new(nodes: usize, members: &Membership) -> Conformance {
        Conformance {
            spec: Spec::new(nodes, Members::of(members)),
            drivers: vec![Driver::default(); nodes],
            counts: Counts::default(),
            sample: None,
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        self.counts
    }

    /// Tests the guards of an action, and executes it.
    fn take(&mut self, id: NodeId, action: Action) -> Checked {
        if let Err(guard) = actions::check(&self.spec, id, &action) {
            return Err(Mismatch(Box::new(Cause::Forbidden { action, guard })));
        }
        self.spec.execute(id, &action);
        if let Some(sample) = &mut self.sample {
            sample.record(&self.spec, id, &action);
            sample.try_variants(&self.spec);
        }
        self.counts.actions += 1;
        match action {
            Action::BecomeLeader { .. } => self.counts.elections += 1,
            Action::AdvanceCommit { .. } => self.counts.commits += 1,
            Action::ChangeMembers { .. } => self.counts.changes += 1,
            Action::InstallSnapshot { .. } => self.counts.snapshots += 1,
            Action::Restart { .. } => self.counts.restarts += 1,
            _ => {}
        }
        Ok(())
    }

    fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        (0..self.drivers.len() as u64).map(NodeId)
    }

    fn driver(&mut self, id: NodeId) -> &mut Driver {
        &mut self.drivers[id.0 as usize]
    }
}

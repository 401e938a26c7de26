//! Stops the time at a moment at which a fault does the most harm, so that the next step can inject
//! one.
//!
//! Many rules matter only for a round trip, such as between an election and its first commit. A
//! fault at a random time almost never hits such a window, and two in a row never do.
//!
//! | window | in a step | under `faults` in a campaign's JSON report |
//! |---|---|---|
//! | a marker has been reached | `rare-marker` | `RareMarker` |
//! | between a vote and its result | `vote` | `VoteCast` |
//! | between an election and its first commit | `new-leader` | `BeforeFirstCommit` |
//! | between a leader's first heartbeat and its first entry, on a follower | `new-follower` | `BeforeFirstEntry` |
//! | between an entry and its commit | `uncommitted-entry` | `Uncommitted` |
//! | the same for a membership change | `uncommitted-membership` | `ChangingMembers` |
//! | between a commit and its application | `unapplied-entry` | `Unapplied` |
//! | during a leadership transfer | `transfer` | `Transferring` |
//!
//! In a file for `--replay`, these steps kill a leader, and then its successor before its first
//! commit:
//!
//! ```toml
//! steps = ["expect responses", "leader kill", "wait-for new-leader plus-turns 0 at-most 10s", "leader kill", "expect responses"]
//! ```
//!
//! A window that is already open does not count, and the next step also runs after a timeout. With
//! `--html`, the output says which node has entered the window.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::NodeId;
use raft_core::state::Role;

use super::run::Run;
use crate::cluster::Failure;

/// A short state of a member. The names are keys in the JSON report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Window {
    /// It has just reached a marker. One that this run has reached N times counts with a chance of
    /// 1 in N.
    RareMarker,
    /// It has a vote from another member, which has not heard of its victory.
    VoteCast,
    /// It leads, and has not committed an entry of its term.
    BeforeFirstCommit,
    /// It has a follower that has no entry of its term.
    BeforeFirstEntry,
    /// It has an entry that it does not know to be committed.
    Uncommitted,
    /// It has not applied a committed entry.
    Unapplied,
    /// It has a membership that it does not know to be committed.
    ChangingMembers,
    /// It is transferring leadership.
    Transferring,
}

#[derive(Default)]
pub(super) struct Aim {
    /// The member that was in the window when the latest wait ended, unless that timed out.
    pub(super) target: Option<NodeId>,
    /// The markers of each machine's process, and those that the latest turn has added.
    markers: BTreeMap<NodeId, u128>,
    added: u128,
    /// How many processes have reached each marker.
    reached: BTreeMap<u32, u64>,
}

impl Aim {
    /// Call this after each turn.
    pub(super) fn observe(&mut self, node: NodeId, markers: u128) {
        self.added = markers & !self.markers.insert(node, markers).unwrap_or(0);
        for marker in bits(self.added) {
            *self.reached.entry(marker).or_default() += 1;
        }
    }

    pub(super) fn has_reached(&self, marker: u32) -> bool {
        self.reached.contains_key(&marker)
    }
}

fn bits(set: u128) -> impl Iterator<Item = u32> {
    (set.trailing_zeros()..u128::BITS).filter(move |bit| set >> bit & 1 == 1)
}

impl Run<'_> {
    /// Lets at most this time pass, until a member enters the window and the members have had this
    /// many more turns.
    pub(super) fn wait_for(
        &mut self,
        window: Window,
        turns: u32,
        time: Duration,
    ) -> Result<(), Failure> {
        self.aim.target = None;
        self.aim.added = 0;
        let mut open = BTreeSet::from_iter(self.machines());
        open.retain(|node| self.exposed(*node, window).is_some());
        let mut further_turns = 0..turns;
        self.pass_at_most(time, &mut |run, node| {
            if run.aim.target.is_none() {
                match run.exposed(node, window) {
                    Some(target) => run.aim.target = open.insert(node).then_some(target),
                    None => _ = open.remove(&node),
                }
            }
            run.aim.target.is_some() && further_turns.next().is_none()
        })?;
        if let Some(node) = self.aim.target {
            self.note(format!("node {node} has entered the window {window:?}"));
            *self.faults.entry(format!("{window:?}")).or_default() += 1;
        }
        Ok(())
    }

    /// The member that is in the window, as far as the state of this node shows.
    fn exposed(&mut self, node: NodeId, window: Window) -> Option<NodeId> {
        let state = self.cluster.member(node)?.member().state();
        let term = state.current_term();
        let commit = state.commit();
        let last = state.last_log();
        let is_open = match (window, state.role()) {
            (Window::VoteCast, Role::Follower(_)) if state.leader().is_none() => {
                return state.voted_for().filter(|id| *id != node);
            }
            (Window::BeforeFirstEntry, Role::Follower(_)) if last.term < term => {
                return state.leader();
            }
            (Window::BeforeFirstCommit, Role::Leader(_)) => {
                state.log()?.term_at(commit) != Some(term)
            }
            (Window::Transferring, Role::Leader(leader)) => leader.transfer.is_some(),
            (Window::Uncommitted, _) => commit < last.index,
            (Window::Unapplied, _) => self.applied(node) < commit,
            (Window::ChangingMembers, _) => state.members_at(commit)? != state.membership(),
            (Window::RareMarker, _) => {
                bits(self.aim.added).any(|bit| self.dice.one_in(self.aim.reached[&bit]))
            }
            _ => false,
        };
        is_open.then_some(node)
    }
}

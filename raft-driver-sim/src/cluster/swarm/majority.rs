//! The lasting faults of a minority, and the time that the others get for their progress.

use core::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_replica::member::MemberChange;

use super::plan::ENTRY;
use super::run::{CRASHES, Load, Run, heal, revive};
use crate::cluster::{Crash, Failure, Promise};

/// How many election timeouts of a wait may pass without a leader.
const ELECT: u32 = 30;
/// The limit of each wait with the flow of data.
const AT_MOST: u32 = 600;
/// A member measures its disk and repeats a failed write once a second.
const HOUSEKEEPING: Duration = Duration::from_secs(3);
/// How many snapshots a member may fetch from one leader: an old one that was under way, a damaged one, and a sound one.
pub(super) const SNAPSHOTS: u64 = 3;

/// A fault that lasts for the whole phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lasting {
    Down,
    Suspended,
    Isolated,
    Deaf,
    Mute,
    HangingDisk,
    FilledDisk,
    /// The node is down at first. It returns over a link that carries the load barely, or not at all.
    SlowLink,
}

pub(super) struct Majority<'r, 'a> {
    pub(super) run: &'r mut Run<'a>,
    pub(super) faulty: Vec<NodeId>,
    /// The faulty nodes that will return over a slow link.
    pub(super) slow: Vec<NodeId>,
    pub(super) counts_snapshots: bool,
    /// The number of leaders so far, and how many snapshots each node had fetched when the last was elected.
    fetched: (usize, Vec<u64>),
}

impl<'r, 'a> Majority<'r, 'a> {
    pub(super) fn new(run: &'r mut Run<'a>) -> Self {
        Majority {
            run,
            faulty: Vec::new(),
            slow: Vec::new(),
            counts_snapshots: true,
            fetched: (usize::MAX, Vec::new()),
        }
    }

    /// The voters without a fault, but for one that is being removed.
    pub(super) fn healthy(&self) -> Vec<NodeId> {
        let operator = &self.run.operator;
        let is_healthy = |id: &NodeId| {
            !self.faulty.contains(id) && operator.change != Some(MemberChange::Remove(*id))
        };
        operator.voters.iter().copied().filter(is_healthy).collect()
    }

    pub(super) fn applied(&self, node: NodeId) -> LogIndex {
        self.run
            .cluster
            .member(node)
            .map_or(LogIndex(0), |it| it.machine().applied())
    }

    fn last(&self, node: NodeId) -> LogIndex {
        self.run
            .cluster
            .member(node)
            .map_or(LogIndex(0), |it| it.member().state().last_log().index)
    }

    /// A leader without a fault whom all healthy members follow.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let cluster = &self.run.cluster;
        let leader = cluster.leader().filter(|id| !self.faulty.contains(id))?;
        let follows = |id: &NodeId| {
            cluster
                .view(*id)
                .is_some_and(|view| view.leader == Some(leader))
        };
        self.healthy().iter().all(follows).then_some(leader)
    }

    pub(super) fn heal_all(&mut self) {
        self.slow.clear();
        self.fetched.0 = usize::MAX;
        let run = &mut *self.run;
        run.note(format!(
            "a calm begins, voters {:?}, change {:?}",
            run.operator.voters, run.operator.change
        ));
        run.cluster
            .set_conditions(run.plan.setup.network, run.plan.setup.network);
        run.cluster.partition(&[]);
        for node in run.operator.members() {
            heal(run, node);
        }
        for &node in &run.operator.removed {
            run.cluster.heal(node);
            run.cluster.set_bandwidth(node, run.plan.setup.bandwidth);
            if run.dice.one_in(2) {
                run.cluster.crash(node, Crash::Kill);
            }
        }
        run.set_load(Load::Light(1));
    }

    /// Ends all faults. After a pause of some election timeouts, other nodes get lasting ones.
    pub(super) fn choose_minority(&mut self, pause: u32) -> Result<(), Failure> {
        let former = std::mem::take(&mut self.faulty);
        self.heal_all();
        let run = &mut *self.run;
        run.pass(run.plan.timeout() * pause)?;
        for _ in 0..run.dice.below(4) {
            let any = run.dice.pick(&run.operator.voters);
            let leader = run
                .cluster
                .leader()
                .filter(|id| run.operator.voters.contains(id));
            let node = leader.filter(|_| run.dice.one_in(2)).unwrap_or(any);
            if !self.faulty.contains(&node)
                && !former.contains(&node)
                && run
                    .operator
                    .can_spare(&[&self.faulty[..], &[node]].concat())
            {
                self.faulty.push(node);
                self.slow
                    .extend((afflict(run, node) == Lasting::SlowLink).then_some(node));
            }
        }
        Ok(())
    }

    /// Checks the snapshots, and restarts a member that a fault of the storm has stopped only now.
    pub(super) fn supervise(&mut self) -> Result<(), Failure> {
        let (run, fetched) = (&mut *self.run, &mut self.fetched);
        if fetched.0 != run.cluster.leaders().len() {
            let counts = run
                .cluster
                .node_ids()
                .map(|id| run.cluster.counts(id).snapshots);
            *fetched = (run.cluster.leaders().len(), counts.collect());
        }
        for node in run
            .operator
            .members()
            .into_iter()
            .filter(|id| !self.faulty.contains(id))
        {
            revive(run, node);
            let count = run.cluster.counts(node).snapshots - fetched.1[node.0 as usize];
            if count > SNAPSHOTS && self.counts_snapshots {
                return Err(run.cluster.broken(
                    Promise::FewSnapshots,
                    format!("node {node} has fetched {count} snapshots from one leader"),
                ));
            }
        }
        Ok(())
    }

    /// Waits until nothing is `missing`. The limit does not count the time of elections, or in which data flows to a member that lags.
    pub(super) fn wait(
        &mut self,
        promise: Promise,
        timeouts: u32,
        missing: &mut dyn FnMut(&mut Self) -> Option<String>,
    ) -> Result<(), Failure> {
        let (timeout, began) = (self.run.plan.timeout(), self.run.cluster.now());
        let limit = timeout * timeouts + HOUSEKEEPING;
        let (mut idle, mut before, mut leaderless) = (Duration::ZERO, Vec::new(), Duration::ZERO);
        self.run.note(format!("waiting for {promise:?}"));
        while let Some(text) = missing(self) {
            let waited = self.run.cluster.now().since(began);
            if idle > limit
                || leaderless > timeout * ELECT + HOUSEKEEPING
                || waited > timeout * AT_MOST
            {
                return Err(self.run.cluster.broken(
                    promise,
                    format!("{text} after {waited:?}, with T = {timeout:?}"),
                ));
            }
            self.run.pass(timeout / 2)?;
            self.supervise()?;
            let mut members = self.run.operator.members();
            members.retain(|id| !self.faulty.contains(id));
            let places: Vec<_> = members
                .iter()
                .map(|id| {
                    (
                        self.run.cluster.counts(*id).pieces,
                        self.last(*id),
                        self.applied(*id),
                    )
                })
                .collect();
            if has_flowed(&before, &places) {
            } else if self.leader().is_some() {
                idle += timeout / 2;
            } else {
                leaderless += timeout / 2;
            }
            before = places;
        }
        Ok(())
    }
}

/// Whether a member has received a piece of something long, or has advanced and still lacks entries that another had before.
/// A place is a member's count of pieces, its last entry, and its last applied entry.
fn has_flowed(before: &[(u64, LogIndex, LogIndex)], after: &[(u64, LogIndex, LogIndex)]) -> bool {
    let end = before.iter().map(|it| it.1).max().unwrap_or_default();
    before
        .iter()
        .zip(after)
        .any(|(old, new)| new.0 > old.0 || new != old && new.1 < end)
}

fn afflict(run: &mut Run<'_>, node: NodeId) -> Lasting {
    use Lasting::{Deaf, Down, FilledDisk, HangingDisk, Isolated, Mute, SlowLink, Suspended};

    let fault = run.dice.pick(&[
        Down,
        Down,
        Down,
        Suspended,
        Isolated,
        Deaf,
        Mute,
        HangingDisk,
        FilledDisk,
        SlowLink,
        SlowLink,
    ]);
    run.note_fault(&fault, node);
    let cluster = &mut run.cluster;
    match fault {
        Down | SlowLink => cluster.crash(node, run.dice.pick(&CRASHES)),
        Suspended => cluster.set_paused(node, true),
        HangingDisk => cluster.stall_disk(node),
        FilledDisk => cluster.disk(node).fill(run.dice.below(2 * ENTRY)),
        Isolated | Deaf | Mute => {
            for peer in cluster.node_ids() {
                if fault != Deaf {
                    cluster.set_cut(node, peer, true);
                }
                if fault != Mute {
                    cluster.set_cut(peer, node, true);
                }
            }
        }
    }
    fault
}

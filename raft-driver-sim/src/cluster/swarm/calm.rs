//! A phase in which only a minority has faults. The others must make progress.

use core::time::Duration;

use raft_core::{LogIndex, NodeId};
use raft_replica::member::MemberChange;

use super::plan::{Disks, ENTRY};
use super::run::{Load, Run};
use super::storm::{CRASHES, heal};
use crate::cluster::{Crash, Failure, Promise, Write};

/// Time limits in election timeouts. Each is longer by `HOUSEKEEPING`, and by the time in which data flows to a member that lags.
const ELECT: u32 = 30;
const CATCH_UP: u32 = 8;
const ANSWER: u32 = 20;
const CHANGE: u32 = 40;
const LEARN: u32 = 12;
/// The limit of each wait with the flow of data.
const AT_MOST: u32 = 600;
/// A member measures its disk and repeats a failed write once a second.
const HOUSEKEEPING: Duration = Duration::from_secs(3);
const FREE_SPACE: Duration = Duration::from_secs(10);
/// How many snapshots a member may fetch from one leader: an old one that was under way, a damaged one, and a sound one.
const SNAPSHOTS: u64 = 3;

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

struct Calm<'r, 'a> {
    run: &'r mut Run<'a>,
    faulty: Vec<NodeId>,
    slow: Vec<NodeId>,
    /// The number of leaders so far, and how many snapshots each node had fetched when the last was elected.
    fetched: (usize, Vec<u64>),
}

pub(super) fn run(run: &mut Run<'_>) -> Result<(), Failure> {
    let mut calm = Calm {
        run,
        faulty: Vec::new(),
        slow: Vec::new(),
        fetched: (usize::MAX, Vec::new()),
    };
    // The next fault may hit while members catch up.
    let pause = calm.run.dice.pick(&[0, 0, 1, 2]);
    calm.choose_minority(pause)?;
    calm.elect()?;
    if calm.run.plan.disks == Disks::TooSmall {
        calm.clear()?;
    }
    calm.catch_up()?;
    calm.answer()?;
    calm.change_members()?;
    if !calm.faulty.is_empty() && calm.run.dice.one_in(2) {
        // Members that have missed all this are needed at once.
        calm.choose_minority(0)?;
        calm.elect()?;
        calm.catch_up()?;
    }
    calm.tell_removed()?;
    calm.keep_leader()?;
    if calm.run.dice.one_in(6) && calm.slow.is_empty() {
        calm.free_space()?;
    }
    Ok(())
}

impl Calm<'_, '_> {
    /// The voters without a fault, but for one that is being removed.
    fn healthy(&self) -> Vec<NodeId> {
        let operator = &self.run.operator;
        let is_healthy = |id: &NodeId| {
            !self.faulty.contains(id) && operator.change != Some(MemberChange::Remove(*id))
        };
        operator.voters.iter().copied().filter(is_healthy).collect()
    }

    fn applied(&self, node: NodeId) -> LogIndex {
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
    fn leader(&self) -> Option<NodeId> {
        let cluster = &self.run.cluster;
        let leader = cluster.leader().filter(|id| !self.faulty.contains(id))?;
        let follows = |id: &NodeId| {
            cluster
                .view(*id)
                .is_some_and(|view| view.leader == Some(leader))
        };
        self.healthy().iter().all(follows).then_some(leader)
    }

    /// Ends all faults. After a pause of some election timeouts, other nodes get lasting ones.
    fn choose_minority(&mut self, pause: u32) -> Result<(), Failure> {
        let former = std::mem::take(&mut self.faulty);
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
        run.set_load(Load::Light(1));
        Ok(())
    }

    /// Checks the snapshots, and restarts a member that a fault of the storm has stopped only now.
    fn supervise(&mut self) -> Result<(), Failure> {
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
            if run.cluster.view(node).is_none() {
                heal(run, node);
            }
            let count = run.cluster.counts(node).snapshots - fetched.1[node.0 as usize];
            if count > SNAPSHOTS {
                return Err(run.cluster.broken(
                    Promise::FewSnapshots,
                    format!("node {node} has fetched {count} snapshots from one leader"),
                ));
            }
        }
        Ok(())
    }

    /// Waits until nothing is `missing`.
    fn wait(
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

    fn elect(&mut self) -> Result<(), Failure> {
        self.wait(Promise::Elects, 0, &mut |it| {
            it.leader()
                .is_none()
                .then(|| format!("{:?} have no healthy leader", it.healthy()))
        })
    }

    fn draw_load(&mut self) -> Load {
        let is_busy = self.run.plan.disks != Disks::TooSmall && self.run.dice.one_in(2);
        let load = if is_busy { Load::Busy } else { Load::Light(4) };
        self.run.set_load(load);
        load
    }

    fn catch_up(&mut self) -> Result<(), Failure> {
        self.draw_load();
        let goal = self
            .run
            .cluster
            .node_ids()
            .map(|id| self.applied(id))
            .max()
            .unwrap_or_default();
        self.wait(Promise::CatchesUp, CATCH_UP, &mut |it| {
            let node = it.healthy().into_iter().find(|id| it.applied(*id) < goal)?;
            Some(format!("node {node} has not applied entry {goal}"))
        })
    }

    /// Clients stop waiting for commands of the storm, whose retries have become rare.
    fn forget_commands(&mut self) -> Result<(), Failure> {
        for node in self.run.operator.members() {
            self.run.clients.abandon(&mut self.run.cluster, node)?;
        }
        self.run.clients.have_answered.clear();
        self.run.clients.have_read.clear();
        Ok(())
    }

    /// Sends a command unless one waits, and returns whether the node has answered any.
    fn has_answered(&mut self, node: NodeId, write: &Write) -> bool {
        let Run {
            cluster, clients, ..
        } = &mut *self.run;
        let has_answered = clients.have_answered.contains(&node);
        if !has_answered && clients.is_idle(cluster, node) {
            clients.write(cluster, node, write.clone());
        }
        has_answered
    }

    /// Every healthy member answers a command and a read.
    fn answer(&mut self) -> Result<(), Failure> {
        self.forget_commands()?;
        self.wait(Promise::Answers, ANSWER, &mut |it| {
            let mut missing = None;
            for node in it.healthy() {
                if !it.run.clients.have_read.contains(&node) {
                    it.run.clients.read(&mut it.run.cluster, node);
                    missing = Some(format!("node {node} has served no read"));
                }
                if !it.has_answered(node, &Write::pad(0)) {
                    missing = Some(format!("node {node} has answered no command"));
                }
            }
            missing
        })
    }

    /// Runs one command through any healthy member, without other load.
    fn call(&mut self, write: &Write, name: &str) -> Result<(), Failure> {
        self.run.set_load(Load::None);
        self.forget_commands()?;
        let node = self.run.dice.pick(&self.healthy());
        self.wait(Promise::Answers, ANSWER, &mut |it| {
            (!it.has_answered(node, write)).then(|| format!("node {node} has not answered {name}"))
        })
    }

    fn clear(&mut self) -> Result<(), Failure> {
        self.call(&Write::clear(), "a deletion")
    }

    fn change_members(&mut self) -> Result<(), Failure> {
        if !self.run.plan.changes_members {
            return Ok(());
        }
        for _ in 0..self
            .run
            .dice
            .below(4)
            .max(self.run.operator.change.is_some().into())
        {
            self.run
                .operator
                .begin(&mut self.run.cluster, &mut self.run.dice, &self.faulty);
            let node = self.run.dice.pick(&self.healthy());
            self.run.note(format!(
                "{:?} through node {node}",
                self.run.operator.change
            ));
            self.wait(Promise::ChangesMembers, CHANGE, &mut |it| {
                it.run.operator.ask(&mut it.run.cluster, node);
                Some(format!(
                    "{:?} is not done",
                    it.run.operator.change.as_ref()?
                ))
            })?;
        }
        Ok(())
    }

    /// A removed node boots again. It learns of its removal if it has the address of a healthy member.
    fn tell_removed(&mut self) -> Result<(), Failure> {
        for node in self.run.operator.removed.clone() {
            if self.faulty.contains(&node) || self.run.dice.one_in(2) {
                continue;
            }
            self.run.cluster.disk(node).undo_damage();
            self.run.start(node);
            self.wait(Promise::LearnsRemoval, LEARN, &mut |it| {
                let cluster = &it.run.cluster;
                let can_ask = it
                    .healthy()
                    .iter()
                    .any(|id| cluster.host(node).peers.contains(id));
                (can_ask && !cluster.view(node)?.removed)
                    .then(|| format!("node {node} does not know that it was removed"))
            })?;
            self.run.cluster.crash(node, Crash::Kill);
            self.run.operator.removed.retain(|id| *id != node);
        }
        Ok(())
    }

    /// Neither load, nor a large write, nor silence, nor a slow follower causes an election.
    fn keep_leader(&mut self) -> Result<(), Failure> {
        let plan = self.run.plan.clone();
        // Late packets and hand-overs of the storm end meanwhile.
        self.run.set_load(Load::Light(4));
        self.run.pass(4 * plan.timeout())?;
        self.supervise()?;
        self.elect()?;
        let leaders = self.run.cluster.leaders().len();
        if plan.large > 0 {
            self.call(&Write::pad(plan.large as usize), "a large write")?;
        }
        self.bear_load()?;
        if self.run.dice.one_in(3) {
            self.run.set_load(Load::Light(50));
            let time = self.run.dice.up_to(600 * plan.timeout());
            self.run.pass(time)?;
        }
        match self.run.cluster.leaders().len() - leaders {
            more @ 1.. if !plan.takes_back => Err(self.run.cluster.broken(
                Promise::KeepsLeader,
                format!("{more} elections without a fault"),
            )),
            _ => self.answer(),
        }
    }

    /// Lets the clients write, while the slow members return.
    fn bear_load(&mut self) -> Result<(), Failure> {
        let (load, plan) = (self.draw_load(), self.run.plan.clone());
        let percent = self.run.dice.pick(&[6, 12, 50, 115, 115]);
        self.run.note(format!(
            "the leader must stay, load {load:?}, slow links carry {percent} %"
        ));
        self.run.avoided.clone_from(&self.slow);
        let fetched = |it: &Self| {
            it.slow
                .first()
                .map_or(0, |id| it.run.cluster.counts(*id).snapshots)
        };
        let before = fetched(self);
        let steps = if self.slow.is_empty() {
            self.run.dice.pick(&[1, 2, 4, 16])
        } else {
            self.run.dice.pick(&[8, 40])
        };
        for step in 0..steps {
            if step == steps / 4 && !plan.takes_back {
                for &node in &self.slow {
                    self.run.cluster.set_bandwidth(
                        node,
                        plan.rate * 10 * percent / plan.timeout().as_millis() as u64,
                    );
                    self.run.start(node);
                }
            }
            self.run.pass(4 * plan.timeout())?;
            self.supervise()?;
        }
        self.run.avoided.clear();
        match fetched(self) - before {
            count if count > SNAPSHOTS && percent > 100 && plan.has_even_load() => {
                Err(self.run.cluster.broken(
                    Promise::FewSnapshots,
                    format!(
                        "node {} has fetched {count} snapshots over a link that carries the load",
                        self.slow[0]
                    ),
                ))
            }
            _ => Ok(()),
        }
    }

    /// After all values are deleted, two segments and a snapshot stay.
    fn free_space(&mut self) -> Result<(), Failure> {
        self.run.set_load(Load::None);
        let held = |it: &Self| {
            it.healthy()
                .iter()
                .filter_map(|id| {
                    Some(
                        it.run
                            .cluster
                            .member(*id)?
                            .machine()
                            .replica()
                            .state()
                            .bytes(),
                    )
                })
                .max()
        };
        let before = held(self);
        self.clear()?;
        self.catch_up()?;
        self.run.set_load(Load::None);
        self.run.pass(FREE_SPACE)?;
        if before == Some(0) || held(self) != Some(0) {
            return Ok(());
        }
        let bound =
            2 * self.run.plan.setup.limits.segment() + self.run.empty_snapshot() + 4 * ENTRY;
        let cluster = &self.run.cluster;
        match self
            .healthy()
            .into_iter()
            .map(|id| (cluster.disk(id).used(), id))
            .max()
        {
            Some((used, node)) if used > bound => Err(cluster.broken(
                Promise::FreesSpace,
                format!(
                    "node {node} holds {used} bytes for an empty state, and the bound is {bound}"
                ),
            )),
            _ => Ok(()),
        }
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

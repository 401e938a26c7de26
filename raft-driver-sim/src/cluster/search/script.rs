//! Carries out the steps of a scenario.
//!
//! A fault may occur at any moment, so no step assumes which node is the leader or is running. Each
//! step inspects the cluster again after every change, and retries its request as a client or an
//! operator would.

use core::time::Duration;
use std::sync::Arc;

use raft_core::{LogIndex, LogPosition, NodeId};
use raft_replica::member::{self, Admin, Input, MemberChange, OpenError, Reply, Token, recover};
use raft_replica::{Session, Storage};

use super::outages::{Outage, Until};
use super::run::{Run, TICK};
use super::scenario::T;
use super::step::Step;
use crate::cluster::database::{Origin, Stored};
use crate::cluster::placement::Placement;
use crate::cluster::{Crash, Failure, Promise, address};
use crate::random::{Random, Stream};
use crate::time::Time;

/// The average size of the entries of a burst.
const BURST_BYTES: usize = 400;
/// Enough for a leader to append a command, but not to commit it.
const APPEND_TIME: Duration = Duration::from_micros(100);

/// Enough for the survivor of a rehearsal to lead, and to add a node.
const REHEARSAL_TIMEOUTS: u32 = 8;

/// What a step still waits for. `None` if it is done.
pub(super) type Missing = Option<String>;

/// The progress of the current step.
pub(super) struct Progress {
    began: Time,
    is_first_attempt: bool,
    /// The number of the first command of the current write, and when the write was last submitted.
    write: Option<(usize, Time)>,
    /// The highest commit index when the step began.
    commit: LogIndex,
    /// The operator's latest request.
    request: Option<Token>,
    /// How often the node had been started when it got that request.
    starts: u32,
}

impl Progress {
    pub(super) fn new<S: Storage>(run: &Run<'_, S>) -> Progress {
        let members = run.members.iter().filter_map(|id| run.cluster.member(*id));
        let commits = members.map(|running| running.member().state().commit());
        Progress {
            began: run.cluster.now(),
            is_first_attempt: true,
            write: None,
            commit: commits.max().unwrap_or_default(),
            request: None,
            starts: 0,
        }
    }
}

impl Step {
    /// How long the step may be stuck before an outage is ended to unblock it.
    pub(super) fn stuck_timeout(self) -> Duration {
        match self {
            // Long enough to replace a silent disk while the outage lasts.
            Step::Settle | Step::ScaleUp(_) | Step::ScaleDown(_) => 14 * T,
            Step::Wait(timeouts) => (timeouts + 1) * T,
            _ => 6 * T,
        }
    }

    /// The invariant that is violated if the step never completes.
    pub(super) fn invariant(self) -> Promise {
        match self {
            Step::Lead(_) => Promise::Elects,
            Step::Add(_)
            | Step::AddLearner(_)
            | Step::Promote(_)
            | Step::Remove(_)
            | Step::ScaleUp(_)
            | Step::ScaleDown(_) => Promise::ChangesMembers,
            Step::Wipe(_) | Step::DeleteDatabase(_) | Step::WipeDirectory(..) => Promise::Heals,
            Step::CompactNow(_) => Promise::FreesSpace,
            Step::Settle => Promise::CatchesUp,
            Step::Stop(_) | Step::AwaitExits => Promise::Runs,
            Step::SiteReturns => Promise::StopsPredecessor,
            _ => Promise::Answers,
        }
    }
}

impl<S: Storage> Run<'_, S> {
    pub(super) fn advance(
        &mut self,
        step: Step,
        progress: &mut Progress,
    ) -> Result<Missing, Failure> {
        let is_first_attempt = std::mem::take(&mut progress.is_first_attempt);
        match step {
            Step::Write(node, bytes) => return Ok(self.write(node, bytes, progress)),
            Step::Compact(bytes) => return Ok(self.compact(bytes, progress)),
            Step::CompactNow(node) => return Ok(self.compact_now(node, progress)),
            Step::Lead(node) => return Ok(self.lead(node)),
            Step::Add(node) => return Ok(self.add(node, progress)),
            Step::AddLearner(node) => return Ok(self.add_learner(node, progress)),
            Step::Promote(node) => {
                self.learners.remove(&node);
                return Ok(self.change(Admin::ChangeMembers(MemberChange::Promote(node)), progress));
            }
            Step::Remove(node) => return Ok(self.remove(node, progress)),
            Step::ScaleUp(node) => return Ok(self.scale_up(node)),
            Step::ScaleDown(node) => return Ok(self.scale_down(node)),
            Step::Settle => return Ok(self.unsettled()),
            Step::Stop(node) => return Ok(self.stop(node, is_first_attempt)),
            Step::PrepareTransfers => self.cluster.prepare_transfers(),
            Step::RunPrograms => self.run_programs(),
            Step::Terminate(node) => self.cluster.terminate(node),
            Step::AwaitExits => return Ok(self.await_exits()),
            Step::Wait(timeouts) if self.cluster.now() < progress.began + timeouts * T => {
                return Ok(Some("the wait is not over".to_owned()));
            }
            Step::Wait(_) => {}
            Step::Wipe(node) | Step::DeleteDatabase(node) | Step::WipeDirectory(node, _)
                if !self.may_wipe(node) =>
            {
                return Ok(Some(format!("nodes {:?} have not healed", self.wiped)));
            }
            Step::Wipe(node) => self.wipe(node),
            Step::DeleteDatabase(node) => self.delete_database(node),
            Step::WipeDirectory(node, origin) => self.wipe_directory(node, origin),
            Step::CopyDirectory(node) => self.copy = Some(self.cluster.disk(node).copy()),
            Step::RestoreCopy(node) => self.restore_copy(node),
            Step::CopyFiles(node) => self.cluster.copy_files(node),
            Step::Submit(node, bytes) => self.send(node, bytes)?,
            Step::Rush(node, count) => (0..count).try_for_each(|_| self.send(node, 0))?,
            Step::TimeOut(node) => self.clients.abandon(&mut self.cluster, node),
            Step::Burst(node, count) => self.burst(node, count)?,
            Step::Shrink(node, bytes) => self.cluster.disk(node).set_capacity(bytes),
            Step::Recover | Step::RecoverBesideSite => self.recover(step)?,
            Step::SiteReturns => return Ok(self.site_returns()),
            Step::CloneHost(node) => self.clone_host(node),
            Step::Rehearse(node) => self.rehearse(node)?,
            Step::AttachRehearsal(node) => self.attach_rehearsal(node),
            Step::ReturnDirectory(node) => self.return_directory(node),
            Step::Install(node, binary) => {
                self.cluster.versions.installed.insert(node, binary);
                self.cluster.crash(node, Crash::Kill);
                self.restart_members();
            }
            Step::Begin(outage) => self.begin(outage),
            Step::End(outage) => {
                let ends = |until, other| until == Until::Step && other == outage;
                self.outages.end_if(&mut self.cluster, ends);
                self.restart_members();
                // Read now, while a leader that was paused has not yet noticed that its lease has
                // expired.
                self.clients.read_everywhere(&mut self.cluster);
            }
            Step::Repair => self.repair(),
            Step::Blackout => {
                self.cut_all_power();
                self.restart_members();
            }
        }
        Ok(None)
    }

    pub(super) fn begin(&mut self, outage: Outage) {
        self.outages.begin(&mut self.cluster, outage, Until::Step);
    }

    fn delete_database(&mut self, node: NodeId) {
        self.cluster.crash(node, Crash::Kill);
        self.cluster
            .disk(node)
            .with_database(|stored| *stored = Stored::deleted());
        self.wiped.insert(node);
    }

    fn clone_host(&mut self, node: NodeId) {
        let machine = self.cluster.stray_machines().next();
        let machine = machine.expect("the scenario has addresses");
        self.cluster.clone_host(node, machine);
        self.cluster.start(machine);
    }

    fn wipe_directory(&mut self, node: NodeId, origin: Origin) {
        let database = match origin {
            Origin::Own => self
                .cluster
                .disk(node)
                .with_database(|stored| stored.clone()),
            _ => Stored::default().with_other_rows(origin),
        };
        self.wipe(node);
        self.cluster
            .disk(node)
            .with_database(|stored| *stored = database);
    }

    fn rehearse(&mut self, node: NodeId) -> Result<(), Failure> {
        let machines: Vec<_> = self.cluster.stray_machines().collect();
        let machines = machines.try_into().expect("the scenario has addresses");
        let add = self.cluster.set_up_rehearsal(node, machines);
        // A fault may have wiped the node.
        if self.try_recovery(machines[0], true).is_ok() {
            machines.into_iter().for_each(|id| self.cluster.start(id));
            for _ in 0..REHEARSAL_TIMEOUTS {
                self.cluster.admin(machines[0], add.clone());
                self.pass(T)?;
            }
        }
        Ok(())
    }

    fn attach_rehearsal(&mut self, node: NodeId) {
        let copy = self.cluster.disk(node).copy();
        let random = Box::new(Random::new(node.0, Stream::Script));
        member::rehearse_recovery(Arc::new(copy.clone()), random, Duration::ZERO, |_| true)
            .expect("the node has run without faults");
        self.copy = Some(self.cluster.swap_disk(node, copy));
        self.cluster.host_mut(node).placement = Placement::WrongDirectory;
        self.wiped.insert(node);
        self.old_disk = Some(self.cluster.host(node).disk);
    }

    fn return_directory(&mut self, node: NodeId) {
        let own = self.copy.take().expect("the scenario has attached another");
        self.cluster.swap_disk(node, own);
        self.cluster.host_mut(node).placement = Placement::Configured;
        self.old_disk = None;
    }

    fn site_returns(&mut self) -> Missing {
        self.cluster.wires.addresses.unreachable.clear();
        let machine = self.cluster.former_hosts().next()?;
        Some(format!("machine {machine} still runs the former cluster"))
    }

    fn restore_copy(&mut self, node: NodeId) {
        let copy = self.copy.take().expect("the scenario has taken a copy");
        let disk = self.cluster.host(node).disk;
        self.cluster.swap_disk(node, copy);
        self.cluster.safety.forget(disk);
        self.wiped.insert(node);
        self.old_disk = Some(disk);
    }

    fn repair(&mut self) {
        self.outages.end_if(&mut self.cluster, |_, _| true);
        self.cluster.wires.traffic.packet_faults.clear();
        for node in self.cluster.node_ids() {
            self.cluster.heal(node);
            self.cluster.disk(node).set_capacity(u64::MAX);
        }
    }

    fn cut_all_power(&mut self) {
        for node in self.cluster.node_ids() {
            self.cluster.crash(node, Crash::PowerCut);
        }
    }

    fn submit(&mut self, node: NodeId, bytes: usize) {
        let member = self.cluster.member(node);
        let state = member.and_then(|running| running.machine().state().ok());
        let command = (self.commands)(self.clients.submitted as u64, bytes, state);
        // A member that is down or busy may refuse it.
        let _ = self.clients.submit(&mut self.cluster, node, &command);
    }

    fn send(&mut self, node: NodeId, bytes: usize) -> Result<(), Failure> {
        self.submit(node, bytes);
        self.pass(APPEND_TIME)
    }

    /// A caller has only a few requests in flight, so one command has all the bytes, and the other
    /// entries open sessions.
    fn burst(&mut self, node: NodeId, count: usize) -> Result<(), Failure> {
        self.send(node, count * BURST_BYTES)?;
        self.clients.abandon(&mut self.cluster, node);
        for request in
            (1..count as u64).filter_map(|nonce| Session::<S>::new(None, nonce).request())
        {
            if let Some(member) = self.cluster.member_mut(node) {
                member.handle(Input::Request(request.into()));
            }
            self.pass(APPEND_TIME)?;
        }
        Ok(())
    }

    fn write(&mut self, node: NodeId, bytes: usize, progress: &mut Progress) -> Missing {
        let now = self.cluster.now();
        match progress.write {
            None => {
                progress.write = Some((self.clients.submitted, now));
                self.submit(node, bytes);
            }
            Some((first, _)) if self.clients.acknowledged >= Some(first) => {
                // Read now, while the followers do not yet know about this commit.
                self.clients.read_everywhere(&mut self.cluster);
                return None;
            }
            Some((first, at)) => {
                if let Some(leader) = self.cluster.leader()
                    && let server = self.server_for(leader)
                    && now.since(at) >= TICK
                    && !self.clients.waits_on(server, first)
                    && !(self.clients.waits_on(node, first) && self.follows(node, leader))
                {
                    progress.write = Some((first, now));
                    self.submit(server, bytes);
                }
            }
        }
        Some("no command is acknowledged".to_owned())
    }

    /// The leader, or another member if the leader refuses its clients because of its state.
    fn server_for(&self, leader: NodeId) -> NodeId {
        let serves = |id: &NodeId| {
            self.cluster
                .view(*id)
                .is_some_and(|view| !view.has_wrong_state)
        };
        let mut nodes = [leader].into_iter().chain(self.members.iter().copied());
        nodes.find(serves).unwrap_or(leader)
    }

    fn follows(&self, node: NodeId, leader: NodeId) -> bool {
        self.cluster.view(node).and_then(|view| view.leader) == Some(leader)
    }

    fn compact(&mut self, bytes: usize, progress: &mut Progress) -> Missing {
        if let Some(leader) = self.cluster.leader() {
            let log = self.cluster.member(leader)?.member().state().log();
            if log.is_some_and(|log| log.base().index > progress.commit) {
                return None;
            }
            // The pause gives the leader time for its snapshot.
            let now = self.cluster.now();
            let is_done = |(first, at): &mut (usize, Time)| {
                self.clients.acknowledged >= Some(*first) && now.since(*at) >= T / 10
            };
            progress.write.take_if(is_done);
            if progress
                .write
                .is_none_or(|(first, _)| self.clients.acknowledged < Some(first))
            {
                self.write(leader, bytes, progress);
            }
        }
        Some("the leader has not compacted its log".to_owned())
    }

    /// Repeats the request only after an error or a restart, so a lost reply makes the step fail.
    fn compact_now(&mut self, node: NodeId, progress: &mut Progress) -> Missing {
        let reply = progress.request.and_then(|token| self.cluster.reply(token));
        if matches!(reply, Some(Reply::Compacted(Ok(_)))) {
            return None;
        }
        let starts = self.cluster.counts(node).starts;
        if (reply.is_some() || progress.starts != starts) && self.cluster.host(node).runs() {
            progress.starts = starts;
            progress.request = Some(self.cluster.admin(node, Admin::Compact));
        }
        Some(format!("node {node} has not compacted its log: {reply:?}"))
    }

    fn lead(&mut self, node: NodeId) -> Missing {
        match self.cluster.leader() {
            Some(leader) if leader == node => return None,
            Some(leader) => _ = self.cluster.admin(leader, Admin::Transfer(Some(node))),
            None => {}
        }
        Some(format!("node {node} does not lead"))
    }

    fn add(&mut self, node: NodeId, progress: &mut Progress) -> Missing {
        if self.members.insert(node) {
            self.restart_members();
        }
        let change = MemberChange::Add(node, address(node));
        self.change(Admin::ChangeMembers(change), progress)
    }

    fn add_learner(&mut self, node: NodeId, progress: &mut Progress) -> Missing {
        self.learners.insert(node);
        if self.members.insert(node) {
            self.restart_members();
        }
        self.change(
            Admin::ChangeMembers(MemberChange::AddLearner(node, address(node))),
            progress,
        )
    }

    fn remove(&mut self, node: NodeId, progress: &mut Progress) -> Missing {
        let missing = self.change(Admin::ChangeMembers(MemberChange::Remove(node)), progress);
        if missing.is_none() {
            self.members.remove(&node);
            self.wiped.remove(&node);
            self.clients.forget(node);
            self.cluster.crash(node, Crash::Kill);
        }
        missing
    }

    fn scale_up(&mut self, node: NodeId) -> Missing {
        if self.members.insert(node) {
            self.restart_members();
        }
        (!self.is_ready(node)).then(|| format!("node {node} has not joined"))
    }

    fn scale_down(&mut self, node: NodeId) -> Missing {
        if self.wiped.is_empty() && self.members.remove(&node) {
            self.clients.forget(node);
            self.cluster.crash(node, Crash::Kill);
            self.leaving = Some(node);
        }
        let leader = self.cluster.leader().and_then(|id| self.cluster.member(id));
        let has_left = leader
            .map(|running| running.member().state())
            .is_some_and(|state| {
                state.membership().slot_of(node).is_none()
                    && state.membership().since() <= state.commit()
            });
        let has_left = self.leaving.take_if(|_| has_left).is_some();
        (!has_left).then(|| format!("node {node} has not left"))
    }

    fn change(&mut self, change: Admin, progress: &mut Progress) -> Missing {
        let reply = progress.request.and_then(|token| self.cluster.reply(token));
        if reply == Some(Reply::Step(member::Step::Done)) {
            return None;
        }
        let missing = format!("{change:?} is not done: {reply:?}");
        if let Some(leader) = self.cluster.leader() {
            progress.request = Some(self.cluster.admin(leader, change));
        }
        Some(missing)
    }

    fn unsettled(&self) -> Missing {
        let leader = self.cluster.leader();
        let Some(leader) = leader.and_then(|id| self.cluster.member(id)) else {
            return Some("there is no leader".to_owned());
        };
        let last = leader.member().state().last_log().index;
        let applied = |id| {
            self.cluster
                .member(id)
                .map(|running| running.machine().applied())
        };
        if let Some(node) = self.members.iter().find(|id| applied(**id) != Some(last)) {
            return Some(format!("node {node} has not applied entry {last}"));
        }
        if let Some(node) = self.clients.waiting() {
            return Some(format!("a command or a read on node {node} still waits"));
        }
        let node = self.members.iter().find(|id| !self.is_ready(**id))?;
        Some(format!("node {node} is not ready"))
    }

    /// The longest log holds every committed entry, because at most a minority of the disks was
    /// wiped.
    fn recover(&mut self, step: Step) -> Result<(), Failure> {
        self.cut_all_power();
        let ids = self.members.clone();
        ids.iter()
            .for_each(|id| self.cluster.disk(*id).end_faults());
        let position = |id: &NodeId| Some((self.try_recovery(*id, false).ok()?, *id));
        let survivor = ids.iter().filter_map(position).max().map(|(_, id)| id);
        let Some(survivor) = survivor.filter(|id| self.try_recovery(*id, true).is_ok()) else {
            let text = "no node can be recovered".to_owned();
            return Err(self.cluster.broken(Promise::Runs, text));
        };
        self.wiped.clear();
        let others: Vec<_> = ids.into_iter().filter(|id| *id != survivor).collect();
        if matches!(step, Step::RecoverBesideSite) {
            self.cluster.lose_site(&others);
            let site = self.cluster.stray_machines();
            site.for_each(|machine| self.cluster.start(machine));
        }
        others.into_iter().for_each(|node| self.wipe(node));
        self.restart_members();
        Ok(())
    }

    /// Returns the last entry of a node. Only a confirmed recovery changes its files.
    fn try_recovery(&self, node: NodeId, confirms: bool) -> Result<LogPosition, OpenError> {
        let disk = self.cluster.disk(node).clone();
        let mut last = LogPosition::default();
        let random = Box::new(Random::new(node.0, Stream::Script));
        recover(Arc::new(disk), random, Duration::ZERO, |survivor| {
            last = survivor.last;
            confirms
        })?;
        Ok(last)
    }
}

//! The part of a simulated cluster that is generic over the state machine.

use core::ops::{Deref, DerefMut};
use core::time::Duration;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;
use std::sync::Arc;

use raft_core::NodeId;
use raft_core::config::ConfigError;
use raft_replica::member::{
    Admin, Condition, Disk, DriverHealth, Inline, Input, Job, Lane, Member, MemberChange, Output,
    Reply, Start, Step, Token, open_with_backup, open_without_log,
};
use raft_replica::{CommandError, Outcome, Refusal, Replica, Storage, Ticket};

use super::claims::replaces_rejected_export;
use super::database::ExportError;
use super::dir::SimDir;
use super::exits::Exit;
use super::failure::{Failure, Promise};
use super::host::{LANES, LaneItem};
use super::hosts::{Hosts, Process};
use super::setup::{EPOCH, Setup};
use crate::time::Time;
use crate::world::Observer;

/// Creates the state machine for a machine, given its node id and its disk.
type Open<'a, S> = Box<dyn FnMut(NodeId, NodeId, &SimDir) -> S + 'a>;
type Digest<'a, S> = Box<dyn FnMut(&Replica<S>) -> Result<u64, String> + 'a>;
type CheckReplay<S> = fn(&mut Hosts<'_>, NodeId, &SimDir, &S);

/// A simulated cluster whose members run the state machine `S`. The [module documentation](super)
/// has an example. Faults are injected with the methods of [`Hosts`], to which it dereferences.
///
/// Methods that advance time return the first violated invariant as their error.
pub struct Cluster<'a, S: Storage> {
    hosts: Hosts<'a>,
    members: Vec<Option<Inline<S>>>,
    /// The files of each member's lanes.
    disks: Vec<Option<[Disk; LANES.len()]>>,
    open: Open<'a, S>,
    digest: Digest<'a, S>,
    /// Runs at each start, on a copy of the files.
    pub(super) check_replay: Option<CheckReplay<S>>,
    /// Whether a state lacks data of the image from which it was loaded.
    pub(super) lacks_data: fn(&S) -> bool,
    outcomes: Vec<Outcome<S::Answer>>,
    /// The lane of the job that the latest step has run.
    pub(super) last_lane: Option<Lane>,
    last_token: Token,
}

impl<S: Storage> Process for Inline<S> {
    fn member(&self) -> &Member {
        self.member()
    }

    fn handle(&mut self, input: Input) {
        self.handle(input);
    }

    fn next(&mut self, now: Duration) -> Output {
        self.next(|| now)
    }
}

pub(crate) fn image_of<S: Storage>(replica: &Replica<S>) -> Result<Vec<u8>, String> {
    let mut image = Vec::new();
    let written = replica.image().and_then(|write| write(&mut image));
    written.map_err(|error| error.to_string())?;
    Ok(image)
}

/// The last applied entry, if the state can be compared now. The image of a state machine on disk
/// may miss unsaved commands.
fn comparable_at<S: Storage>(replica: &Replica<S>) -> Option<raft_core::LogPosition> {
    let is_settled = replica.stopped().is_none() && !replica.has_unsaved_commands();
    (is_settled && replica.has_begun()).then(|| replica.applied())
}

pub(crate) fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl<'a, S: Storage> Cluster<'a, S> {
    /// Starts the initial members. `open` creates the state machine each time a node starts.
    ///
    /// # Errors
    ///
    /// The setup is invalid.
    pub fn new(
        setup: &Setup,
        seed: u64,
        mut open: impl FnMut(NodeId) -> S + 'a,
        observer: Option<&'a mut dyn Observer>,
    ) -> Result<Self, ConfigError> {
        Cluster::on_disks(
            setup,
            seed,
            Box::new(move |node, _, _| open(node)),
            observer,
        )
    }

    pub(super) fn on_disks(
        setup: &Setup,
        seed: u64,
        open: Open<'a, S>,
        observer: Option<&'a mut dyn Observer>,
    ) -> Result<Self, ConfigError> {
        let mut cluster = Cluster {
            hosts: Hosts::new(setup, seed, observer)?,
            members: (0..setup.nodes()).map(|_| None).collect(),
            disks: (0..setup.nodes()).map(|_| None).collect(),
            open,
            digest: Box::new(|replica| Ok(hash(&image_of(replica)?))),
            check_replay: None,
            lacks_data: |_| false,
            outcomes: Vec::new(),
            last_lane: None,
            last_token: Token(0),
        };
        (0..setup.founders as u64).for_each(|id| cluster.start(NodeId(id)));
        Ok(cluster)
    }

    /// Compares states by this digest instead of by the hash of a whole image. Call it before
    /// advancing time.
    pub fn compare_by(&mut self, digest: impl FnMut(&Replica<S>) -> Result<u64, String> + 'a) {
        self.digest = Box::new(digest);
    }

    /// Starts a node from its disk, unless it is already running. If the start fails, see
    /// [`error`](Hosts::error).
    pub fn start(&mut self, node: NodeId) {
        if self.view(node).is_some() {
            return;
        }
        // Drop dead processes first. They must not hold files open, and this disk may have been
        // moved from another machine.
        for id in self.node_ids().filter(|id| self.hosts.view(*id).is_none()) {
            self.members[id.0 as usize] = None;
            self.disks[id.0 as usize] = None;
        }
        let random = self.hosts.begin_start(node);
        let now = self.local_time(node);
        let mut settings = self.settings_of_start(node);
        let dir = Arc::new(self.disk(node).clone());
        self.hosts.load_binary(node, &mut settings);
        if self.setup.is_provisional && settings.start == Start::Found {
            // This fails if an interrupted start has already created the file.
            let files = open_without_log(settings.clone(), dir.clone(), Box::new(random.clone()));
            let _ = files.and_then(|(_, files)| files.accept());
            settings.start = Start::Restart;
        }
        let backup = self.host_mut(node).backup.take();
        let mut opened = None;
        let replay = self.check_replay.map(|check| (check, dir.copy()));
        let survives = self.hosts.survives(node, None, &mut || {
            let state = (self.open)(node, settings.config.id(), &dir);
            let random = Box::new(random.clone());
            let mut image = backup.as_deref();
            let image = image
                .as_mut()
                .map(|bytes| (bytes as &mut dyn Read, Duration::ZERO));
            let parts = open_with_backup(settings.clone(), dir.clone(), state, image, random, now);
            opened = Some(parts.and_then(Inline::new));
        });
        match opened.filter(|_| survives) {
            Some(Ok(mut member)) => {
                self.disks[node.0 as usize] = Some(LANES.map(|lane| member.split_off(lane)));
                self.hosts.started(node, member.member());
                if self.setup.has_wall_clock {
                    let unix = EPOCH + self.now().since(Time::default());
                    let reading = Admin::SetWallClock { unix, at: now };
                    member.handle(Input::Admin(Token::default(), reading));
                }
                let replica = member.machine().replica();
                if replica.has_begun() {
                    self.hosts
                        .compare(node, replica.applied().index, (self.digest)(replica), true);
                }
                if let Some((check, copy)) = replay {
                    check(&mut self.hosts, node, &copy, replica.state());
                }
                self.members[node.0 as usize] = Some(member);
                self.check_no_loss(node);
            }
            Some(Err(error)) => {
                let exit = Exit::Start(error);
                let is_repaired = exit.has_lost_field() && settings.dropped.is_empty();
                self.hosts.exited(node, exit);
                if is_repaired {
                    self.start(node);
                }
            }
            None => {}
        }
    }

    /// The member on a node, unless it is down.
    pub fn member(&self, node: NodeId) -> Option<&Inline<S>> {
        self.view(node).and(self.members[node.0 as usize].as_ref())
    }

    /// Mutable access to a member, unless it is down or suspended. The member gets a turn before
    /// time advances.
    pub fn member_mut(&mut self, node: NodeId) -> Option<&mut Inline<S>> {
        self.hosts.wires.wake(node.0 as usize);
        self.members[node.0 as usize]
            .as_mut()
            .filter(|_| self.hosts.host(node).runs())
    }

    /// Runs the next member's turn, and returns its node id. Returns `None` when the time has
    /// reached `until`.
    pub fn step(&mut self, until: Time) -> Result<Option<NodeId>, Failure> {
        self.outcomes.clear();
        self.last_lane = None;
        let turn = self.hosts.next_turn(until);
        let node = turn.as_ref().map(|(node, _)| *node);
        if let Some((node, item)) = turn {
            self.hosts.enter(node);
            self.report_damage(node);
            let survives = match item {
                Some(LaneItem::Job(job)) if job.lane() == Lane::Apply => self.apply(node, job),
                Some(LaneItem::Job(job)) => self.run_on_disk(node, job),
                Some(LaneItem::Result(done)) => {
                    self.process(node).handle(Input::Done(done));
                    true
                }
                None => true,
            };
            if let Some(member) = self.members[node.0 as usize].as_mut().filter(|_| survives) {
                self.hosts.turn(node, member);
            }
        }
        self.hosts.failure.take().map_or(Ok(node), Err)
    }

    /// Raises or clears the condition, as the driver of a database does.
    fn report_damage(&mut self, node: NodeId) {
        let is_damaged = self.disk(node).export_error() == Some(ExportError::Damage);
        if std::mem::replace(&mut self.host_mut(node).knows_damage, is_damaged) != is_damaged {
            let mut health = DriverHealth::default();
            health
                .conditions
                .extend(is_damaged.then_some(Condition::DatabaseDamaged));
            self.admin(node, Admin::SetHealth(health));
        }
    }

    fn process(&mut self, node: NodeId) -> &mut Inline<S> {
        self.members[node.0 as usize]
            .as_mut()
            .expect("only a running member has jobs")
    }

    /// Runs a job of the state machine, and compares the new state. Returns whether the process
    /// survived.
    fn apply(&mut self, node: NodeId, job: Job) -> bool {
        self.last_lane = Some(Lane::Apply);
        let member = self.members[node.0 as usize]
            .as_mut()
            .expect("only a running member has jobs");
        let before = comparable_at(member.machine().replica());
        let mut job = Some(job);
        let mut run = || self.outcomes = job.take().map(|job| member.run(job)).unwrap_or_default();
        let survives = self.hosts.survives(node, self.last_lane, &mut run);
        let replica = member.machine().replica();
        if survives && comparable_at(replica).is_some_and(|position| Some(position) != before) {
            self.hosts
                .compare(node, replica.applied().index, (self.digest)(replica), false);
        }
        if survives {
            self.hosts
                .check_version(node, member.member(), replica.version());
            self.check_no_loss(node);
        }
        survives
    }

    /// No member may show a state that lacks stored data, unless its operator has allowed that.
    fn check_no_loss(&mut self, node: NodeId) {
        let state = self
            .member(node)
            .and_then(|running| running.machine().state().ok());
        if state.is_some_and(self.lacks_data) && self.host(node).settings.dropped.is_empty() {
            let text = format!("node {node} runs without data that it has stored");
            self.hosts.fail(Promise::Durable, text);
        }
    }

    /// Runs a job on the files. Returns whether the process survived.
    fn run_on_disk(&mut self, node: NodeId, job: Job) -> bool {
        let lane = job.lane();
        let syncs_before = self.disk(node).syncs();
        let now = self.now();
        self.last_lane = Some(lane);
        let machine = self.process(node).machine();
        let is_database = machine
            .state()
            .is_ok_and(|state| state.storage_kind().database().is_some());
        let applied = machine.applied();
        let files_before = self.disk(node).files_created();
        let disks = self.disks[node.0 as usize]
            .as_mut()
            .expect("only a running member has jobs");
        let mut job = Some(job);
        let mut done = None;
        let mut run = || done = job.take().map(|job| disks[lane as usize].run(job));
        if !self.hosts.survives(node, Some(lane), &mut run) {
            return false;
        }
        if is_database
            && let Some(claimed) = self.snapshot_written(node, files_before)
            && !replaces_rejected_export(self.process(node).member(), lane)
        {
            // A state machine reports no entry before its first request, so only its member can
            // tell how many empty ones it has passed.
            let is_initial =
                applied.0 == 0 && self.disk(node).with_database(|stored| stored.is_initial());
            let passed = is_initial.then(|| self.process(node).member().stats().log);
            let applied = passed.flatten().map_or(applied, |log| log.applied);
            self.check_checkpoint(node, claimed, applied);
        }
        let syncs = self.disk(node).syncs() - syncs_before;
        if let Some(done) =
            done.and_then(|done| self.host_mut(node).wait_for_syncs(lane, done, syncs, now))
        {
            self.process(node).handle(Input::Done(done));
        }
        true
    }

    /// The outcomes of the entries that the latest step has applied.
    pub fn outcomes(&self) -> &[Outcome<S::Answer>] {
        &self.outcomes
    }

    /// Runs the cluster for `duration`.
    pub fn run_for(&mut self, duration: Duration) -> Result<(), Failure> {
        self.run_until(duration, |_| false).map(drop)
    }

    /// Runs the cluster until a condition holds, for at most `within`. Returns whether it holds.
    pub fn run_until(
        &mut self,
        within: Duration,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Result<bool, Failure> {
        let until = self.now() + within;
        while !holds(self) {
            if self.step(until)?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits for a [leader](Hosts::leader).
    pub fn elect(&mut self, within: Duration) -> Result<NodeId, Failure> {
        self.run_until(within, |cluster| cluster.leader().is_some())?;
        self.leader()
            .ok_or_else(|| self.broken(Promise::Elects, format!("no leader within {within:?}")))
    }

    /// Proposes a command on a node, without waiting for the result. A node that is down or
    /// suspended rejects it.
    pub fn propose(&mut self, node: NodeId, command: &S::Command) -> Result<Ticket, Refusal> {
        let now = self.local_time(node);
        self.member_mut(node)
            .ok_or(Refusal::Stopped)?
            .propose(command, now)
    }

    /// Takes the next command result from a member.
    pub fn next_answer(
        &mut self,
        node: NodeId,
    ) -> Option<(Ticket, Result<S::Answer, CommandError>)> {
        self.view(node)?;
        self.members[node.0 as usize].as_mut()?.next_answer()
    }

    /// Proposes a command on a node and waits for its result, or abandons it after `within`.
    /// Results of earlier commands on that node are discarded.
    pub fn call(
        &mut self,
        node: NodeId,
        command: &S::Command,
        within: Duration,
    ) -> Result<Result<S::Answer, CommandError>, Failure> {
        let ticket = match self.propose(node, command) {
            Ok(ticket) => ticket,
            Err(refusal) => return Ok(Err(CommandError::Refused(refusal))),
        };
        let until = self.now() + within;
        while self.step(until)?.is_some() {
            if let Some((_, answer)) =
                core::iter::from_fn(|| self.next_answer(node)).find(|answer| answer.0 == ticket)
            {
                return Ok(answer);
            }
        }
        Ok(self
            .member_mut(node)
            .map_or(Err(CommandError::Unknown(None)), |running| {
                running.abandon(ticket)
            }))
    }

    /// Begins a linearizable [read](Inline::read), unless the node is down or suspended.
    pub fn begin_read(&mut self, node: NodeId) -> Option<Token> {
        let now = self.local_time(node);
        Some(self.member_mut(node)?.begin_read(now))
    }

    /// Waits for a linearizable read on a member.
    pub fn read(&mut self, node: NodeId, within: Duration) -> Result<&S, Failure> {
        let token = self.begin_read(node);
        self.run_until(within, |cluster| {
            cluster
                .member(node)
                .and_then(|running| running.read(token?))
                .is_some()
        })?;
        let state = self
            .member(node)
            .and_then(|running| running.read(token?)?.ok());
        state.ok_or_else(|| {
            self.broken(
                Promise::Answers,
                format!("node {node} serves no read within {within:?}"),
            )
        })
    }

    /// Sends an operator's request to a member. Use the token to look up the [reply](Hosts::reply).
    pub fn admin(&mut self, node: NodeId, request: Admin) -> Token {
        self.last_token.0 += 1;
        let token = self.last_token;
        if let Some(member) = self.member_mut(node) {
            let confirms_copy = request == Admin::ConfirmCopy;
            member.handle(Input::Admin(token, request));
            if confirms_copy {
                self.hosts.file_copies.remove(&node);
            }
        }
        token
    }

    /// Retries a membership change at a node until it completes. [Start](Self::start) a new member
    /// before adding it.
    pub fn change_members(
        &mut self,
        node: NodeId,
        change: &MemberChange,
        within: Duration,
    ) -> Result<(), Failure> {
        let until = self.now() + within;
        loop {
            let token = self.admin(node, Admin::ChangeMembers(change.clone()));
            self.run_for(self.setup.options.election_timeout / 4)?;
            match self.reply(token) {
                Some(Reply::Step(Step::Done)) => return Ok(()),
                Some(Reply::Step(Step::Waiting(_))) | None if self.now() < until => {}
                reply => {
                    return Err(self.broken(
                        Promise::ChangesMembers,
                        format!("{change:?} ends with {reply:?}"),
                    ));
                }
            }
        }
    }
}

impl<'a, S: Storage> Deref for Cluster<'a, S> {
    type Target = Hosts<'a>;

    fn deref(&self) -> &Hosts<'a> {
        &self.hosts
    }
}

impl<S: Storage> DerefMut for Cluster<'_, S> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.hosts
    }
}

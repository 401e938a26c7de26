//! The simulated driver: performs the outputs of members. It does not depend on the state machine's
//! type, so it is compiled only once.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use raft_core::config::ConfigError;
use raft_core::trace::What;
use raft_core::{Membership, NodeId, Term};
use raft_replica::member::{
    Input, Lane, LinkOrder, Member, Notice, Output, Packet, Reply, Settings, Start, Token, View,
};

use super::addresses::Addresses;
use super::agreement::Agreement;
use super::dir::SimDir;
use super::exemptions::{Exemption, Uses};
use super::exits::Exit;
use super::failure::{Failure, Promise};
use super::file_copies::FileCopies;
use super::health::Health;
use super::host::{Counts, Crash, Host, LaneItem, Moment, NEVER};
use super::names::Names;
use super::packets::Packets;
use super::programs::Instances;
use super::safety::Safety;
use super::setup::Setup;
use super::shelf::Kept;
use super::traffic::Traffic;
use super::transport::{Transport, Wires};
use super::versions::Versions;
use crate::random::{Random, Stream};
use crate::time::Time;
use crate::world::{Network, Observation, ObservedFault, Observer};

/// More outputs than this without any time passing count as an infinite loop.
const MAX_OUTPUTS: u32 = 1_000_000;

/// The machines and the network of a [`Cluster`](super::Cluster), with their faults.
///
/// Methods with a [`NodeId`] panic if there is no such machine.
pub struct Hosts<'a> {
    pub(super) setup: Setup,
    pub(super) hosts: Vec<Host>,
    pub(super) wires: Wires,
    pub(super) transport: Box<dyn Transport>,
    pub(super) replies: BTreeMap<Token, Reply>,
    pub(super) failure: Option<Failure>,
    pub(super) safety: Safety,
    pub(super) file_copies: FileCopies,
    pub(super) waived: Vec<Promise>,
    pub(super) exemptions: Uses,
    pub(super) agreement: Agreement,
    pub(super) health: Health,
    pub(super) versions: Versions,
    pub(super) instances: Instances,
    /// `None` unless the run attaches former directories.
    pub(super) shelf: Option<Vec<Kept>>,
    admitted_disks: BTreeSet<u64>,
    observer: Option<&'a mut dyn Observer>,
    pub(super) seed: u64,
    /// How many turns the members have had, which measures the work of a run.
    pub(super) turns: u64,
    outputs: u32,
}

/// A member with any state machine.
pub(super) trait Process {
    fn member(&self) -> &Member;
    fn handle(&mut self, input: Input);
    fn next(&mut self, now: Duration) -> Output;
}

impl<'a> Hosts<'a> {
    pub(super) fn new(
        setup: &Setup,
        seed: u64,
        observer: Option<&'a mut dyn Observer>,
    ) -> Result<Self, ConfigError> {
        let nodes = setup.nodes();
        let ids: Vec<NodeId> = (0..nodes as u64).map(NodeId).collect();
        Membership::new(&ids)?;
        let mut hosts = Vec::new();
        for id in ids {
            let mut settings = setup.settings(id)?;
            settings.trace = observer.is_some();
            hosts.push(Host::new(settings, &setup.jobs, seed));
        }
        let random = Random::new(seed, Stream::Network);
        Ok(Hosts {
            setup: setup.clone(),
            hosts,
            wires: Wires {
                now: Time::default(),
                network: Network::new(nodes, setup.network, setup.network, random),
                bandwidths: vec![vec![setup.bandwidth; nodes]; nodes],
                addresses: Addresses::new(setup),
                names: Names::default(),
                traffic: Traffic::default(),
                woken: 0,
            },
            transport: match setup {
                #[cfg(feature = "wire")]
                Setup { wire: true, .. } => Box::new(super::wire::Endpoints::new(setup, seed)),
                _ => Box::new(Packets::new(setup)),
            },
            replies: BTreeMap::new(),
            failure: None,
            safety: Safety::default(),
            file_copies: FileCopies::new(),
            waived: Vec::new(),
            exemptions: Uses::default(),
            agreement: Agreement::default(),
            health: Health::default(),
            versions: Versions::default(),
            instances: Instances::default(),
            shelf: None,
            admitted_disks: BTreeSet::new(),
            observer,
            seed,
            turns: 0,
            outputs: 0,
        })
    }

    /// The simulated time, unaffected by clock drift.
    pub fn now(&self) -> Time {
        self.wires.now
    }

    /// The time on a node's clock.
    pub fn local_time(&self, node: NodeId) -> Duration {
        self.host(node).local_time(self.now())
    }

    /// The ids of all machines.
    pub fn node_ids(&self) -> impl Iterator<Item = NodeId> + Clone + use<> {
        (0..self.hosts.len() as u64).map(NodeId)
    }

    /// The view that a node has published. `None` while it is down.
    pub fn view(&self, node: NodeId) -> Option<&View> {
        self.host(node).view.as_ref()
    }

    /// The winner of the latest election, if it is still the leader.
    pub fn leader(&self) -> Option<NodeId> {
        let (_, leader) = self.leaders().last_key_value()?;
        self.view(*leader)?.tenure.map(|_| *leader)
    }

    /// The winners of all elections so far.
    pub fn leaders(&self) -> &BTreeMap<Term, NodeId> {
        self.safety.leaders()
    }

    /// With the real transport, a digest of the times, addresses and sizes of all datagrams so far.
    pub fn wire_digest(&self) -> Option<u64> {
        self.transport.digest()
    }

    /// The disk of a node.
    pub fn disk(&self, node: NodeId) -> &SimDir {
        &self.host(node).dir
    }

    /// The counters of a node.
    pub fn counts(&self, node: NodeId) -> Counts {
        self.host(node).counts
    }

    /// Why a node has exited by itself, or has failed to start.
    pub fn error(&self, node: NodeId) -> Option<&str> {
        self.host(node).error.as_deref()
    }

    /// The settings for the next start of a node.
    pub fn settings_mut(&mut self, node: NodeId) -> &mut Settings {
        &mut self.host_mut(node).settings
    }

    /// Takes the latest reply to an [operator's request](super::Cluster::admin).
    pub fn reply(&mut self, token: Token) -> Option<Reply> {
        self.replies.remove(&token)
    }

    /// Creates a failure with the current time and this run's seed.
    pub fn broken(&self, invariant: Promise, explanation: String) -> Failure {
        Failure {
            promise: invariant,
            explanation,
            time: self.now(),
            seed: self.seed,
        }
    }

    pub(super) fn host(&self, node: NodeId) -> &Host {
        &self.hosts[node.0 as usize]
    }

    pub(super) fn host_mut(&mut self, node: NodeId) -> &mut Host {
        &mut self.hosts[node.0 as usize]
    }

    pub(super) fn fail(&mut self, invariant: Promise, explanation: String) {
        if !self.exempts(Exemption::Waived, self.waived.contains(&invariant)) {
            let failure = self.broken(invariant, explanation);
            self.failure.get_or_insert(failure);
        }
    }

    /// Forgets which entries were committed, because the operator has chosen to continue from a log
    /// that may lack some.
    pub(super) fn forget_history(&mut self) {
        self.safety.forget_states();
        self.versions.forget_history();
        self.agreement = Agreement::default();
        self.health = Health::default();
    }

    pub(super) fn observe(&mut self, node: NodeId, observation: Observation<'_>) {
        if let Some(observer) = &mut self.observer {
            observer.observe(self.wires.now, node, observation);
        }
    }

    /// Advances time until a node needs a turn. Returns the node, and the job to run first if one
    /// has finished.
    pub(super) fn next_turn(&mut self, until: Time) -> Option<(NodeId, Option<LaneItem>)> {
        loop {
            while self.wires.woken != 0 {
                let node = NodeId(self.wires.woken.trailing_zeros().into());
                self.wires.woken &= self.wires.woken - 1;
                let host = &mut self.hosts[node.0 as usize];
                let now = self.wires.now;
                if host.scheduled_at(now) > now {
                    host.wake = host.wake.min(now);
                } else if host.runs() {
                    return Some((node, None));
                }
            }
            let mut due = self.transport.due().unwrap_or(NEVER);
            let mut first = None;
            for (id, host) in (0..).zip(&self.hosts) {
                let time = host.due(self.now());
                if time < due {
                    due = time;
                    first = Some(NodeId(id));
                }
            }
            if due.min(until) > self.now() {
                self.wires.now = due.min(until);
                self.outputs = 0;
            }
            let now = self.now();
            match first {
                _ if due > until || due == NEVER => return None,
                Some(node) => return Some((node, self.host_mut(node).pop_job(now))),
                None => self.transport.advance(&mut self.wires),
            }
        }
    }

    /// Runs a job of `lane`, or a start if `lane` is `None`, and injects any scheduled crash.
    /// Returns whether the process survived.
    pub(super) fn survives(
        &mut self,
        node: NodeId,
        lane: Option<Lane>,
        work: &mut dyn FnMut(),
    ) -> bool {
        let (calls, crash) = match self.host(node).scheduled_crash {
            Some((Moment::InJob(crash_lane, calls), crash)) if lane == Some(crash_lane) => {
                (calls, crash)
            }
            Some((Moment::InStart(calls), crash)) if lane.is_none() => (calls, crash),
            _ => {
                work();
                return true;
            }
        };
        let before = self.disk(node).die_after(Some(calls));
        work();
        let survives = self.disk(node).die_after(None) == before && lane != Some(Lane::Apply);
        if !survives {
            self.crash(node, crash);
        }
        survives
    }

    /// Counts a start, and returns the random number generator for the new process.
    pub(super) fn begin_start(&mut self, node: NodeId) -> Random {
        let host = self.host_mut(node);
        host.error = None;
        host.knows_damage = false;
        host.counts.starts += 1;
        let index = node.0 as usize;
        let starts = host.counts.starts;
        Random::new(self.seed, Stream::Node { index, starts })
    }

    pub(super) fn started(&mut self, node: NodeId, member: &Member) {
        let host = self.host_mut(node);
        host.view = Some(*member.view());
        let disk = member.disk().unwrap_or_default();
        if host.settings.start != Start::Auto {
            host.settings.start = Start::Restart;
        }
        if std::mem::replace(&mut host.disk, disk) != 0 {
            self.observe(node, Observation::Fault(ObservedFault::Restart));
        }
        self.transport
            .start(&mut self.wires, node.0 as usize, member);
        self.wires.wake(node.0 as usize);
        self.host_mut(node).placement.started(member);
        self.health.started(node);
        self.check_start_of_copy(node, member);
        if !self.host(node).placement.may_count() {
            return;
        }
        self.agreement.started(node, member);
        if let Err(explanation) = self.safety.started(node, disk, member.state()) {
            self.fail(Promise::Durable, explanation);
        }
    }

    /// Delivers a member's inputs and performs its outputs, until it waits.
    pub(super) fn turn(&mut self, node: NodeId, process: &mut dyn Process) {
        let index = node.0 as usize;
        let now = self.local_time(node);
        self.turns += 1;
        if self.hosts[index].is_applying() {
            process.handle(Input::Applying);
            self.health.applies(node, self.wires.now);
        }
        self.deliver(index, process);
        while self.hosts[index].runs() {
            self.outputs += 1;
            if self.outputs > MAX_OUTPUTS {
                return self.fail(Promise::Runs, format!("node {node} never waits"));
            }
            let output = process.next(now);
            // A member stores each new disk id. The outputs before that job still belong to the
            // previous disk.
            if matches!(&output, Output::Run(job) if job.lane() == Lane::State) {
                self.hosts[index].disk = process.member().disk().unwrap_or_default();
            }
            if self.hosts[index].placement.may_count() {
                self.check_agreement(node, process.member(), &output);
                self.health.follow_log(process.member());
            }
            self.check_output_of_copy(node, process.member(), &output);
            match output {
                Output::Send { to, packet } => self.send(node, to, packet),
                Output::Link(order) => self.order(node, order),
                Output::Run(job) => self.hosts[index].push_job(job, self.wires.now),
                Output::Publish(view) => self.publish(node, view),
                Output::Notice(notice) => self.notice(node, notice),
                Output::Stop(result) => {
                    self.hosts[index].is_stopping = true;
                    match result {
                        Ok(()) => self.check_departure(node, process.member()),
                        Err(failure) => self.exited(node, Exit::Stop(failure)),
                    }
                }
                Output::Wait(_) if self.hosts[index].has_finished() => {
                    self.crash(node, Crash::Kill)
                }
                Output::Wait(_) if self.deliver(index, process) => {}
                Output::Wait(_) if self.supervise(node, now, process) => {}
                Output::Wait(wait) => {
                    // Campaigns run in release builds, where the member does not check itself.
                    if let Err(violation) = process.member().check() {
                        self.fail(Promise::Runs, format!("node {node}: {violation}"));
                    }
                    let placement = self.hosts[index].placement;
                    let admitted = &mut self.admitted_disks;
                    if let Err(text) = placement.check(node, process.member(), admitted) {
                        self.fail(Promise::StaysOut, text);
                    }
                    self.check_health(node, process.member());
                    self.refresh_transfer(node, process.member());
                    let host = &mut self.hosts[index];
                    let wait = host
                        .supervisor
                        .as_ref()
                        .map_or(wait, |supervisor| supervisor.wait(now).min(wait));
                    host.wake = host
                        .clock
                        .when_it_shows(host.clock.read(self.wires.now) + wait)
                        .unwrap_or(NEVER);
                    self.wires.woken &= !(1 << index);
                    return;
                }
            }
        }
    }

    fn order(&mut self, node: NodeId, mut order: LinkOrder) {
        if let LinkOrder::Peers(peers) = &order {
            self.host_mut(node).peers = peers.iter().map(|peer| peer.id).collect();
        }
        if !self.transport.is_real() {
            let twins = self.node_ids().skip(self.setup.nodes() - self.setup.twins);
            order = self.wires.names.order(node, order, twins);
        }
        self.transport
            .order(&mut self.wires, node.0 as usize, order);
    }

    /// Returns whether there was an input.
    fn deliver(&mut self, index: usize, process: &mut dyn Process) -> bool {
        let mut any = false;
        while let Some(input) = self
            .transport
            .receive(&mut self.wires, index, process.member())
        {
            self.hosts[index].counts.received(&input);
            if !(self.hosts[index].drops_handshakes
                && matches!(
                    input,
                    Input::Packet {
                        packet: Packet::Hello(_),
                        ..
                    }
                ))
            {
                let input = if self.transport.is_real() {
                    input
                } else {
                    self.wires.names.input(input)
                };
                self.note_input_of_copy(NodeId(index as u64), &input);
                process.handle(input);
            }
            any = true;
        }
        any
    }

    fn send(&mut self, from: NodeId, to: NodeId, packet: Packet) {
        let mut is_request = true;
        let mut bytes = packet.size();
        if let Some(message) = packet.message() {
            if self.host(from).placement.may_count() {
                self.safety.sent(self.host(from).disk, to, &message);
            }
            is_request = message.kind().is_request();
            bytes = raft_core::wire::encode(&message, &mut [0; raft_core::wire::MAX_LEN]).len();
        } else if self.host(from).drops_handshakes && matches!(packet, Packet::Hello(_)) {
            return;
        }
        self.check_announced_counter(from, &packet);
        let to = self.wires.names.machine(from, to);
        if to.0 < self.hosts.len() as u64 {
            self.transmit(from, to, packet);
        }
        let host = self.host_mut(from);
        host.counts.requests += u64::from(is_request);
        host.counts.bytes += bytes as u64;
        match host.scheduled_crash {
            Some((Moment::AfterSends(0), crash)) => self.crash(from, crash),
            Some((Moment::AfterSends(ref mut left), _)) => *left -= 1,
            _ => {}
        }
    }

    fn notice(&mut self, node: NodeId, notice: Notice) {
        match notice {
            Notice::Reply(token, reply) => _ = self.replies.insert(token, reply),
            Notice::Trace(record) => {
                match &record.0 {
                    What::Event(event) => self.observe(node, Observation::Event(event)),
                    What::Action(action) => self.observe(node, Observation::Action(action)),
                    What::Synced {} => self.observe(node, Observation::Synced),
                    _ => {}
                }
                if let Some(state) = &record.1 {
                    self.observe(node, Observation::State(state));
                }
            }
            _ => {}
        }
    }
}

//! Random clusters that serve the key/value store.
//!
//! `raft-sim swarm --members --kv` runs them, without shrinking or markers. Half of the runs have
//! small limits, and a client that is disconnected for its use of memory. In a third, each member
//! has a program, and an operator keeps restoring backups, during which no program may run. That
//! operator also pauses all nodes at times.

mod client;
mod history;
mod memory;
mod restores;
mod servers;

use core::time::Duration;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use raft_core::NodeId;
use raft_kv::Store;
use raft_kv::restore::MAX_MARK_BYTES;
use raft_replica::member::{Admin, Work};

use super::dice::Dice;
use super::run::CRASHES;
use super::stops::Stop;
use super::totals::Totals;
use crate::cluster::{Cluster, Failure, Promise, Setup};
use crate::settings::Conditions;
use crate::time::Time;
use crate::timeline::{Recorder, Recording};
use crate::world::Observer;
use client::Client;
use history::{Access, Age, History, Request};
use memory::{Capacities, Shortages};
use restores::Restores;
use servers::Servers;

/// The duration of the fault phase. After it, all clients must have their replies within
/// `RECOVERY_PHASE`.
const FAULT_PHASE: Duration = Duration::from_secs(30);
const RECOVERY_PHASE: Duration = Duration::from_secs(10);

/// A small limit on the memory of all clients, which only a [greedy](Run::send_greedily) one
/// exceeds.
const CLIENT_MEMORY: usize = 200_000;

/// Templates for further commands. `#` stands for a random digit.
const OTHER_COMMANDS: [&str; 15] = [
    "APPEND k# #",
    "DEL k# k#",
    "DELEX k# IFEQ #",
    "EXPIRE k# #",
    "GETEX k# PX 5000",
    "KEYS k*",
    "MSETNX k# # k# #",
    "PERSIST k#",
    "PEXPIRE k# 300 LT",
    "RAFT ONCE ## INCR k#",
    "SET k# #",
    "SET k# # NX PX 200",
    "SET k# # XX KEEPTTL GET",
    "XREAD BLOCK 500 STREAMS changes:k $",
    "WATCH k#\nMULTI\nSET k# #\nGET k#\nINCR k#\nEXEC",
];

#[derive(Clone, Copy, Debug)]
enum Fault {
    HandOver,
    Restart,
    RestartOfAll,
    Crash,
    ShutDown,
    Pause,
    Isolation,
}

/// A run of a random cluster that replicates the [store](raft_kv), with Redis clients on some of
/// its members.
///
/// Their replies must be [linearizable](Promise::Linearizable), and keys must
/// [expire](Promise::Expires) in time. Members with a memory limit must [stay within
/// it](Promise::BoundedMemory). No program of `raft exec` may run during a restore.
#[derive(Clone, Copy, Debug)]
pub struct StoreSwarm {
    seed: u64,
}

impl StoreSwarm {
    /// The run of a seed.
    pub fn new(seed: u64) -> Self {
        StoreSwarm { seed }
    }

    /// Runs to the end, or to the first violated invariant.
    pub fn run(&self, observer: Option<&mut dyn Observer>) -> (Totals, Result<(), Failure>) {
        let mut run = Run::new(self.seed, observer.map(|observer| observer as _));
        let result = run.play();
        let cluster = &run.cluster;
        let totals = Totals {
            simulated: cluster.now().since(Time::default()),
            commands: run.history.commands,
            reads: run.history.reads,
            leaderships: cluster.leaders().len() as u64,
            snapshots: cluster
                .node_ids()
                .map(|id| cluster.counts(id).snapshots)
                .sum(),
            ..run.totals
        };
        (totals, result)
    }

    /// Runs and records everything, for a [timeline](crate::timeline). The notes of the header name
    /// the faults.
    pub fn record(&self) -> Recording {
        let mut recorder = Recorder::default();
        let mut run = Run::new(self.seed, Some(&mut recorder));
        let mut header = run.cluster.setup.header(self.seed);
        header.failure = run.play().err().map(|failure| failure.to_string());
        header.notes.clone_from(&run.notes);
        let end = run.cluster.now();
        drop(run);
        recorder.finish(header, end)
    }
}

struct Run<'a> {
    cluster: Cluster<'a, Store>,
    servers: Servers,
    clients: Vec<Client>,
    history: History,
    capacities: Capacities,
    shortages: Option<Shortages>,
    restores: Option<Restores>,
    dice: Dice,
    /// If false, clients only acquire a lock and poll it, so no writes advance the cluster time.
    is_busy: bool,
    isolated: Option<NodeId>,
    /// The latest orderly stop of each node, unless a crash has interrupted it.
    stops: BTreeMap<NodeId, Option<Stop>>,
    age: Age,
    notes: Vec<(u64, String)>,
    totals: Totals,
}

impl<'a> Run<'a> {
    fn new(seed: u64, observer: Option<&'a mut dyn Observer>) -> Self {
        let mut dice = Dice::new(seed, None);
        let delay = Duration::from_millis(dice.pick(&[1, 3, 10]));
        let mut setup = Setup {
            founders: dice.pick(&[1, 3, 3, 3, 5]),
            spares: 0,
            has_wall_clock: true,
            network: Conditions::delay(delay / 10..=delay),
            ..Setup::default()
        };
        setup.limits.log = 1 << (10 + dice.below(6));
        let mut servers = Servers::default();
        if dice.one_in(2) {
            setup.limits.packet = 1 << (6 + dice.below(6));
            setup.limits.backlog = 1 << (8 + dice.below(6));
            setup.limits.uncommitted = 1 << (8 + dice.below(6));
            servers.settings.limits.pipeline = 1 << (4 + dice.below(6));
            servers.settings.limits.clients = CLIENT_MEMORY;
        }
        let cluster = Cluster::new(&setup, seed, |_| Store::default(), observer)
            .expect("every drawn setup is valid");
        let serving: Vec<_> = cluster
            .node_ids()
            .filter(|node| node.0 == 0 || !dice.one_in(3))
            .collect();
        let is_busy = dice.one_in(2);
        let capacities = Capacities::draw(seed, cluster.node_ids());
        Run {
            cluster,
            servers,
            clients: serving.repeat(3).into_iter().map(Client::new).collect(),
            history: History::default(),
            dice,
            is_busy,
            isolated: None,
            stops: BTreeMap::new(),
            age: Age::default(),
            notes: vec![(
                0,
                format!(
                    "{} members, services on {serving:?}, busy: {is_busy}, {}",
                    setup.founders,
                    capacities.describe()
                ),
            )],
            capacities,
            shortages: Shortages::draw(seed),
            restores: Restores::draw(seed),
            totals: Totals::default(),
        }
    }

    fn play(&mut self) -> Result<(), Failure> {
        catch_unwind(AssertUnwindSafe(|| {
            self.fault_phase().and_then(|()| self.recovery_phase())
        }))
        .unwrap_or_else(|_| {
            Err(self
                .cluster
                .broken(Promise::Runs, "the run has panicked".to_owned()))
        })
    }

    fn fault_phase(&mut self) -> Result<(), Failure> {
        use Fault::{Crash, HandOver, Isolation, Pause, Restart, RestartOfAll, ShutDown};
        let all = [
            HandOver,
            Restart,
            RestartOfAll,
            Crash,
            ShutDown,
            Pause,
            Isolation,
        ];
        let faults = [(); 3].map(|()| self.dice.pick(&all));
        let pause = Duration::from_secs(self.dice.pick(&[2, 4, 8]));
        self.capacities.announce(&mut self.cluster)?;
        self.age.now = self.cluster.now();
        while self.age.now < Time::default() + FAULT_PHASE {
            self.work(pause)?;
            if let Some(shortages) = &mut self.shortages
                && shortages.report(&mut self.cluster)
            {
                *self.totals.faults.entry("Shortage".to_owned()).or_default() += 1;
            }
            if self.servers.settings.limits.clients == CLIENT_MEMORY {
                self.send_greedily()?;
            }
            let fault = self.dice.pick(&faults);
            if matches!(fault, ShutDown) {
                self.begin_requests()?;
            }
            self.inject(fault);
            self.work(pause / 2)?;
            self.heal();
            if let Some(restores) = &mut self.restores {
                restores.draw_pause(&mut self.cluster);
            }
        }
        Ok(())
    }

    fn recovery_phase(&mut self) -> Result<(), Failure> {
        self.await_replies()?;
        let checked = self.history.check_counters();
        checked.map_err(|text| self.cluster.broken(Promise::Linearizable, text))?;
        self.finish_restores()?;
        // Flush only after the checks, because their model does not include it.
        self.send(0, Request::Other("FLUSHALL".to_owned()));
        self.await_replies()
    }

    /// One more restore finishes, even if all nodes are paused, and the program then runs.
    fn finish_restores(&mut self) -> Result<(), Failure> {
        let before = self.restores.as_ref().map(|restores| restores.finished);
        let end = self.age.now + FAULT_PHASE;
        while let Some(restores) = &mut self.restores {
            let has_finished = Some(restores.finished) > before;
            if has_finished {
                restores.set_paused(&mut self.cluster, false);
            }
            if has_finished && restores.program().is_some() {
                self.totals
                    .faults
                    .insert("Restore".to_owned(), restores.finished);
                restores.end();
                break;
            } else if self.age.now >= end {
                let text = "no restore finishes, or no program starts after it".to_owned();
                return Err(self.cluster.broken(Promise::Answers, text));
            }
            self.pass(RECOVERY_PHASE / 100)?;
            self.heal();
        }
        Ok(())
    }

    fn await_replies(&mut self) -> Result<(), Failure> {
        let end = self.age.now + RECOVERY_PHASE;
        while self.clients.iter().any(Client::is_waiting) {
            if self.age.now >= end {
                return Err(self.cluster.broken(
                    Promise::Answers,
                    format!("a client has no reply within {RECOVERY_PHASE:?}"),
                ));
            }
            self.pass(RECOVERY_PHASE / 20)?;
            // A node may have finished shutting down in the meantime.
            self.heal();
        }
        Ok(())
    }

    fn inject(&mut self, fault: Fault) {
        let cluster = &mut self.cluster;
        let dice = &mut self.dice;
        let any = NodeId(dice.below(cluster.setup.founders as u64));
        let node = cluster.leader().filter(|_| !dice.one_in(4)).unwrap_or(any);
        self.notes
            .push((cluster.now().as_nanos(), format!("node {node}: {fault:?}")));
        *self.totals.faults.entry(format!("{fault:?}")).or_default() += 1;
        match fault {
            Fault::HandOver => _ = cluster.admin(node, Admin::Transfer(None)),
            Fault::ShutDown => {
                let latest = self.stops.entry(node).or_default();
                Stop::request(latest, cluster, node, Some(Work::Ended));
            }
            Fault::Crash | Fault::Restart => {
                self.stops.remove(&node);
                cluster.crash(node, dice.pick(&CRASHES));
            }
            Fault::RestartOfAll => {
                self.stops.clear();
                for node in cluster.node_ids() {
                    cluster.crash(node, dice.pick(&CRASHES));
                }
            }
            Fault::Pause => cluster.set_paused(node, true),
            Fault::Isolation => cluster.partition(&[*self.isolated.insert(node)]),
        }
        if matches!(fault, Fault::Restart | Fault::RestartOfAll) {
            self.heal();
        }
    }

    fn heal(&mut self) {
        self.notes
            .push((self.age.now.as_nanos(), "all nodes are healed".to_owned()));
        self.isolated = None;
        for node in self.cluster.node_ids() {
            self.cluster.heal(node);
            self.cluster.start(node);
        }
    }

    /// Lets the clients send requests for a random duration.
    fn work(&mut self, at_most: Duration) -> Result<(), Failure> {
        let end = self.age.now + self.dice.up_to(at_most);
        while self.age.now < end {
            // Send in bursts, so that clients share batches and reads, and race with each other.
            let pause = Duration::from_millis(self.dice.pick(&[0, 0, 1, 5, 15, 300]));
            self.pass(pause)?;
            let client = self.dice.below(self.clients.len() as u64) as usize;
            self.send_if_idle(client);
        }
        Ok(())
    }

    /// A further client is disconnected for its use of memory, while its command is in one batch
    /// with those of the others.
    fn send_greedily(&mut self) -> Result<(), Failure> {
        let node = self.clients[self.dice.below(self.clients.len() as u64) as usize].node;
        let Some(socket) = self.servers.connect(&self.cluster, node) else {
            return Ok(());
        };
        let send = |run: &mut Self, text: &str| run.servers.send(node, &socket, text, run.age.now);
        send(self, "APPEND k0 0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$900000");
        self.begin_requests()?;
        send(self, &"v".repeat(2 * CLIENT_MEMORY));
        *self
            .totals
            .faults
            .entry("GreedyClient".to_owned())
            .or_default() += 1;
        Ok(())
    }

    /// Lets all clients send, and returns while their requests are on the way. Otherwise a member
    /// rarely stops with a command in flight.
    fn begin_requests(&mut self) -> Result<(), Failure> {
        (0..self.clients.len()).for_each(|client| self.send_if_idle(client));
        self.pass(Duration::from_micros(50))
    }

    fn send_if_idle(&mut self, client: usize) {
        if !self.clients[client].is_waiting() {
            for request in self.draw() {
                self.send(client, request);
            }
        }
    }

    fn draw(&mut self) -> Vec<Request> {
        let dice = &mut self.dice;
        let locks = self.history.locks();
        if !self.is_busy || dice.one_in(4) {
            let time = Duration::from_millis(dice.pick(&[50, 700, 3_000, 9_000]));
            return vec![if locks.is_empty() {
                Request::Lock(dice.below(u64::MAX), time)
            } else {
                Request::IsLocked(dice.pick(&locks))
            }];
        }
        if dice.one_in(4) {
            let mut text = dice.pick(&OTHER_COMMANDS).to_owned();
            while text.contains('#') {
                text = text.replacen('#', &dice.below(5).to_string(), 1);
            }
            return text
                .lines()
                .map(|line| Request::Other(line.to_owned()))
                .collect();
        }
        // Move on to new keys over time, because each command without a reply slows down the
        // linearizability check of its key.
        let first = self.age.now.since(Time::default()).as_secs() / 2;
        let pipeline = (0..dice.pick(&[1, 1, 2])).map(|_| {
            let swap = Access::Swap(dice.below(1 << 30));
            let access = dice.pick(&[
                Access::Get,
                Access::Get,
                Access::Get,
                swap,
                Access::Add,
                Access::Take,
            ]);
            Request::Counter(first + dice.below(2), access)
        });
        pipeline.collect()
    }

    fn send(&mut self, client: usize, request: Request) {
        self.clients[client].send(request, &mut self.servers, &self.cluster, self.age);
    }

    fn pass(&mut self, time: Duration) -> Result<(), Failure> {
        let end = self.age.now + time;
        while self.age.now < end {
            let has_leader = self.has_leader();
            self.servers.step(&mut self.cluster, end)?;
            if let Some(restores) = &mut self.restores {
                restores.step(&mut self.cluster, &mut self.servers)?;
            }
            if has_leader {
                self.age.led += self.cluster.now().since(self.age.now);
            }
            self.age.now = self.cluster.now();
            self.age.leaders = self.cluster.leaders().len() as u32;
            for client in &mut self.clients {
                let cluster = &self.cluster;
                let node = client.node;
                let stop = self.stops.get(&node).copied().flatten();
                let is_orderly = stop.is_some_and(|stop| stop.must_wait(cluster, node));
                let observed = client.observe(&mut self.history, self.age, is_orderly);
                if observed.map_err(|(invariant, text)| cluster.broken(invariant, text))?
                    && is_orderly
                {
                    let text =
                        format!("the orderly stop of node {node} has left a request in doubt");
                    return Err(cluster.broken(Promise::Answers, text));
                }
            }
        }
        // A member that has not applied the end of a restore lets a key take the place of its mark,
        // and the next restore adds a mark.
        let allowance = self.restores.as_ref().map_or(0, |_| 2 * MAX_MARK_BYTES);
        self.capacities.check(&self.cluster, allowance)
    }

    /// Whether a leader runs, has committed an entry, and reaches a majority.
    fn has_leader(&self) -> bool {
        let cluster = &self.cluster;
        let leader = cluster
            .leader()
            .filter(|&node| cluster.host(node).runs() && self.isolated != Some(node));
        leader
            .and_then(|node| cluster.view(node)?.read_index(cluster.local_time(node)))
            .is_some()
    }
}

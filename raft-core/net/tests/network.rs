//! Real members behind real endpoints, on a lossless network in simulated time.
//!
//! Unlike the simulator's `Cluster`, this harness supports election-only members and cluster keys,
//! and exposes individual datagrams and drop counters. Jobs complete instantly.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_core::{Config, NodeId, Options};
use raft_driver_sim::cluster::{Ledger, SimDir};
use raft_driver_sim::{Random, Stream};
use raft_net::{Endpoint, Event, Keyring};
use raft_replica::member::{
    Disk, Inline, Input, Member, Notice, Output, Settings, Start, open_without_log,
};

use crate::frame::nodes::{CLUSTER, keyring};

/// The default election timeout.
pub(crate) const T: Duration = Duration::from_millis(500);
/// The resolution of the clock, and the latency of the network.
pub(crate) const STEP: Duration = Duration::from_millis(10);

pub(crate) fn address(id: NodeId) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, id.0 as u8], 7400))
}

pub(crate) fn cluster_key() -> Keyring {
    keyring(&[(1, 7)])
}

/// The settings of node `id`, whose peers are the other `voters`.
pub(crate) fn settings(id: NodeId, voters: &[NodeId], start: Start) -> Settings {
    let config = Config::new(id, Options::default()).unwrap();
    let mut settings = Settings::new(CLUSTER, config, start);
    settings.address = Some(address(id).to_string());
    for &peer in voters.iter().filter(|peer| **peer != id) {
        settings.peers.insert(peer, address(peer).to_string());
    }
    settings
}

#[derive(Clone, Copy)]
pub(crate) enum Mode {
    ElectionOnly,
    WithLog,
}

enum Process {
    ElectionOnly(Box<(Member, Disk)>),
    WithLog(Box<Inline<Ledger>>),
}

/// A running member and its endpoint.
pub(crate) struct Node {
    process: Process,
    pub(crate) endpoint: Endpoint,
    address: SocketAddr,
    /// The datagrams that the network has not picked up yet, with their destinations.
    pub(crate) outbox: Vec<(SocketAddr, Vec<u8>)>,
    /// The notices other than drops, which go to the counters of the endpoint.
    pub(crate) notices: Vec<Notice>,
}

impl Node {
    pub(crate) fn member(&self) -> &Member {
        match &self.process {
            Process::ElectionOnly(parts) => &parts.0,
            Process::WithLog(inline) => inline.member(),
        }
    }

    pub(crate) fn with_log(&mut self) -> &mut Inline<Ledger> {
        match &mut self.process {
            Process::ElectionOnly(_) => panic!("the member has no log"),
            Process::WithLog(inline) => inline,
        }
    }

    /// How many datagrams and messages were dropped for this reason.
    pub(crate) fn dropped(&self, reason: &str) -> u64 {
        self.endpoint.drops().counts().remove(reason).unwrap_or(0)
    }

    pub(crate) fn receive(&mut self, now: Duration, datagram: &[u8], source: SocketAddr) {
        if let Some(event) = self.endpoint.receive(now, datagram, source) {
            self.handle(event);
        }
        self.run(now);
    }

    fn handle(&mut self, event: Event) {
        let Event::Input(input) = event else {
            panic!("unexpected {event:?}");
        };
        match &mut self.process {
            Process::ElectionOnly(parts) => parts.0.handle(input),
            Process::WithLog(inline) => inline.handle(input),
        }
    }

    fn next_output(&mut self, now: Duration) -> Output {
        let (member, disk) = match &mut self.process {
            Process::ElectionOnly(parts) => &mut **parts,
            Process::WithLog(inline) => return inline.next(|| now),
        };
        loop {
            match member.next(|| now) {
                Output::Run(job) => member.handle(Input::Done(disk.run(job))),
                output => return output,
            }
        }
    }

    /// Runs the driver loop until the member and the endpoint are both idle.
    fn run(&mut self, now: Duration) {
        loop {
            match self.next_output(now) {
                Output::Send { to, packet } => self.endpoint.send(now, to, packet),
                Output::Link(order) => self.endpoint.obey(now, order),
                Output::Notice(Notice::Dropped { reason, .. }) => {
                    self.endpoint.drops_mut().count(reason);
                }
                Output::Notice(notice) => self.notices.push(notice),
                Output::Publish(_) => {}
                Output::Wait(_) => {
                    assert!(self.endpoint.flush(now, &mut self.outbox));
                    let event = self.endpoint.next_event();
                    match event.or_else(|| self.endpoint.read(now)) {
                        Some(event) => self.handle(event),
                        None => return,
                    }
                }
                output => panic!("unexpected {output:?}"),
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Network {
    pub(crate) now: Duration,
    nodes: BTreeMap<NodeId, Node>,
    disks: BTreeMap<NodeId, SimDir>,
    /// Seeds each start differently, so that a restarted node has new challenges.
    starts: u64,
    /// The datagrams to addresses at which no node runs.
    pub(crate) undelivered: Vec<(SocketAddr, Vec<u8>)>,
}

impl Network {
    /// Starts a node on the disk of its id. If the node is running, this is a crash and a restart.
    #[allow(clippy::disallowed_methods, reason = "any instant serves as the epoch")]
    pub(crate) fn start(&mut self, settings: Settings, mode: Mode) {
        let id = settings.config.id();
        self.crash(id);
        self.starts += 1;
        let random = |stream| Random::new(self.starts, stream);
        let new_disk = || SimDir::new(random(Stream::Disk { index: 0 }));
        let dir = Arc::new(self.disks.entry(id).or_insert_with(new_disk).clone());
        let address = settings.address.as_ref().unwrap().parse().unwrap();
        let rng = Box::new(random(Stream::Script));
        let (process, endpoint_settings) = match mode {
            Mode::ElectionOnly => {
                let (member, files) = open_without_log(settings, dir, rng).unwrap();
                let settings = raft_net::Settings::of(&member, address, Instant::now());
                let parts = (member, files.accept().unwrap());
                (Process::ElectionOnly(Box::new(parts)), settings)
            }
            Mode::WithLog => {
                let inline = Inline::open(settings, dir, Ledger::default(), rng, self.now).unwrap();
                let settings = raft_net::Settings::of(inline.member(), address, Instant::now());
                (Process::WithLog(Box::new(inline)), settings)
            }
        };
        let mut endpoint_settings = endpoint_settings.unwrap();
        endpoint_settings.keys = Some(cluster_key());
        let rng = Box::new(random(Stream::Network));
        let mut node = Node {
            process,
            endpoint: Endpoint::new(self.now, &endpoint_settings, rng),
            address,
            outbox: Vec::new(),
            notices: Vec::new(),
        };
        if matches!(mode, Mode::WithLog) {
            node.endpoint.set_address(Some(&address.to_string()));
        }
        node.run(self.now);
        self.nodes.insert(id, node);
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        self.nodes.remove(&id);
    }

    pub(crate) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[&id]
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    /// Advances the clock by one [`STEP`], and delivers the datagrams that were sent before.
    pub(crate) fn step(&mut self) {
        self.now += STEP;
        let mut in_flight = Vec::new();
        for node in self.nodes.values_mut() {
            node.run(self.now);
            in_flight.extend(node.outbox.drain(..).map(|sent| (node.address, sent)));
        }
        for (source, (to, datagram)) in in_flight {
            match self.nodes.values_mut().find(|node| node.address == to) {
                Some(node) => node.receive(self.now, &datagram, source),
                None => self.undelivered.push((to, datagram)),
            }
        }
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        while self.now < end {
            self.step();
        }
    }

    /// Panics if the condition does not hold within 40 election timeouts.
    #[track_caller]
    pub(crate) fn run_until(&mut self, mut condition: impl FnMut(&mut Network) -> bool) {
        let deadline = self.now + 40 * T;
        while !condition(self) {
            assert!(self.now < deadline, "timed out");
            self.step();
        }
    }
}

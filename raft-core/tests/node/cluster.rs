//! A cluster of `Node`s whose packets, syncs and captures a test can hold back. The state is the
//! list of all commands, one per line.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::node::{NodeReport, SnapshotPoint};
use raft_core::state::RoleKind;
use raft_core::{Config, Failure, Limits, Next, Node, NodeId, Options, Packet, Record};

pub(super) const TICK: Duration = Duration::from_millis(10);

/// A ticket comes back with the state at that moment, or with a failure.
pub(super) type Outcome = Result<String, Failure>;

pub(super) struct Host {
    pub(super) node: Node<u32>,
    pub(super) state: String,
    pub(super) records: Vec<Record>,
    /// How many of the records a power cut would leave. A rewrite is durable at once.
    pub(super) durable: usize,
    pub(super) reports: Vec<NodeReport>,
    pub(super) holds_syncs: bool,
    pub(super) is_syncing: bool,
    pub(super) sync_time: Duration,
    /// When the running sync ends, and how many records it covers.
    sync_end: (Duration, usize),
    pub(super) loads: usize,
    pub(super) holds_captures: bool,
    pub(super) capture: Option<(SnapshotPoint, String)>,
}

#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) packet: Packet,
}

pub(super) struct Cluster {
    pub(super) hosts: BTreeMap<u64, Host>,
    pub(super) limits: Limits,
    pub(super) options: Options,
    pub(super) now: Duration,
    pub(super) in_flight: Vec<Sent>,
    /// Every packet so far, including the lost ones.
    pub(super) sent: Vec<Sent>,
    /// The nodes whose packets are lost, in both directions.
    pub(super) cut: BTreeSet<u64>,
    pub(super) outcomes: BTreeMap<u32, Outcome>,
    /// The nodes that are not at their first address. Packets for a wrong address are lost.
    pub(super) moved: BTreeMap<u64, String>,
    pub(super) seed: u64,
    tickets: u32,
}

pub(super) fn config(id: u64) -> Config {
    Config::new(NodeId(id), Options::default()).unwrap()
}

pub(super) fn address(id: u64) -> String {
    format!("host-{id}")
}

pub(super) fn bootstrap(id: u64, voters: u64) -> Record {
    let voters: Vec<_> = (1..=voters).map(|id| (NodeId(id), address(id))).collect();
    Record::bootstrap(NodeId(id), &voters, Vec::new()).unwrap()
}

/// The same record as 0.2.0 wrote it: in version 1, and without the identity in its last byte.
pub(super) fn bootstrap_of_0_2_0(id: u64, voters: u64) -> Record {
    let mut bytes = bootstrap(id, voters).encode();
    bytes[1] = 1;
    bytes.pop();
    Record::decode(&bytes).unwrap()
}

impl Cluster {
    pub(super) fn empty(limits: Limits) -> Self {
        Cluster {
            hosts: BTreeMap::new(),
            limits,
            options: Options::default(),
            now: Duration::ZERO,
            in_flight: Vec::new(),
            sent: Vec::new(),
            cut: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            moved: BTreeMap::new(),
            seed: 0,
            tickets: 0,
        }
    }

    /// Node 1 leads, and has committed its first entry.
    pub(super) fn new(voters: u64, limits: Limits) -> Self {
        Cluster::from_first_records(voters, limits, bootstrap)
    }

    /// The same, for a cluster that began with 0.2.0.
    pub(super) fn upgraded(voters: u64, limits: Limits) -> Self {
        Cluster::from_first_records(voters, limits, bootstrap_of_0_2_0)
    }

    fn from_first_records(voters: u64, limits: Limits, first: fn(u64, u64) -> Record) -> Self {
        let mut cluster = Cluster::empty(limits);
        (1..=voters).for_each(|id| cluster.start(id, vec![first(id, voters)]));
        cluster.elect(1);
        cluster
    }

    pub(super) fn start(&mut self, id: u64, records: Vec<Record>) {
        let config = Config::new(NodeId(id), self.options).unwrap();
        let host = Host {
            node: Node::restore(config, self.limits, self.seed, records.clone()).unwrap(),
            state: String::new(),
            durable: records.len(),
            records,
            reports: Vec::new(),
            holds_syncs: false,
            is_syncing: false,
            sync_time: Duration::ZERO,
            sync_end: (Duration::ZERO, 0),
            loads: 0,
            holds_captures: false,
            capture: None,
        };
        self.hosts.insert(id, host);
    }

    pub(super) fn cut_power(&mut self, id: u64) {
        let Host {
            records, durable, ..
        } = self.host(id);
        let records = records[..*durable]
            .iter()
            .map(|record| Record::decode(&record.encode()).unwrap())
            .collect();
        self.start(id, records);
    }

    pub(super) fn host(&mut self, id: u64) -> &mut Host {
        self.hosts.get_mut(&id).unwrap()
    }

    pub(super) fn node(&mut self, id: u64) -> &mut Node<u32> {
        &mut self.host(id).node
    }

    pub(super) fn leads(&self, id: u64) -> bool {
        self.hosts[&id].node.state().role().kind() == RoleKind::Leader
    }

    /// Runs until this node has won an election, while the others are paused.
    pub(super) fn elect(&mut self, winner: u64) {
        let others = self.hosts.iter_mut().filter(|(id, _)| **id != winner);
        others.for_each(|(_, host)| host.node.pause());
        self.run_until(|cluster| cluster.leads(winner));
        self.hosts.values_mut().for_each(|host| host.node.resume());
        self.settle();
    }

    /// Makes a request, and returns its ticket.
    pub(super) fn request(&mut self, id: u64, request: impl FnOnce(&mut Node<u32>, u32)) -> u32 {
        self.tickets += 1;
        let ticket = self.tickets;
        request(self.node(id), ticket);
        ticket
    }

    pub(super) fn propose(&mut self, id: u64, command: &str) -> u32 {
        self.request(id, |node, ticket| node.propose(command.as_bytes(), ticket))
    }

    /// Makes a request, and waits for its outcome.
    pub(super) fn ask(&mut self, id: u64, request: impl FnOnce(&mut Node<u32>, u32)) -> Outcome {
        let ticket = self.request(id, request);
        self.outcome(ticket)
    }

    /// The node that leads the highest term.
    pub(super) fn leader(&self) -> Option<u64> {
        let leaders = self.hosts.keys().copied().filter(|id| self.leads(*id));
        leaders.max_by_key(|id| self.hosts[id].node.state().current_term())
    }

    pub(super) fn read(&mut self, id: u64) -> u32 {
        self.request(id, Node::read)
    }

    pub(super) fn write(&mut self, id: u64, command: &str) {
        let ticket = self.propose(id, command);
        self.outcome(ticket).unwrap();
    }

    /// Starts a new node, and asks the leader to make it a voter.
    pub(super) fn join(&mut self, leader: u64, id: u64) -> u32 {
        self.start(id, vec![Record::joining(NodeId(id))]);
        self.request(leader, |node, ticket| {
            node.add_voter(NodeId(id), &address(id), ticket)
        })
    }

    /// Compacts twice, because the entries since the previous snapshot stay in memory.
    pub(super) fn compact(&mut self, id: u64) {
        for _ in 0..2 {
            self.node(id).compact();
            self.poll(id);
        }
    }

    pub(super) fn outcome(&mut self, ticket: u32) -> Outcome {
        self.run_until(|cluster| cluster.outcomes.contains_key(&ticket));
        self.outcomes[&ticket].clone()
    }

    #[track_caller]
    pub(super) fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        for _ in 0..10_000 {
            self.settle();
            if is_done(self) {
                return;
            }
            self.now += TICK;
        }
        panic!("no progress");
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        self.run_until(|cluster| cluster.now >= end);
    }

    /// Delivers packets until none is left, while the clock stands still.
    pub(super) fn settle(&mut self) {
        for _ in 0..100_000 {
            if !self.hop() {
                return;
            }
        }
        panic!("the packets never end");
    }

    /// Polls all nodes, and delivers the packets that are in flight. Returns whether there were
    /// any.
    pub(super) fn hop(&mut self) -> bool {
        self.poll_all();
        let packets = std::mem::take(&mut self.in_flight);
        packets.iter().for_each(|sent| self.deliver(sent));
        !packets.is_empty()
    }

    pub(super) fn poll_all(&mut self) {
        Vec::from_iter(self.hosts.keys().copied())
            .into_iter()
            .for_each(|id| self.poll(id));
    }

    pub(super) fn deliver(&mut self, Sent { from, to, packet }: &Sent) {
        let is_lost = self.cut.contains(from) || self.cut.contains(to);
        if let Some(host) = self.hosts.get_mut(to).filter(|_| !is_lost) {
            host.node
                .receive(NodeId(*from), Packet::decode(&packet.encode()).unwrap());
        }
    }

    pub(super) fn poll(&mut self, id: u64) {
        let now = self.now;
        let host = self.hosts.get_mut(&id).unwrap();
        let mut finish = |ticket, outcome| {
            assert_eq!(
                self.outcomes.insert(ticket, outcome),
                None,
                "a ticket came back twice"
            )
        };
        loop {
            host.release(now);
            match host.node.next(|| now) {
                Next::Write(record) => host.records.push(record),
                Next::Rewrite(record) => {
                    host.records = vec![record];
                    host.durable = 1;
                }
                Next::Sync => {
                    host.is_syncing = true;
                    host.sync_end = (now + host.sync_time, host.records.len());
                }
                Next::Send { to, packet } => {
                    let actual = self
                        .moved
                        .get(&to.0)
                        .cloned()
                        .unwrap_or_else(|| address(to.0));
                    let found = host.node.address(to);
                    assert!(found.is_none_or(|found| found == actual) || !self.moved.is_empty());
                    if found == Some(&actual) {
                        let sent = Sent {
                            from: id,
                            to: to.0,
                            packet,
                        };
                        self.sent.push(sent.clone());
                        self.in_flight.push(sent);
                    }
                }
                Next::Apply {
                    command, ticket, ..
                } => {
                    host.state += &format!("{}\n", std::str::from_utf8(&command).unwrap());
                    ticket
                        .into_iter()
                        .for_each(|ticket| finish(ticket, Ok(host.state.clone())));
                }
                Next::Load(state) => {
                    host.state = String::from_utf8(state.to_vec()).unwrap();
                    host.loads += 1;
                }
                Next::Snapshot(point) => host.capture = Some((point, host.state.clone())),
                Next::Ready(ticket) => finish(ticket, Ok(host.state.clone())),
                Next::Failed(ticket, failure) => finish(ticket, Err(failure)),
                Next::Report(report) => host.reports.push(report),
                Next::Wait(_) => return,
            }
        }
    }
}

impl Host {
    /// Completes the sync and the capture, unless the test holds them back.
    fn release(&mut self, now: Duration) {
        let (end, covered) = self.sync_end;
        if self.is_syncing && !self.holds_syncs && now >= end {
            self.is_syncing = false;
            self.durable = covered.min(self.records.len());
            self.node.synced();
        }
        if let Some((point, state)) = self.capture.take_if(|_| !self.holds_captures) {
            self.node.snapshot(point, state.into_bytes());
        }
    }
}

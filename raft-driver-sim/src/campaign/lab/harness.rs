//! The test harness for Lab 3, modelled on the lab's `config.go`. It connects, disconnects and
//! crashes servers, and provides the checks.

use core::time::Duration;

use raft_core::{NodeId, Term};

use super::applied::Applied;
use super::recorder::Recorder;
use super::{ELECTION_TIMEOUT, HEARTBEAT, LEADER_WITHIN, Network};
use crate::random::{Chance, Random, Stream};
use crate::time::Time;
use crate::world::{Observer, World};

/// The number of attempts of `checkOneLeader`.
const MAX_POLLS: usize = 10;

/// What a test does to a server.
pub(super) type Change<O> = fn(&mut Harness<O>, NodeId);

/// A client that runs concurrently with a test.
pub(super) trait ConcurrentClient<O> {
    /// Takes a step, and returns the time until the next one, or `None` when it has finished.
    fn step(&mut self, lab: &mut Harness<O>) -> Result<Option<Duration>, String>;
}

/// A running test.
pub(super) struct Harness<O> {
    pub(super) world: World<(Recorder, O)>,
    pub(super) leaders_lost: u64,
    pub(super) to_leader: Vec<Duration>,
    pub(super) random: Random,
    network: Network,
    /// The first exceeded limit that did not end the test.
    pub(super) failure: Option<String>,
    connected: Vec<bool>,
    /// The concurrent clients, each with the time of its next step.
    clients: Vec<(Time, Box<dyn ConcurrentClient<O>>)>,
    /// Tells the churning clients to stop.
    pub(super) stops_clients: bool,
    /// The commands that churning clients saw committed.
    pub(super) acknowledged: Vec<u64>,
    /// Set while there is no leader: the term of the lost one, and the time since which a majority
    /// can communicate.
    awaited: Option<(Term, Option<Time>)>,
}

impl<O: Observer> Harness<O> {
    pub(super) fn new(world: World<(Recorder, O)>, network: Network) -> Self {
        let random = Random::new(world.seed(), Stream::Script);
        Harness {
            connected: vec![true; world.node_ids().count()],
            leaders_lost: 0,
            to_leader: Vec::new(),
            clients: Vec::new(),
            stops_clients: false,
            acknowledged: Vec::new(),
            failure: None,
            awaited: Some((Term(0), Some(world.now()))),
            random,
            network,
            world,
        }
    }

    /// Lets the cluster and the clients run.
    pub(super) fn sleep(&mut self, duration: Duration) -> Result<(), String> {
        let until = self.world.now() + duration;
        loop {
            let due = self.clients.iter().map(|(due, _)| *due).enumerate();
            let next = due.min_by_key(|(_, due)| *due);
            let Some((index, due)) = next.filter(|(_, due)| *due <= until) else {
                return self.run_until(until);
            };
            self.run_until(due)?;
            let (_, mut client) = self.clients.remove(index);
            if let Some(delay) = client.step(self)? {
                self.clients.push((due + delay, client));
            }
        }
    }

    fn run_until(&mut self, time: Time) -> Result<(), String> {
        let ran = self.world.run_until(time);
        ran.map_err(|violation| violation.to_string())?;
        if let Some(failure) = &self.world.observer().0.too_many_heartbeats {
            self.failure.get_or_insert(failure.clone());
        }
        self.applied().error.clone().map_or(Ok(()), Err)
    }

    /// Runs a client from now on, whenever the test sleeps.
    pub(super) fn spawn_client(&mut self, client: impl ConcurrentClient<O> + 'static) {
        self.clients.push((self.world.now(), Box::new(client)));
    }

    pub(super) fn wait_for_clients(&mut self) -> Result<(), String> {
        while !self.clients.is_empty() {
            self.sleep(HEARTBEAT)?;
        }
        Ok(())
    }

    /// The state machines.
    pub(super) fn applied(&self) -> &Applied {
        &self.world.observer().0.applied
    }

    /// The server whose id is `places` higher, wrapping around.
    pub(super) fn next(&self, server: NodeId, places: u64) -> NodeId {
        NodeId((server.0 + places) % self.connected.len() as u64)
    }

    /// The highest term of a running server.
    pub(super) fn highest_term(&self) -> Term {
        let states = self
            .world
            .node_ids()
            .filter_map(|node| self.world.state(node));
        states
            .map(|state| state.current_term())
            .max()
            .unwrap_or_default()
    }

    /// A random command.
    pub(super) fn draw(&mut self) -> u64 {
        self.random.below(u64::MAX)
    }

    /// A random server.
    pub(super) fn draw_server(&mut self) -> NodeId {
        NodeId(self.random.below(self.connected.len() as u64))
    }

    /// Does the same to each of these servers.
    pub(super) fn each(&mut self, servers: impl IntoIterator<Item = NodeId>, change: Change<O>) {
        for server in servers {
            change(self, server);
        }
    }

    /// `rpcTotal`: the number of sent requests.
    pub(super) fn rpcs(&self) -> u64 {
        self.world.stats().requests()
    }

    /// `bytesTotal`: the bytes of sent requests and of delivered responses.
    pub(super) fn bytes(&self) -> u64 {
        let stats = self.world.stats();
        stats.request_bytes + stats.response_bytes
    }

    /// `checkOneLeader`: polls for a leader up to ten times, about every half second, and returns
    /// the one with the highest term. Fails if a term has two leaders.
    pub(super) fn check_one_leader(&mut self) -> Result<NodeId, String> {
        for _ in 0..MAX_POLLS {
            let wait = 450 + self.random.below(100);
            self.sleep(Duration::from_millis(wait))?;
            let mut leaders: Vec<(Term, NodeId)> = self
                .connected()
                .filter_map(|node| Some((self.world.leading(node)?, node)))
                .collect();
            leaders.sort_unstable();
            if let Some(pair) = leaders.windows(2).find(|pair| pair[0].0 == pair[1].0) {
                return Err(format!("term {} has two leaders", pair[0].0));
            }
            if let Some((_, leader)) = leaders.last() {
                self.note_election()?;
                return Ok(*leader);
            }
        }
        Err("expected one leader, got none".to_owned())
    }

    /// `checkTerms`: all connected servers are in the same term. On the unreliable network they get
    /// up to T to converge.
    pub(super) fn check_terms(&mut self) -> Result<Term, String> {
        let timeout = match self.network {
            Network::Reliable => Duration::ZERO,
            Network::Unreliable => ELECTION_TIMEOUT,
        };
        let until = self.world.now() + timeout;
        loop {
            let terms = self.compare_terms();
            if terms.is_ok() || self.world.now() >= until {
                return terms;
            }
            self.sleep(HEARTBEAT)?;
        }
    }

    fn compare_terms(&self) -> Result<Term, String> {
        let mut terms = self
            .connected()
            .filter_map(|node| self.world.state(node))
            .map(|state| state.current_term());
        let first = terms.next().unwrap_or_default();
        if terms.all(|term| term == first) {
            Ok(first)
        } else {
            Err("servers disagree on term".to_owned())
        }
    }

    /// `checkNoLeader`: no connected server leads.
    pub(super) fn check_no_leader(&self) -> Result<(), String> {
        match self
            .connected()
            .find(|node| self.world.leading(*node).is_some())
        {
            Some(leader) => Err(format!(
                "expected no leader among connected servers, but {leader} claims to be leader"
            )),
            None => Ok(()),
        }
    }

    /// `disconnect`: the server runs, and all its links are cut.
    pub(super) fn disconnect(&mut self, node: NodeId) {
        if !core::mem::take(&mut self.connected[node.0 as usize]) {
            return;
        }
        if let Some((leader, term)) = self.world.leader()
            && leader == node
            && self.awaited.is_none()
        {
            self.leaders_lost += 1;
            self.awaited = Some((term, None));
        }
        self.world.isolate(node);
        self.mark_time();
    }

    /// `connect`: heals the links to all other connected servers.
    pub(super) fn connect(&mut self, node: NodeId) {
        self.connected[node.0 as usize] = true;
        let others: Vec<NodeId> = self.connected().collect();
        for other in others {
            self.world.heal(node, other);
        }
        self.mark_time();
    }

    /// `crash1`: the server is disconnected and stops. Its disk remains.
    pub(super) fn crash(&mut self, server: NodeId) {
        self.disconnect(server);
        self.world.crash(server);
    }

    /// `start1`: crashes the server if it runs, and starts it from its disk. It is not connected
    /// yet.
    pub(super) fn restart(&mut self, server: NodeId) {
        self.crash(server);
        self.world.restart(server);
    }

    /// Restarts and connects a server.
    pub(super) fn revive(&mut self, server: NodeId) {
        self.restart(server);
        self.connect(server);
    }

    /// Connects a server, and starts it first if it does not run.
    pub(super) fn bring_back(&mut self, server: NodeId) {
        if self.world.state(server).is_none() {
            self.restart(server);
        }
        self.connect(server);
    }

    /// `setunreliable`.
    pub(super) fn set_network(&mut self, network: Network) {
        let [requests, responses] = network.conditions();
        self.world.set_conditions(requests, responses);
    }

    /// Gives all further messages the same delay, so that none is reordered.
    pub(super) fn deliver_in_order(&mut self) {
        let (mut requests, mut responses) = self.world.conditions();
        requests.delay_min = requests.delay_max;
        responses.delay_min = responses.delay_max;
        self.world.set_conditions(requests, responses);
    }

    /// `setlongreordering`: delays two thirds of the responses.
    pub(super) fn reorder_responses(&mut self) {
        let (requests, mut responses) = self.world.conditions();
        responses.straggling = Chance::millionths(666_667);
        responses.straggler_delay_min = Duration::from_millis(200);
        responses.straggler_delay_max = Duration::from_millis(2_199);
        self.world.set_conditions(requests, responses);
    }

    pub(super) fn is_connected(&self, server: NodeId) -> bool {
        self.connected[server.0 as usize]
    }

    pub(super) fn connected(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.world
            .node_ids()
            .filter(|node| self.is_connected(*node))
    }

    /// Updates the start of the wait for a leader. Only time during which a majority can
    /// communicate counts against the limit.
    fn mark_time(&mut self) {
        let majority = self.connected().count() > self.connected.len() / 2;
        if let Some((_, since)) = &mut self.awaited {
            *since = match *since {
                Some(since) if majority => Some(since),
                _ => majority.then(|| self.world.now()),
            };
        }
    }

    fn note_election(&mut self) -> Result<(), String> {
        let Some((lost, Some(since))) = self.awaited else {
            return Ok(());
        };
        let elected = &self.world.observer().0.elected;
        let found = elected
            .iter()
            .find(|(time, term)| *time >= since && *term > lost);
        if let Some((time, _)) = found {
            let after = time.since(since);
            self.to_leader.push(after);
            self.awaited = None;
            if after > LEADER_WITHIN {
                return Err(format!(
                    "a leader after {after:?}, {LEADER_WITHIN:?} are allowed"
                ));
            }
        }
        Ok(())
    }
}

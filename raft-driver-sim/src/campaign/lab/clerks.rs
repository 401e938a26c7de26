//! The clients of Lab 4, which the lab calls clerks. Each has a client session, and may send its
//! requests to any server.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::NodeId;
use raft_replica::member::Input;
use raft_replica::{Outcome, Session, SessionId, Ticket};

use super::Network;
use super::store::{Command, Store};
use crate::cluster::{Agenda, Cluster};
use crate::linearizable::Operation;
use crate::random::Random;
use crate::time::Time;

/// How long a clerk waits for a response before it tries the next server.
const RETRY_TIMEOUT: Duration = Duration::from_millis(500);

/// Given the result of the previous command, returns the next command, or `None` to finish.
pub(super) type Script = Box<dyn FnMut(&str, &mut Random) -> Result<Option<Command>, String>>;

/// A clerk. It runs one command at a time.
struct Clerk {
    session: Session<Store>,
    nonce: u64,
    servers: Vec<NodeId>,
    /// The index of the server that it currently uses.
    server_index: usize,
    /// The number of its latest alarm. Earlier alarms are ignored.
    alarm: u64,
    /// The command that it begins at the next alarm.
    next: Option<Command>,
    running: Option<(Ticket, Command, Time)>,
    result: String,
    script: Option<Script>,
}

/// A message between a clerk and a server, or the alarm of a clerk.
enum Event {
    Request {
        server: NodeId,
        request: Vec<u8>,
    },
    Response {
        clerk: usize,
        outcome: Outcome<String>,
    },
    Alarm {
        clerk: usize,
        number: u64,
    },
}

/// The service with its clerks.
pub(super) struct Service<'a> {
    pub(super) cluster: Cluster<'a, Store>,
    pub(super) random: Random,
    /// How long a clerk with a script waits between two commands.
    pub(super) think_time: Duration,
    /// All operations in log order. Checking linearizability can take hours if they are in another
    /// order.
    pub(super) history: BTreeMap<usize, Operation<Command, String>>,
    places: BTreeMap<(SessionId, u64), usize>,
    pub(super) leaders_lost: u64,
    network: Network,
    clerks: Vec<Clerk>,
    events: Agenda<Event>,
}

impl Clerk {
    fn server(&self) -> NodeId {
        self.servers[self.server_index % self.servers.len()]
    }

    fn awaits(&self, outcome: &Outcome<String>) -> bool {
        match outcome {
            Outcome::Opened { nonce, .. } => *nonce == self.nonce,
            Outcome::Answered { session, .. } => Some(*session) == self.session.id(),
            _ => false,
        }
    }
}

impl<'a> Service<'a> {
    pub(super) fn new(cluster: Cluster<'a, Store>, random: Random) -> Self {
        Service {
            cluster,
            random,
            think_time: Duration::ZERO,
            history: BTreeMap::new(),
            places: BTreeMap::new(),
            leaders_lost: 0,
            network: Network::Reliable,
            clerks: Vec::new(),
            events: Agenda::new(),
        }
    }

    /// `setunreliable`.
    pub(super) fn set_network(&mut self, network: Network) {
        let [requests, responses] = network.conditions();
        self.cluster.set_conditions(requests, responses);
        self.network = network;
    }

    /// `makeClient`: a clerk that reaches these servers.
    pub(super) fn clerk(&mut self, servers: impl IntoIterator<Item = NodeId>) -> usize {
        let nonce = self.random.below(u64::MAX);
        self.clerks.push(Clerk {
            session: Session::new(None, nonce),
            nonce,
            servers: servers.into_iter().collect(),
            server_index: 0,
            alarm: 0,
            next: None,
            running: None,
            result: String::new(),
            script: None,
        });
        self.clerks.len() - 1
    }

    /// `ConnectClient`.
    pub(super) fn connect_clerk(
        &mut self,
        clerk: usize,
        servers: impl IntoIterator<Item = NodeId>,
    ) {
        self.clerks[clerk].servers = servers.into_iter().collect();
    }

    /// Starts a clerk that runs its script concurrently with the test.
    pub(super) fn spawn(&mut self, script: Script) -> Result<usize, String> {
        let clerk = self.clerk(self.cluster.node_ids());
        self.clerks[clerk].script = Some(script);
        self.advance_script(clerk)?;
        Ok(clerk)
    }

    pub(super) fn is_done(&self, clerk: usize) -> bool {
        let clerk = &self.clerks[clerk];
        clerk.running.is_none() && clerk.next.is_none()
    }

    /// Starts a command without waiting for its result.
    pub(super) fn begin(&mut self, clerk: usize, command: Command) {
        self.clerks[clerk].next = Some(command);
        self.set_alarm(clerk, Duration::ZERO);
    }

    /// Runs a command to completion and returns its result.
    pub(super) fn call(&mut self, clerk: usize, command: Command) -> Result<String, String> {
        self.begin(clerk, command);
        self.wait_for(&[clerk], super::TEST_TIME_LIMIT)?;
        Ok(self.clerks[clerk].result.clone())
    }

    /// Waits until these clerks are done.
    pub(super) fn wait_for(&mut self, clerks: &[usize], most: Duration) -> Result<(), String> {
        let done = |service: &Self| clerks.iter().all(|clerk| service.is_done(*clerk));
        if self.run(most, done)? {
            Ok(())
        } else {
            Err(format!("an operation did not complete in {most:?}"))
        }
    }

    pub(super) fn sleep(&mut self, duration: Duration) -> Result<(), String> {
        self.run(duration, |_| false).map(|_| ())
    }

    /// Runs for this duration or until `stop`, and returns whether it stopped.
    fn run(&mut self, most: Duration, stop: impl Fn(&Self) -> bool) -> Result<bool, String> {
        let until = self.cluster.now() + most;
        while !stop(self) {
            let due = self.events.due().filter(|due| *due <= until);
            if let Some(server) = self
                .cluster
                .step(due.unwrap_or(until))
                .map_err(|failure| failure.to_string())?
            {
                self.respond(server);
            } else if let Some(event) = due.and_then(|_| self.events.pop()) {
                self.handle(event)?;
            } else {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn schedule(&mut self, after: Duration, event: Event) {
        self.events.push(self.cluster.now() + after, event);
    }

    fn set_alarm(&mut self, clerk: usize, after: Duration) {
        self.clerks[clerk].alarm += 1;
        let number = self.clerks[clerk].alarm;
        self.schedule(after, Event::Alarm { clerk, number });
    }

    /// Sends a message between a clerk and a server, with the same loss and delay as between
    /// servers.
    fn send(&mut self, event: Event) {
        let [requests, responses] = self.network.conditions();
        let conditions = match event {
            Event::Request { .. } => requests,
            Event::Response { .. } | Event::Alarm { .. } => responses,
        };
        if !self.random.chance(conditions.loss) {
            let least = conditions.delay_min;
            let most = conditions.delay_max;
            let spread = (most - least).as_nanos() as u64;
            let delay = least + Duration::from_nanos(self.random.below(spread));
            self.schedule(delay, event);
        }
    }

    fn handle(&mut self, event: Event) -> Result<(), String> {
        match event {
            Event::Alarm { clerk, number } => {
                if self.clerks[clerk].alarm == number {
                    self.wake(clerk);
                }
            }
            Event::Request { server, request } => {
                if let Some(member) = self.cluster.member_mut(server) {
                    member.handle(Input::Request(request.into()));
                }
            }
            Event::Response { clerk, outcome } => return self.receive(clerk, outcome),
        }
        Ok(())
    }

    /// Starts the clerk's next command, or retries the current one on another server.
    fn wake(&mut self, clerk: usize) {
        let now = self.cluster.now();
        let caller = &mut self.clerks[clerk];
        match caller.next.take() {
            Some(command) => {
                let ticket = caller.session.submit(command.clone());
                caller.running = Some((ticket, command, now));
            }
            None => caller.server_index += 1,
        }
        self.ask(clerk);
    }

    fn ask(&mut self, clerk: usize) {
        self.set_alarm(clerk, RETRY_TIMEOUT);
        let caller = &mut self.clerks[clerk];
        caller.session.repeat();
        if let Some(request) = caller.session.request() {
            let server = caller.server();
            self.send(Event::Request { server, request });
        }
    }

    /// Sends a server's results to the clerks that are waiting for them.
    fn respond(&mut self, server: NodeId) {
        for outcome in self.cluster.outcomes().to_vec() {
            if let Outcome::Answered {
                session, number, ..
            } = &outcome
            {
                let next = self.places.len();
                self.places.entry((*session, *number)).or_insert(next);
            }
            if let Some(clerk) = self
                .clerks
                .iter()
                .position(|clerk| clerk.awaits(&outcome) && clerk.server() == server)
            {
                self.send(Event::Response { clerk, outcome });
            }
        }
    }

    fn receive(&mut self, clerk: usize, outcome: Outcome<String>) -> Result<(), String> {
        let caller = &mut self.clerks[clerk];
        let opens = caller.session.id().is_none();
        caller.session.receive(core::slice::from_ref(&outcome));
        if let Outcome::Answered {
            session, number, ..
        } = outcome
            && let Some(answer) = caller
                .running
                .as_ref()
                .and_then(|(ticket, ..)| caller.session.answer(*ticket))
            && let Some((_, input, called)) = caller.running.take()
        {
            caller.result = answer.map_err(|error| error.to_string())?;
            let answer = Some((caller.result.clone(), self.cluster.now()));
            self.history.insert(
                self.places[&(session, number)],
                Operation {
                    input,
                    called,
                    answer,
                },
            );
            return self.advance_script(clerk);
        }
        if opens {
            self.ask(clerk);
        }
        Ok(())
    }

    /// A clerk with a script runs its next command.
    fn advance_script(&mut self, clerk: usize) -> Result<(), String> {
        let caller = &mut self.clerks[clerk];
        caller.alarm += 1;
        if let Some(script) = &mut caller.script {
            caller.next = script(&caller.result, &mut self.random)?;
            if caller.next.is_some() {
                self.set_alarm(clerk, self.think_time);
            }
        }
        Ok(())
    }
}

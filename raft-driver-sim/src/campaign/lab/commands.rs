//! The commands of the lab's `config.go`: `Start`, `nCommitted`, `one` and `wait`.

use core::time::Duration;

use raft_core::{LogIndex, NodeId, Term};

use super::harness::Harness;
use crate::time::Time;
use crate::world::Observer;

/// How long `one` keeps trying.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long `one` waits for a leader to commit a command that it accepted.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// The polling interval of `one`.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often `wait` polls before it fails.
const MAX_POLLS: usize = 30;

impl<O: Observer> Harness<O> {
    /// `Start`: submits a command to a server. A leader returns the number of the command and its
    /// own term.
    pub(super) fn start(&mut self, server: NodeId, command: u64) -> Option<(usize, Term)> {
        let position = self.world.propose(server, &[command]).ok()?;
        let applied = self.world.applied(server);
        let waiting = (applied.0 + 1..=position.index.0)
            .filter_map(|index| self.world.entry(server, LogIndex(index))?.command)
            .count();
        let number = self.applied().up_to(applied) + waiting;
        Some((number, position.term))
    }

    /// [`Harness::start`] for a server that must lead.
    pub(super) fn start_at_leader(
        &mut self,
        leader: NodeId,
        command: u64,
    ) -> Result<usize, String> {
        let started = self.start(leader, command);
        let (number, _) = started.ok_or_else(|| format!("leader {leader} rejected Start()"))?;
        Ok(number)
    }

    /// `nCommitted`: the number of servers that have applied a command, and the command.
    pub(super) fn committed(&self, number: usize) -> (usize, Option<u64>) {
        self.applied().committed(number)
    }

    /// Fails if a server has applied a command.
    pub(super) fn check_uncommitted(&self, number: usize) -> Result<(), String> {
        match self.committed(number) {
            (_, None) => Ok(()),
            (servers, _) => Err(format!("{servers} committed but no majority")),
        }
    }

    /// `one`: submits a command to a leader, retrying until `servers` servers have applied it.
    /// Returns the command's number.
    pub(super) fn one(&mut self, command: u64, servers: usize) -> Result<usize, String> {
        self.run_one(One::new(self.world.now(), command, servers))
    }

    /// [`Harness::one`] with a random command.
    pub(super) fn one_random(&mut self, servers: usize) -> Result<usize, String> {
        let command = self.draw();
        self.one(command, servers)
    }

    /// `one` without retries: the first leader that accepts the command must commit it.
    pub(super) fn one_once(&mut self, command: u64, servers: usize) -> Result<usize, String> {
        let one = One::new(self.world.now(), command, servers);
        self.run_one(One {
            retries: false,
            ..one
        })
    }

    fn run_one(&mut self, mut one: One) -> Result<usize, String> {
        loop {
            match one.step(self)? {
                Next::Wait(duration) => self.sleep(duration)?,
                Next::Done(number) => return Ok(number),
            }
        }
    }

    /// `wait`: waits until `servers` servers have applied a command, and returns it. `None` if a
    /// server has moved past `term`.
    pub(super) fn wait(
        &mut self,
        number: usize,
        servers: usize,
        term: Option<Term>,
    ) -> Result<Option<u64>, String> {
        let mut delay = Duration::from_millis(10);
        for _ in 0..MAX_POLLS {
            if self.committed(number).0 >= servers {
                break;
            }
            self.sleep(delay)?;
            if delay < Duration::from_secs(1) {
                delay *= 2;
            }
            if term.is_some_and(|term| self.highest_term() > term) {
                return Ok(None);
            }
        }
        match self.committed(number) {
            (committed, Some(command)) if committed >= servers => Ok(Some(command)),
            (committed, _) => Err(format!(
                "only {committed} decided for index {number}; wanted {servers}"
            )),
        }
    }
}

/// A running `one`.
pub(super) struct One {
    command: u64,
    servers: usize,
    retries: bool,
    until: Time,
    /// The server that was asked last.
    asked: u64,
    /// The number that a leader gave the command, and the deadline for committing it.
    started: Option<(usize, Time)>,
}

/// What a client does next.
pub(super) enum Next<T> {
    Wait(Duration),
    Done(T),
}

impl One {
    pub(super) fn new(now: Time, command: u64, servers: usize) -> Self {
        One {
            command,
            servers,
            retries: true,
            until: now + AGREEMENT_TIMEOUT,
            asked: 0,
            started: None,
        }
    }

    pub(super) fn step<O: Observer>(
        &mut self,
        lab: &mut Harness<O>,
    ) -> Result<Next<usize>, String> {
        let command = self.command;
        let now = lab.world.now();
        if let Some((number, until)) = self.started {
            let (committed, found) = lab.committed(number);
            if committed >= self.servers && found == Some(command) {
                return Ok(Next::Done(number));
            }
            if now < until {
                return Ok(Next::Wait(POLL_INTERVAL));
            }
            if !self.retries {
                return Err(format!("one({command}) failed to reach agreement"));
            }
            self.started = None;
        }
        if now >= self.until {
            return Err(format!("one({command}) failed to reach agreement in 10 s"));
        }
        let servers = lab.world.node_ids().count() as u64;
        for _ in 0..servers {
            self.asked = (self.asked + 1) % servers;
            let server = NodeId(self.asked);
            if lab.is_connected(server)
                && let Some((number, _)) = lab.start(server, command)
            {
                self.started = Some((number, now + COMMIT_TIMEOUT));
                return Ok(Next::Wait(POLL_INTERVAL));
            }
        }
        Ok(Next::Wait(Duration::from_millis(50)))
    }
}

//! A program on each member, as under `raft exec`, and an operator who keeps restoring backups. No
//! instance may run from the first key of a restore until a restore has finished, whichever faults
//! interrupt it.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::{NodeId, Term};
use raft_kv::restore::{Outcome, ProgramGate, Request};
use raft_kv::{Host, Store};
use raft_replica::member::Admin;
use raft_replica::{Refusal, Ticket};

use super::super::dice::Dice;
use super::servers::{Servers, Socket};
use crate::cluster::{Cluster, Failure, Promise};
use crate::time::Time;

/// How often a member looks at the mark.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest times that a program takes to stop, that a restore takes to write its keys, and
/// between two restores.
const STOP_TIME: Duration = Duration::from_secs(1);
const WRITE_TIME: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Supervisor {
    /// Which start of its node this belongs to.
    start: u32,
    gate: ProgramGate,
    next_poll: Time,
    current_in: Option<Term>,
    response: Option<Result<Ticket, Refusal>>,
    /// The term of the running instance, and when it exits if it has been asked to.
    program: Option<(Term, Option<Time>)>,
}

impl Supervisor {
    fn step(&mut self, cluster: &mut Cluster<'_, Store>, node: NodeId, dice: &mut Dice) {
        let now = cluster.now();
        let local = cluster.local_time(node);
        let start = cluster.counts(node).starts;
        let Some(member) = cluster.member(node).filter(|_| start == self.start) else {
            *self = Supervisor {
                start,
                ..Supervisor::default()
            };
            return;
        };
        let view = *member.member().view();
        let active = view.active_at(local).map(|(term, _)| term);
        // The keeper enforces the lease even while the member is paused.
        if self
            .program
            .take_if(|(term, exit)| active != Some(*term) || exit.is_some_and(|at| at <= now))
            .is_some()
        {
            self.gate.exited();
        }
        if !cluster.host(node).runs() {
            return;
        }
        if member.is_latest(local) {
            self.current_in = Some(view.term);
        }
        if self.next_poll <= now
            && let Ok(store) = member.machine().state()
        {
            self.next_poll = now + POLL_INTERVAL;
            self.gate.observe(store, self.current_in);
            let took_over = view
                .tenure
                .filter(|tenure| tenure.may_start <= local)
                .map(|tenure| tenure.term);
            if let Some(response) = view.tenure.and(self.gate.response(took_over))
                && let Some(member) = cluster.member_mut(node)
            {
                self.response
                    .take_if(|result| member.answer(result).is_some());
                self.response.get_or_insert_with(|| {
                    Host::propose(member, response.command(Vec::new), local)
                });
            }
        }
        match (&mut self.program, active) {
            (Some((_, exit @ None)), _) if self.gate.is_closed() => {
                *exit = Some(now + dice.up_to(STOP_TIME))
            }
            (None, Some(term)) if self.gate.start(term, false) => self.program = Some((term, None)),
            _ => {}
        }
    }
}

enum Phase {
    Sending(Time),
    Receiving,
    Writing(Time),
    Releasing,
}

struct Restore {
    node: NodeId,
    socket: Socket,
    request: Request,
    phase: Phase,
}

pub(super) struct Restores {
    dice: Dice,
    supervisors: BTreeMap<NodeId, Supervisor>,
    running: Option<Restore>,
    /// `None` once the operator has stopped restoring.
    next_start: Option<Time>,
    /// Whether the store holds only a part of a backup.
    is_partial: bool,
    /// Whether the operator has paused all nodes, so that a new leader takes no lease.
    has_paused: bool,
    /// How many restores have finished.
    pub(super) finished: u64,
}

impl Restores {
    /// A third of the clusters have programs and restores.
    pub(super) fn draw(seed: u64) -> Option<Restores> {
        seed.is_multiple_of(3).then(|| Restores {
            dice: Dice::new(seed.rotate_left(32), None),
            supervisors: BTreeMap::new(),
            running: None,
            next_start: Some(Time::default()),
            is_partial: false,
            has_paused: false,
            finished: 0,
        })
    }

    pub(super) fn set_paused(&mut self, cluster: &mut Cluster<'_, Store>, is_paused: bool) {
        if std::mem::replace(&mut self.has_paused, is_paused) || is_paused {
            for node in cluster.node_ids() {
                cluster.admin(node, Admin::SetPaused(is_paused));
            }
        }
    }

    /// Call this when the nodes have been started after a fault. Those that have restarted are
    /// paused before they can elect a leader.
    pub(super) fn draw_pause(&mut self, cluster: &mut Cluster<'_, Store>) {
        let is_paused = self.dice.one_in(2);
        self.set_paused(cluster, is_paused);
    }

    pub(super) fn end(&mut self) {
        self.running = None;
        self.next_start = None;
    }

    /// The member on which the program runs.
    pub(super) fn program(&self) -> Option<NodeId> {
        self.supervisors
            .iter()
            .find_map(|(node, supervisor)| supervisor.program.map(|_| *node))
    }

    /// Call this after each step of the cluster.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster<'_, Store>,
        servers: &mut Servers,
    ) -> Result<(), Failure> {
        for node in cluster.node_ids() {
            self.supervisors
                .entry(node)
                .or_default()
                .step(cluster, node, &mut self.dice);
        }
        if let Some(restore) = self.running.take() {
            self.running = self.advance(restore, cluster, servers)?;
            if self.running.is_none() {
                self.next_start = Some(cluster.now() + self.dice.up_to(PAUSE));
            }
        } else if self.next_start.is_some_and(|at| at <= cluster.now()) {
            let node = NodeId(self.dice.below(cluster.setup.founders as u64));
            self.running = servers.connect(cluster, node).map(|socket| Restore {
                node,
                socket,
                request: Request::permanent(self.dice.below(u64::MAX)),
                phase: Phase::Sending(cluster.now()),
            });
        }
        match self.program().filter(|_| self.is_partial) {
            Some(node) => Err(cluster.broken(
                Promise::Linearizable,
                format!("the program runs on node {node} during a restore"),
            )),
            None => Ok(()),
        }
    }

    /// Returns `None` once the restore has finished or failed.
    fn advance(
        &mut self,
        mut restore: Restore,
        cluster: &Cluster<'_, Store>,
        servers: &mut Servers,
    ) -> Result<Option<Restore>, Failure> {
        let now = cluster.now();
        let reply = restore.socket.take_replies();
        if restore.socket.is_closed() || reply.starts_with(b"-") {
            return Ok(None);
        }
        let mut send = |words: Vec<String>| {
            servers.send(
                restore.node,
                &restore.socket,
                &format!("'{}'", words.join("' '")),
                now,
            )
        };
        restore.phase = match (
            restore.phase,
            String::from_utf8_lossy(&reply).lines().last(),
        ) {
            (Phase::Sending(at), _) if at <= now => {
                send(restore.request.command().1);
                Phase::Receiving
            }
            (Phase::Receiving, Some(line)) => match restore
                .request
                .replied(Some(line).filter(|line| *line != "$-1"))
            {
                None => Phase::Sending(now + restore.request.command().0),
                Some(Outcome::Stopped) => {
                    self.is_partial = true;
                    Phase::Writing(now + self.dice.up_to(WRITE_TIME))
                }
                // A command of an interrupted restore has arrived late.
                Some(Outcome::Displaced) => return Ok(None),
                Some(outcome) => {
                    return Err(cluster.broken(
                        Promise::Answers,
                        format!("a restore gets the outcome {outcome:?}"),
                    ));
                }
            },
            (Phase::Writing(until), _) if until <= now => {
                self.is_partial = false;
                send(restore.request.release());
                Phase::Releasing
            }
            (Phase::Releasing, Some(line)) => {
                self.finished += u64::from(line == ":1");
                return Ok(None);
            }
            (phase, _) => phase,
        };
        Ok(Some(restore))
    }
}

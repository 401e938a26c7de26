//! A model of the supervisor of `raft exec` and its program.
//!
//! It checks that two instances never run at once, and that voters which stop in order do not take
//! the majority from a running one.

use core::time::Duration;
use std::collections::BTreeSet;

use raft_core::{NodeId, Term};
use raft_replica::member::{Admin, Input, Member, Permit, Supervision, Token, View, Work};

use super::failure::Promise;
use super::hosts::{Hosts, Process};

/// For how many election timeouts a voter waits for a leader that does not respond.
const PATIENCE_TIMEOUTS: u32 = 3;

/// What has become of the instances on all machines. Not a stable interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Instances {
    /// How many were started.
    pub started: u32,
    /// How many had the time to exit by themselves.
    pub finished: u32,
}

/// It ends with its process. All times are on the clock of its machine.
#[derive(Default)]
pub(super) struct Supervisor {
    /// How long the program takes to stop. `None` for `raft node`.
    stop_time: Option<Duration>,
    instance: Option<Instance>,
    stage: Stage,
    requests: Vec<Admin>,
    /// The view to which it has last responded while no instance ran.
    seen: Option<View>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Stage {
    #[default]
    Running,
    Signalled,
    ShutDown(Duration),
}

struct Instance {
    term: Term,
    /// When the keeper kills it, even if the supervisor is suspended.
    lease_end: Duration,
    /// When it exits, once it has been asked to.
    exits_at: Option<Duration>,
    /// The followers that have exited during its run, although they could have waited.
    departed: BTreeSet<NodeId>,
    /// The voters on which its lease depends. A follower may not know yet that the leader has
    /// removed one.
    voters: Vec<NodeId>,
}

impl Instance {
    fn end(&self) -> Duration {
        self.lease_end.min(self.exits_at.unwrap_or(Duration::MAX))
    }
}

impl Supervisor {
    /// How long it may sleep.
    pub(super) fn wait(&self, now: Duration) -> Duration {
        self.instance
            .as_ref()
            .map_or(Duration::MAX, |instance| instance.end().saturating_sub(now))
    }

    fn advance(&mut self, view: View, now: Duration, counts: &mut Instances) {
        if let Some(ended) = self.instance.take_if(|instance| instance.end() <= now) {
            counts.finished += u32::from(ended.end() < ended.lease_end);
        }
        if let Some(instance) = &mut self.instance {
            let lease = view.lease.filter(|(term, _)| *term == instance.term);
            instance.lease_end = lease.map_or(now, |(_, end)| end);
            if view.permit == Permit::Stop || view.handing_over {
                instance.exits_at = instance.exits_at.or(self.stop_time.map(|time| now + time));
            }
            return;
        }
        let is_new = self.seen.replace(view) != Some(view);
        if is_new && view.permit == Permit::Stop {
            self.requests
                .push(Admin::Supervise(Supervision::WorkStopped));
        }
        match (self.stage, view.active_at(now)) {
            (Stage::Signalled, _) => {
                self.stage = Stage::ShutDown(now);
                self.requests.push(Admin::ShutDown(Work::Ended));
            }
            (Stage::Running, _) if view.handing_over => {
                self.requests
                    .extend(is_new.then_some(Admin::HandOver(None, Work::Ended)));
            }
            (Stage::Running, Some((term, left)))
                if self.stop_time.is_some() && view.permit == Permit::Start =>
            {
                counts.started += 1;
                self.instance = Some(Instance {
                    term,
                    lease_end: now + left,
                    exits_at: None,
                    departed: BTreeSet::new(),
                    voters: Vec::new(),
                });
            }
            _ => {}
        }
    }
}

impl Hosts<'_> {
    /// Makes the current process of a node act as `raft exec`, with a program that takes this long
    /// to stop. Not a stable interface.
    #[doc(hidden)]
    pub fn run_program(&mut self, node: NodeId, stop_time: Duration) {
        if let Some(supervisor) = self.supervisor(node, Supervision::HasWork { stop_time }) {
            supervisor.stop_time = Some(stop_time);
        }
    }

    /// Stops a node as SIGTERM stops the `raft` binary. Not a stable interface.
    #[doc(hidden)]
    pub fn terminate(&mut self, node: NodeId) {
        let supervisor = self.supervisor(node, Supervision::WillShutDown);
        if let Some(supervisor) = supervisor.filter(|supervisor| supervisor.stage == Stage::Running)
        {
            supervisor.stage = Stage::Signalled;
        }
    }

    /// Not a stable interface.
    #[doc(hidden)]
    pub fn instances(&self) -> Instances {
        self.instances
    }

    /// Queues news for the member of a running node.
    fn supervisor(&mut self, node: NodeId, news: Supervision) -> Option<&mut Supervisor> {
        self.view(node)?;
        self.wires.wake(node.0 as usize);
        let supervisor = self.host_mut(node).supervisor.get_or_insert_default();
        supervisor.requests.push(Admin::Supervise(news));
        Some(supervisor)
    }

    /// Whether the current process of a node was told to stop.
    pub(super) fn is_terminating(&self, node: NodeId) -> bool {
        self.host(node)
            .supervisor
            .as_ref()
            .is_some_and(|supervisor| supervisor.stage != Stage::Running)
    }

    fn instance(&mut self, node: NodeId) -> Option<&mut Instance> {
        let now = self.local_time(node);
        let instance = self.host_mut(node).supervisor.as_mut()?.instance.as_mut();
        instance.filter(|instance| now < instance.end())
    }

    /// Gives the supervisor of a node its turn. Returns whether the member has new inputs.
    pub(super) fn supervise(
        &mut self,
        node: NodeId,
        now: Duration,
        process: &mut dyn Process,
    ) -> bool {
        let Some(supervisor) = &mut self.hosts[node.0 as usize].supervisor else {
            return false;
        };
        let before = self.instances.started;
        if supervisor.requests.is_empty() {
            supervisor.advance(*process.member().view(), now, &mut self.instances);
        }
        if let Some(instance) = &mut supervisor.instance {
            instance.voters = process.member().state().membership().voters().collect();
        }
        let requests = std::mem::take(&mut supervisor.requests);
        if self.instances.started > before
            && let Some(other) = self
                .node_ids()
                .find(|id| *id != node && self.instance(*id).is_some())
        {
            self.fail(
                Promise::OneLeader,
                format!("nodes {other} and {node} both run the program"),
            );
        }
        let has_inputs = !requests.is_empty();
        for request in requests {
            process.handle(Input::Admin(Token::default(), request));
        }
        has_inputs
    }

    /// Call this when a member has stopped in order.
    pub(super) fn check_departure(&mut self, node: NodeId, member: &Member) {
        let stage = self
            .host(node)
            .supervisor
            .as_ref()
            .map(|supervisor| supervisor.stage);
        let (Some(Stage::ShutDown(at)), Some(leader)) = (stage, member.view().leader) else {
            return;
        };
        let patience = PATIENCE_TIMEOUTS * member.settings().config.election_timeout();
        if self.local_time(node) >= at + patience {
            return;
        }
        let runs = |id: &NodeId| self.view(*id).is_some() && !self.host(*id).is_stopping;
        let running = Vec::from_iter(self.node_ids().filter(runs));
        let Some(instance) = self.instance(leader) else {
            return;
        };
        instance.departed.insert(node);
        instance.departed.retain(|id| !running.contains(id));
        let stays = |id: &&NodeId| !instance.departed.contains(id);
        if 2 * instance.voters.iter().filter(stays).count() <= instance.voters.len() {
            let text =
                format!("node {node} has exited, although the program on node {leader} needs it");
            self.fail(Promise::KeepsLease, text);
        }
    }
}

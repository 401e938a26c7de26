//! Performs the steps of a script, and decides how long polls and jobs take.

use core::time::Duration;

use raft_core::state::{RoleKind, State};

use super::faults::Outage;
use super::history::Asked;
use super::links::Mishap;
use super::process::Input;
use super::run::{Event, Run, id};
use super::script::{Action, Leases, Who, ms};
use super::{Driver, Operation, Request};
use crate::random::Chance;
use crate::time::{Time, nanos};

/// How long a poll takes in the calm schedule, and each half of a job.
const POLL_TIME: Duration = Duration::from_micros(10);
const JOB_TIME: Duration = ms(1);

const SHORTEST_PACKET_TIME: Duration = Duration::from_micros(50);

/// The noise delays a packet or a job by up to several election timeouts.
const LONGEST_DELAY: Duration = ms(2_000);
const SLOW_JOBS: Chance = Chance::percent(1);

/// A clock skips at most the longest election timeout, because some nodes never campaign.
const LONGEST_SKIP: Duration = ms(1_100);

/// Nodes that campaign at the same instant would all stand back for each other.
const TIMEOUT_STAGGER: Duration = ms(2);

/// The longest times of a poll, and of each half of a job.
#[derive(Clone, Copy)]
pub(super) struct Jitter {
    poll: Duration,
    job: Duration,
}

fn micros(micros: u16) -> Duration {
    Duration::from_micros(micros.into())
}

impl<D: Driver> Run<D> {
    /// The node that considers itself the leader of the highest term.
    pub(super) fn leader(&self) -> Option<(usize, &State)> {
        let states = self
            .nodes()
            .filter(|node| self.drilling.stranger() != Some(*node))
            .filter_map(|node| Some((node, self.machines[node].process.as_ref()?.driver.state())));
        let leaders = states.filter(|(_, state)| state.role().kind() == RoleKind::Leader);
        leaders.max_by_key(|(_, state)| state.current_term())
    }

    pub(super) fn resolve(&mut self, who: Who) -> Vec<usize> {
        let leader = self.leader().map_or(self.last_leader, |(node, _)| node);
        self.last_leader = leader;
        let is_meant = |node: &usize| match who {
            Who::Leader => *node == leader,
            Who::Followers => *node != leader,
            Who::All => true,
            Who::Node(one) => *node == one,
            Who::Pair(one, other) => *node == one || *node == other,
        };
        self.nodes().filter(is_meant).collect()
    }

    pub(super) fn submit(&mut self, node: usize, asked: impl Into<Asked>) {
        if self.machines[node].process.is_some() {
            let asked = asked.into();
            let id = self.history.submit(node, asked.clone(), self.now);
            self.deliver(node, Input::Request(id, asked));
        }
    }

    pub(super) fn perform(&mut self, action: Action) {
        match action {
            Action::Append(on) => self.ask(on, on, |run, _| Request::Append(run.history.next_id())),
            Action::AppendLarge { on, bytes } => {
                self.ask(on, on, |run, _| run.large_append(bytes.into()))
            }
            Action::Read(on) => self.ask(on, on, |_, _| Request::Read),
            Action::AddVoter { on, node } => self.ask(on, node, Self::add_voter),
            Action::Remove { on, node } => self.ask(on, node, |_, node| Request::Remove(id(node))),
            Action::AddLearner { on, node } => self.ask(on, node, |run, node| {
                Operation::AddLearner(id(node), run.links.addresses[node].clone())
            }),
            Action::Demote { on, node } => {
                self.ask(on, node, |_, node| Operation::Demote(id(node)))
            }
            Action::SetAddress { on, node } => self.ask(on, node, Self::set_address),
            Action::Transfer { on, to } => self.ask(on, to, |_, to| Operation::Transfer(id(to))),
            Action::Suspect { on, node } => {
                self.ask(on, node, |_, node| Operation::Suspect(id(node)))
            }
            Action::PauseCandidacy(on) => self.ask(on, on, |_, _| Operation::Pause),
            Action::ResumeCandidacy(on) => self.ask(on, on, |_, _| Operation::Resume),
            Action::Compact(on) => self.ask(on, on, |_, _| Operation::Compact),
            fault => self.inject(fault),
        }
    }

    fn inject(&mut self, fault: Action) {
        match fault {
            Action::Timeout(nodes) => self.hurry(nodes),
            Action::Crash {
                node,
                when,
                loses,
                down_ms,
            } => {
                let downtime = ms(down_ms);
                self.harm(node, |run, node| {
                    run.crash(node, when, Outage { loses, downtime })
                });
            }
            Action::FailDisk { node, after_calls } => self.harm(node, |run, node| {
                run.machines[node].disk.fail_after(after_calls.into());
            }),
            Action::Freeze { node, ms: length } => self.harm(node, |run, node| {
                run.disturb(ms(length));
                run.freeze(node, ms(length));
            }),
            Action::SlowJob { node, ms: delay } => {
                self.harm(node, |run, node| run.machines[node].job_delay = ms(delay));
            }
            Action::Lose { from, to } => self.affect_next(from, to, Mishap::Lost),
            Action::Repeat {
                from,
                to,
                ms: delay,
            } => self.affect_next(from, to, Mishap::Repeated(ms(delay))),
            Action::Delay {
                from,
                to,
                ms: delay,
            } => self.affect_next(from, to, Mishap::Delayed(ms(delay))),
            Action::Hold {
                from,
                to,
                ms: length,
            } => self.hold(from, to, ms(length)),
            Action::Cut {
                from,
                to,
                ms: length,
            } => {
                self.on_links(from, to, |run, from, to| run.cut(from, to, ms(length)));
            }
            Action::Partition { side, ms: length } => self.partition(side, ms(length)),
            Action::Jitter {
                packet_us,
                poll_us,
                job_us,
            } => {
                self.add_jitter(micros(packet_us), micros(poll_us), micros(job_us));
            }
            Action::Noise {
                lost,
                repeated,
                late,
            } => self.add_noise([lost, repeated, late]),
            request => unreachable!("`perform` handles {request:?}"),
        }
    }

    /// Sends each of these nodes a request about another node.
    fn ask<A: Into<Asked>>(&mut self, on: Who, about: Who, request: impl Fn(&Self, usize) -> A) {
        let Some(&about) = self.resolve(about).first() else {
            return;
        };
        for node in self.resolve(on) {
            self.submit(node, request(self, about));
        }
    }

    pub(super) fn large_append(&self, bytes: usize) -> Operation {
        let number = self.history.next_id();
        Operation::AppendLarge { number, bytes }
    }

    pub(super) fn add_voter(&self, node: usize) -> Request {
        Request::AddVoter(id(node), self.links.addresses[node].clone())
    }

    pub(super) fn set_address(&self, node: usize) -> Operation {
        Operation::SetAddress(id(node), self.links.addresses[node].clone())
    }

    /// A clock that jumps would break the assumption of a lease.
    fn hurry(&mut self, who: Who) {
        let nodes = self.resolve(who);
        let Some((&node, others)) = nodes.split_first() else {
            return;
        };
        if let Some(process) = &mut self.machines[node].process
            && self.setup.leases == Leases::Off
        {
            process.may_skip = LONGEST_SKIP;
            self.wake(node, Duration::ZERO);
        }
        let mut time = self.now;
        for &other in others {
            time += TIMEOUT_STAGGER;
            self.agenda
                .push(time, Event::Step(Action::Timeout(Who::Node(other))));
        }
    }

    fn harm(&mut self, who: Who, fault: impl Fn(&mut Self, usize)) {
        for node in self.resolve(who) {
            if self.machines[node].established_at <= self.now {
                fault(self, node);
            }
        }
    }

    fn on_links(&mut self, from: Who, to: Who, fault: impl Fn(&mut Self, usize, usize)) {
        let receivers = self.resolve(to);
        for from in self.resolve(from) {
            for &to in receivers.iter().filter(|to| **to != from) {
                fault(self, from, to);
            }
        }
    }

    fn affect_next(&mut self, from: Who, to: Who, mishap: Mishap) {
        self.on_links(from, to, |run, from, to| {
            run.links.link(from, to).next = Some(mishap)
        });
    }

    fn hold(&mut self, from: Who, to: Who, length: Duration) {
        let end = self.disturb(length);
        self.on_links(from, to, |run, from, to| {
            let link = run.links.link(from, to);
            link.held_until = link.held_until.max(end);
        });
    }

    fn partition(&mut self, side: Who, length: Duration) {
        let side = self.resolve(side);
        for from in self.nodes() {
            for to in self.nodes() {
                if side.contains(&from) != side.contains(&to) {
                    self.cut(from, to, length);
                }
            }
        }
    }

    fn add_jitter(&mut self, packet: Duration, poll: Duration, job: Duration) {
        self.jitter = Some(Jitter { poll, job });
        let conditions = self.links.conditions();
        conditions.delay_min = SHORTEST_PACKET_TIME;
        conditions.delay_max = packet;
    }

    fn add_noise(&mut self, percentages: [u8; 3]) {
        let [lost, repeated, late] = percentages.map(|percent| Chance::percent(percent.into()));
        self.is_noisy = true;
        let conditions = self.links.conditions();
        *conditions = conditions
            .with_loss(lost)
            .with_duplication(repeated)
            .with_stragglers(late, LONGEST_DELAY);
    }

    /// Cancels the faults that have not happened yet. Those that have begun end by themselves.
    pub(super) fn end_faults(&mut self) {
        let term = self.leader().map(|(_, state)| state.current_term());
        if let Some(departures) = &mut self.departures {
            departures.at_end(&self.totals, term);
        }
        self.jitter = None;
        self.is_noisy = false;
        self.links.end_faults();
        for machine in &mut self.machines {
            machine.disk.die_after(None);
            machine.disk.end_faults();
            machine.job_delay = Duration::ZERO;
            if let Some(process) = &mut machine.process {
                process.polls_left = None;
            }
        }
        for node in self.history.paused() {
            self.submit(node, Operation::Resume);
        }
        self.quiet_at = self.quiet_at.max(self.last_arrival);
        self.begin_recovery();
        self.agenda.push(self.now, Event::Recover);
    }

    fn up_to(&mut self, longest: Duration) -> Duration {
        Duration::from_nanos(self.random.between(1, nanos(longest)))
    }

    pub(super) fn poll_time(&mut self) -> Duration {
        match self.jitter {
            Some(jitter) => self.up_to(jitter.poll),
            None => self.drilling.poll_time().unwrap_or(POLL_TIME),
        }
    }

    /// When the next half of a job happens.
    pub(super) fn job_time(&mut self, node: usize) -> Time {
        let may_be_slow = self.is_noisy && self.machines[node].established_at <= self.now;
        if may_be_slow && self.random.chance(SLOW_JOBS) {
            let length = self.up_to(LONGEST_DELAY);
            return self.disturb(length);
        }
        let length = match self.jitter {
            Some(jitter) => self.up_to(jitter.job),
            None => self.drilling.job_time(node).unwrap_or(JOB_TIME),
        };
        self.now + length
    }
}

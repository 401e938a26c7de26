//! A model of the node, as far as the supervisor can see or influence it.

use raft_driver_mio::status::Condition;
use raft_replica::member::{Permit, Supervision};

use crate::exec::supervisor::Action;

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) enum Role {
    #[default]
    Follower,
    /// It leads, but the child of the previous leader may run for another second.
    Elected,
    Leader,
}

/// The other voters, some of which may want to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) enum Voters {
    #[default]
    Stay,
    /// The leader does not know yet whether a majority stays.
    Leave,
    /// None does, so they wait for the child's exit.
    Wait,
    Released,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, PartialOrd, Hash)]
pub(super) enum Phase {
    #[default]
    Running,
    /// The supervisor has announced a shutdown, but the child may serve for another second.
    WillShutDown,
    MustStop,
    ShuttingDown,
    Stopped,
    Failed,
}

/// The progress of [`Action::Transfer`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) enum Transfer {
    #[default]
    None,
    Requested,
    Finished,
}

#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Node {
    pub(super) role: Role,
    pub(super) phase: Phase,
    pub(super) has_lease: bool,
    pub(super) handing_over: bool,
    pub(super) transfer: Transfer,
    pub(super) voters: Voters,
    pub(super) is_restoring: bool,
    /// A new leader must find out whether a restore is under way before its child may start.
    pub(super) is_reading: bool,
    /// Whether a restore would wait for the child.
    pub(super) blocks_restore: bool,
    /// Whether the supervisor has yet to be woken for a change.
    pub(super) has_changed: bool,
    // What the supervisor has published.
    pub(super) shows_pid: bool,
    pub(super) is_idle: bool,
    pub(super) is_unfit: bool,
    pub(super) reports_survivor: bool,
}

impl Node {
    pub(super) fn leads(&self) -> bool {
        self.role != Role::Follower
    }

    pub(super) fn may_act(&self) -> bool {
        self.role == Role::Leader && self.has_lease && self.phase < Phase::ShuttingDown
    }

    /// What `/leader` and the status report.
    pub(super) fn is_active(&self) -> bool {
        self.may_act() && self.shows_pid && !self.is_idle
    }

    pub(super) fn permit(&self) -> Permit {
        match self.voters {
            _ if self.phase == Phase::MustStop => Permit::Stop,
            Voters::Stay => Permit::Start,
            Voters::Leave => Permit::Continue,
            Voters::Wait | Voters::Released => Permit::Stop,
        }
    }

    /// Makes a change that wakes the supervisor. The expiry and the renewal of a lease do not.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut Node)) {
        change(self);
        self.has_changed = true;
    }

    pub(super) fn elect(&mut self, has_lease: bool) {
        self.change(|node| {
            node.role = Role::Elected;
            node.has_lease = has_lease;
            node.is_reading = true;
        });
    }

    pub(super) fn depose(&mut self) {
        self.change(|node| {
            node.role = Role::Follower;
            node.voters = Voters::Stay;
        });
        self.has_lease = false;
        self.handing_over = false;
        self.is_reading = false;
    }

    /// Executes the actions that concern only the node.
    pub(super) fn execute(&mut self, action: &Action) {
        match action {
            Action::SetProgram(program) => self.shows_pid = program.pid.is_some(),
            Action::SetIdle(idle) => self.is_idle = *idle,
            Action::SetFit(fit) => self.is_unfit = !fit,
            Action::SetCondition(Condition::ProgramSurvived, holds) => {
                self.reports_survivor = *holds;
            }
            Action::Supervise(Supervision::WillShutDown) if self.phase == Phase::Running => {
                self.phase = Phase::WillShutDown;
            }
            Action::Supervise(Supervision::WorkStopped) if self.voters == Voters::Wait => {
                self.voters = Voters::Released;
            }
            Action::Transfer => self.transfer = Transfer::Requested,
            Action::ShutDown if self.phase < Phase::ShuttingDown => {
                self.phase = Phase::ShuttingDown;
            }
            Action::EndRun => self.blocks_restore = false,
            _ => {}
        }
    }

    pub(super) fn tick(&mut self) {
        if self.role == Role::Elected {
            self.role = Role::Leader;
        }
        if self.phase == Phase::WillShutDown {
            self.change(|node| node.phase = Phase::MustStop);
        }
    }
}

//! A model of the keeper, of its connection, and of the processes that it starts. Times are in
//! seconds.

use std::collections::VecDeque;

use crate::exec::protocol::{End, KILL_TIME, Notice, Order};

/// After this time, lease extensions have filled the connection of a keeper that does not read
/// them, which closes it.
pub(super) const LINK_FULL: u64 = 4;

/// The status of a program that exits by itself. After the stop signal it is 0.
pub(super) const CRASHED: u8 = 3;
pub(super) const KILLED: u8 = 137;

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) enum Process {
    #[default]
    Dead,
    Alive,
    /// It ignores the stop signal.
    Hung,
    Unkillable,
    /// It has outlived SIGKILL.
    Survivor,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
pub(super) enum Keeper {
    #[default]
    Dead,
    Working,
    /// By SIGSTOP. Its alarm resumes it at its next deadline, which is at most a second away.
    Suspended,
    /// No signal resumes it, as under a debugger.
    Hung,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Hash)]
enum Job {
    #[default]
    None,
    Running,
    Stopping {
        left: u64,
        lease_over: bool,
    },
    /// It reads no orders until all processes are dead.
    Killing {
        lease_over: bool,
        /// The time until it reports survivors. `None` once it has.
        left: Option<u64>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Command {
    Start,
    GiveUp,
    Stop { timeout: u64 },
}

#[derive(Clone, Debug, Default, PartialEq, Hash)]
pub(super) struct Host {
    /// `--grace`.
    pub(super) grace: u64,
    pub(super) keeper: Keeper,
    job: Job,
    /// Whether the lease of the latest start has ended, which the keeper notices by itself.
    pub(super) has_lapsed: bool,
    is_connected: bool,
    has_lost_supervisor: bool,
    orders: VecDeque<Command>,
    /// For how long lease extensions have gone unread.
    unread: u64,
    /// `None` is the end of the connection.
    pub(super) notices: VecDeque<Option<Notice>>,
    pub(super) main: Process,
    pub(super) worker: Process,
    pub(super) has_worker_left_group: bool,
    /// A process of a health check, which is not the keeper's descendant.
    pub(super) check: Process,
    status: Option<u8>,
}

impl Process {
    fn kill(&mut self) {
        *self = match self {
            Process::Dead | Process::Alive | Process::Hung => Process::Dead,
            Process::Unkillable | Process::Survivor => Process::Survivor,
        }
    }
}

impl Host {
    pub(super) fn new(grace: u64) -> Host {
        Host {
            grace,
            ..Host::default()
        }
    }

    pub(super) fn has(&self, process: Process) -> bool {
        self.main == process || self.worker == process || self.check == process
    }

    fn is_program_dead(&self) -> bool {
        self.main == Process::Dead && self.worker == Process::Dead
    }

    /// Whether no process is alive, or about to be started.
    pub(super) fn is_empty(&self) -> bool {
        self.is_program_dead() && self.check == Process::Dead && !self.has_start_order()
    }

    /// Whether the keeper has asked the program to exit, or has killed it.
    pub(super) fn is_signalled(&self) -> bool {
        match self.job {
            Job::None | Job::Running => false,
            Job::Stopping { .. } => true,
            Job::Killing { lease_over, .. } => lease_over,
        }
    }

    pub(super) fn has_start_order(&self) -> bool {
        self.orders.front() == Some(&Command::Start)
    }

    pub(super) fn start_keeper(&mut self) {
        self.keeper = Keeper::Working;
        self.is_connected = true;
    }

    pub(super) fn order_start(&mut self) {
        self.has_lapsed = false;
        self.send(Command::Start);
    }

    pub(super) fn order(&mut self, order: &Order) {
        self.send(match order {
            Order::GiveUp => Command::GiveUp,
            Order::Stop { timeout, .. } => Command::Stop {
                timeout: timeout / 1_000_000_000,
            },
            _ => panic!("only the driver sends {order:?}"),
        });
    }

    fn send(&mut self, command: Command) {
        if self.is_connected {
            self.orders.push_back(command);
        }
    }

    fn notify(&mut self, notice: Notice) {
        if self.is_connected {
            self.notices.push_back(Some(notice));
        }
    }

    fn disconnect(&mut self) {
        if std::mem::take(&mut self.is_connected) {
            self.notices.push_back(None);
        }
    }

    pub(super) fn keeper_has_work(&self) -> bool {
        let is_woken = !self.orders.is_empty() || self.unread > 0;
        match (self.keeper, self.job) {
            (Keeper::Working, Job::Killing { left, .. }) => {
                left == Some(0) || self.is_program_dead()
            }
            (Keeper::Working, _) => is_woken || self.must_end_lease() || self.must_kill(),
            (Keeper::Suspended, _) => self.must_end_lease(),
            (Keeper::Dead | Keeper::Hung, _) => false,
        }
    }

    fn must_end_lease(&self) -> bool {
        self.has_lapsed
            && match self.job {
                Job::None | Job::Killing { .. } => false,
                Job::Running => true,
                Job::Stopping { lease_over, .. } => !lease_over,
            }
    }

    fn end_lease(&mut self) {
        let (left, lease_over) = match self.job {
            Job::Stopping { left, .. } => (left.min(self.grace), true),
            _ => (self.grace, true),
        };
        self.job = Job::Stopping { left, lease_over };
    }

    fn must_kill(&self) -> bool {
        match self.job {
            Job::None | Job::Killing { .. } => false,
            _ if self.has_lost_supervisor => true,
            Job::Running => self.main == Process::Dead,
            Job::Stopping { left, .. } => left == 0 || self.is_program_dead(),
        }
    }

    /// One turn of the keeper's loop.
    pub(super) fn run_keeper(&mut self) {
        self.keeper = Keeper::Working;
        if !matches!(self.job, Job::Killing { .. }) {
            self.unread = 0;
            while let Some(command) = self.orders.pop_front() {
                self.execute(command);
            }
        }
        if self.must_end_lease() {
            self.notify(Notice::LeaseOver);
            self.end_lease();
        }
        if self.must_kill() {
            self.main.kill();
            self.worker.kill();
            self.job = Job::Killing {
                lease_over: self.has_lapsed,
                left: Some(KILL_TIME.as_secs()),
            };
        }
        let Job::Killing { lease_over, left } = self.job else {
            return;
        };
        let end = if lease_over || self.main != Process::Dead {
            End::LeaseOver
        } else {
            End::Status(self.status.unwrap_or(KILLED))
        };
        if self.is_program_dead() {
            self.job = Job::None;
            self.status = None;
            self.notify(Notice::Ended(end));
        } else if left == Some(0) {
            let left = None;
            self.job = Job::Killing { lease_over, left };
            self.notify(Notice::Survived(end));
        }
    }

    fn execute(&mut self, command: Command) {
        match (command, self.job) {
            (Command::Start, Job::None) if self.has_lapsed => {
                self.notify(Notice::Ended(End::LeaseOver));
            }
            (Command::Start, Job::None) => {
                self.job = Job::Running;
                self.main = Process::Alive;
                self.worker = Process::Alive;
                self.has_worker_left_group = false;
                self.notify(Notice::Started { pid: 2 });
            }
            (Command::GiveUp, Job::Running | Job::Stopping { .. }) => {
                self.has_lapsed = true;
                self.end_lease();
            }
            (Command::Stop { timeout }, Job::Running) => {
                let left = timeout;
                let lease_over = false;
                self.job = Job::Stopping { left, lease_over };
            }
            (Command::Stop { timeout }, Job::Stopping { left, lease_over }) => {
                let left = left.min(timeout);
                self.job = Job::Stopping { left, lease_over };
            }
            _ => {}
        }
    }

    pub(super) fn fail_to_start(&mut self) {
        self.orders.pop_front();
        self.notify(Notice::Ended(End::Failed(String::new())));
    }

    pub(super) fn may_obey(&self) -> bool {
        matches!(self.job, Job::Stopping { .. }) && self.has(Process::Alive)
    }

    /// The processes that handle the stop signal exit.
    pub(super) fn obey(&mut self) {
        if self.main == Process::Alive {
            self.exit(0);
        }
        if self.worker == Process::Alive {
            self.worker = Process::Dead;
        }
    }

    pub(super) fn exit(&mut self, status: u8) {
        self.main = Process::Dead;
        self.status = (self.job != Job::None).then_some(status);
    }

    /// Nobody reads the notices any more.
    pub(super) fn lose_supervisor(&mut self) {
        self.has_lost_supervisor = true;
        self.is_connected = false;
        self.notices.clear();
    }

    /// The kernel kills the child's process group with it.
    pub(super) fn kill_keeper(&mut self) {
        self.disconnect();
        self.main.kill();
        if !self.has_worker_left_group {
            self.worker.kill();
        }
        self.orders.clear();
        self.keeper = Keeper::Dead;
        self.job = Job::None;
        self.unread = 0;
        self.status = None;
    }

    /// The driver ignores any further notice of this keeper.
    pub(super) fn kill_orphans(&mut self) {
        self.kill_keeper();
        self.notices.clear();
        self.worker.kill();
        self.check.kill();
    }

    pub(super) fn end_survivors(&mut self) {
        for process in [&mut self.main, &mut self.worker, &mut self.check] {
            if *process == Process::Survivor {
                *process = Process::Dead;
            }
        }
    }

    pub(super) fn tick(&mut self, is_lease_extended: bool) {
        if self.keeper == Keeper::Suspended {
            self.keeper = Keeper::Working;
        }
        if let Job::Stopping { left, .. }
        | Job::Killing {
            left: Some(left), ..
        } = &mut self.job
        {
            *left = left.saturating_sub(1);
        }
        let reads = self.keeper == Keeper::Working && !matches!(self.job, Job::Killing { .. });
        if is_lease_extended && self.is_connected && !reads {
            self.unread += 1;
        }
        if self.unread == LINK_FULL {
            self.disconnect();
        }
    }
}

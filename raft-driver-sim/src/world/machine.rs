//! A simulated machine and its process. The machine holds what survives a restart, and the process
//! holds what does not.

use core::time::Duration;
use std::collections::VecDeque;

use raft_core::config::ConfigError;
use raft_core::engine::{Engine, Next, Read};
use raft_core::{
    Action, Config, Event, LogIndex, Membership, Message, NodeId, Term, Timer, TimerAction,
};

use super::clock::Clock;
use super::disk::Disk;
use super::log::{Batch, LogDisk};
use super::prepared::Prepared;
use crate::random::{Random, Stream};
use crate::settings::{Settings, Syncing};
use crate::time::{LocalTime, Time};

/// The number of messages that fit into the buffer of a socket.
const INBOX_CAPACITY: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) config: Config,
    pub(crate) members: Membership,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    /// None if the node only elects leaders.
    pub(crate) log: Option<LogDisk>,
    /// Whether a sync of the log is under way.
    pub(crate) log_syncs: bool,
    pub(crate) process: Option<Process>,
    /// The number of starts of the process.
    pub(crate) starts: u32,
    pub(crate) paused: bool,
    pub(crate) interrupt: Option<Interrupt>,
    pub(crate) prepared: Option<Prepared>,
    /// The earliest wake-up in the queue.
    pub(crate) wake: Option<Time>,
}

/// A crash or a pause between two actions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Interrupt {
    pub(crate) after_actions: u32,
    pub(crate) crash: bool,
}

/// A read that a leader has accepted.
#[derive(Debug)]
pub(crate) struct PendingRead {
    pub(crate) read: Read,
    /// The last entry that was committed when it arrived.
    pub(crate) committed: LogIndex,
    /// Its number in the specification. `None` if it relies on a lease, which is not specified.
    pub(crate) number: Option<u64>,
}

/// Everything that is lost when the process stops.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) node: Engine<Random, LocalTime, Batch>,
    /// The last entry that the state machine has applied.
    pub(crate) applied: LogIndex,
    pub(crate) reads: VecDeque<PendingRead>,
    /// Whether a snapshot transfer to this node is in progress.
    pub(crate) receiving_snapshot: bool,
    /// The term in which this node is leader, according to the actions executed so far.
    pub(crate) leading: Option<Term>,
    pub(crate) inbox: VecDeque<(usize, Message, Option<Batch>)>,
    /// The duration that the election timer was last set to.
    pub(crate) election_set_to: Duration,
    /// The sequence numbers of election timers that were set by heartbeats and votes. With
    /// [`Settings::postponing`] off, the driver ignores their deadlines.
    postponed: Vec<u64>,
}

impl Process {
    pub(crate) fn new(node: Engine<Random, LocalTime, Batch>) -> Self {
        Process {
            node,
            applied: LogIndex(0),
            reads: VecDeque::new(),
            receiving_snapshot: false,
            leading: None,
            inbox: VecDeque::new(),
            election_set_to: Duration::ZERO,
            postponed: Vec::new(),
        }
    }

    /// Puts a message into the inbox. Returns false if the inbox is full.
    pub(crate) fn accept(&mut self, from: usize, message: Message, entries: Option<Batch>) -> bool {
        let has_space = self.inbox.len() < INBOX_CAPACITY;
        if has_space {
            self.inbox.push_back((from, message, entries));
        }
        has_space
    }

    /// Steps an event with the entries that came with it.
    pub(crate) fn step(&mut self, event: Event, entries: Option<Batch>, settings: &Settings) {
        let may_postpone = matches!(
            &event,
            Event::Receive {
                message: Message::Heartbeat(_) | Message::RequestVote(_),
                ..
            }
        );
        let actions = match (event, entries) {
            (Event::Receive { from, message }, Some(entries)) => {
                self.node.receive(from, message, entries)
            }
            (event, _) => self.node.step(event),
        };
        if may_postpone && !settings.postponing {
            self.postponed
                .extend(actions.iter().filter_map(election_timer));
        }
    }

    /// Returns the next action. Depending on the settings, the deadline of a timer is changed to
    /// simulate a faulty driver.
    pub(crate) fn next_action(
        &mut self,
        now: LocalTime,
        settings: &Settings,
    ) -> Option<Next<Batch>> {
        let running = self.node.deadlines().get(Timer::Election);
        let next = self.node.next_action(|| now)?;
        let Next::CarryOut(action @ Action::Timer(TimerAction::Set { timer, after, .. })) = next
        else {
            return Some(next);
        };
        match timer {
            Timer::Heartbeat if settings.heartbeat_stretch > 1 => {
                let due = now + after * settings.heartbeat_stretch;
                self.node.deadlines_mut().reschedule(timer, due);
            }
            Timer::Election => {
                let number = election_timer(&action);
                let ignored = self.postponed.iter().position(|set| Some(*set) == number);
                if let Some(index) = ignored {
                    self.postponed.remove(index);
                }
                match running.filter(|_| ignored.is_some()) {
                    Some(due) => self.node.deadlines_mut().reschedule(timer, due.max(now)),
                    None => self.election_set_to = after,
                }
            }
            Timer::Heartbeat | Timer::Repeat => {}
        }
        Some(Next::CarryOut(action))
    }
}

/// The number of the election timer that the action sets.
fn election_timer(action: &Action) -> Option<u64> {
    match action {
        Action::Timer(TimerAction::Set {
            timer: Timer::Election,
            number,
            ..
        }) => Some(*number),
        _ => None,
    }
}

impl Machine {
    pub(crate) fn new(
        settings: &Settings,
        seed: u64,
        index: usize,
        id: NodeId,
        members: &Membership,
    ) -> Result<Machine, ConfigError> {
        // Each clock starts at a different value, to expose code that compares the clocks of
        // different nodes.
        let shown = LocalTime::from_nanos((index as u64 + 1) * 1_000_000_007);
        Ok(Machine {
            config: Config::new(id, settings.options_of(id))?,
            members: members.clone(),
            log: settings.log.map(|log| {
                let is_initial_member = members.slot_of(id).is_some();
                LogDisk::new(id, is_initial_member.then(|| members.clone()), log.sync_max)
            }),
            log_syncs: false,
            clock: Clock::new(shown),
            disk: Disk::new(settings.disk, Random::new(seed, Stream::Disk { index })),
            process: None,
            starts: 0,
            paused: false,
            interrupt: None,
            prepared: None,
            wake: None,
        })
    }

    /// Whether the process can execute its next action.
    pub(crate) fn can_act(&self) -> bool {
        self.process.is_some()
            && !self.paused
            && !self.disk.holds_actions()
            && !self.waits_for_log()
    }

    /// Whether a single-threaded process is blocked in a log sync.
    fn waits_for_log(&self) -> bool {
        self.log_syncs && self.disk.options.syncing == Syncing::Blocks
    }

    /// Whether the process can handle its next event.
    pub(crate) fn can_step(&self) -> bool {
        self.process.is_some() && !self.paused && !self.disk.holds_events() && !self.waits_for_log()
    }
}

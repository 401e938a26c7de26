//! The channel through which other threads send commands to a node's thread and wake it.
//!
//! No wakeup may be lost: a command that is queued after the node last checked its queue must
//! prevent or interrupt its sleep.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::mpsc::{Sender, SyncSender};
use std::sync::{Arc, OnceLock, Weak};

use mio::Waker;
use raft_core::NodeId;
use raft_files::StateDir;
use raft_replica::member::{Admin, Done, Input, Reply, Token};

use crate::address::PeerAddress;
use crate::control::ReloadRequest;
use crate::error::{ReplaceError, Stopped};
use crate::keys::Keyring;
use crate::status::Status;

#[derive(Debug)]
pub(crate) enum Command {
    Input(Input),
    Admin(Admin, SyncSender<Reply>),
    #[cfg(feature = "replication")]
    Change(Box<crate::node::Change>),
    Status(SyncSender<Status>),
    Isolate(bool),
    AcceptReloads(SyncSender<ReloadRequest>),
    ReplaceKeys(Keyring, SyncSender<()>),
    ReplaceAddresses(
        Vec<(NodeId, PeerAddress)>,
        SyncSender<Result<(), ReplaceError>>,
    ),
}

impl From<Admin> for Command {
    fn from(request: Admin) -> Command {
        Command::Input(Input::Admin(Token::default(), request))
    }
}

/// A node whose event loop can also be run by other threads. One iteration of the loop is called a
/// turn.
pub(crate) trait Turns: Send + Sync + std::panic::RefUnwindSafe {
    /// Runs a turn unless another thread is running one. Returns false if the node's thread must be
    /// woken for a further turn.
    fn try_turn(&self) -> bool;
}

/// Wakes a node's thread. It makes a system call only if that thread is asleep.
#[derive(Debug)]
pub(crate) struct Wakeup {
    waker: Arc<Waker>,
    state: AtomicU8,
    pub(crate) node: OnceLock<Weak<dyn Turns>>,
}

const AWAKE: u8 = 0;
const NOTIFIED: u8 = 1;
const ASLEEP: u8 = 2;

impl Wakeup {
    /// The node's thread calls this before it checks for commands.
    pub(crate) fn reset(&self) {
        self.state.swap(AWAKE, Ordering::SeqCst);
    }

    /// Marks the thread as asleep. Returns false if it was woken since the last reset, and so must
    /// not sleep.
    pub(crate) fn may_sleep(&self) -> bool {
        self.state.swap(ASLEEP, Ordering::SeqCst) == AWAKE
    }
}

/// Sends commands to a node.
#[derive(Clone, Debug)]
pub(crate) struct Requests {
    commands: Sender<Command>,
    pub(crate) wakeup: Arc<Wakeup>,
    /// Whether a shutdown was requested. The node's thread may be slow to notice, and no command
    /// must be accepted meanwhile.
    pub(crate) is_stopping: Arc<AtomicBool>,
    pub(crate) calls: Arc<CallCounts>,
    pub(crate) dir: Weak<StateDir>,
}

/// For the metrics: the calls that wait for the result of a command, and those that have ended
/// without it.
#[derive(Debug, Default)]
pub(crate) struct CallCounts {
    pub(crate) waiting: AtomicUsize,
    pub(crate) abandoned: AtomicUsize,
}

impl Requests {
    pub(crate) fn new(commands: Sender<Command>, waker: Arc<Waker>) -> Requests {
        let wakeup = Arc::new(Wakeup {
            waker,
            state: AWAKE.into(),
            node: OnceLock::new(),
        });
        Requests {
            commands,
            wakeup,
            is_stopping: Arc::default(),
            calls: Arc::default(),
            dir: Weak::new(),
        }
    }

    /// Sends a request to stop. A node that has stopped needs none.
    pub(crate) fn stop(&self, request: Admin) {
        // The node's own thread may be the one that waits.
        self.dir.upgrade().inspect(|dir| dir.stop_waiting());
        let _ = self.send(request.into());
    }

    pub(crate) fn send(&self, command: Command) -> Result<(), Stopped> {
        self.commands.send(command).map_err(|_| Stopped)?;
        self.wake()
    }

    /// Queues an input for the next turn, without waking the node. An error can be ignored: a
    /// stopped node has already released all waiters.
    pub(crate) fn enqueue(&self, input: Input) {
        let _ = self.commands.send(Command::Input(input));
    }

    /// Returns the result of a job to the node.
    pub(crate) fn done(&self, done: Done, turn: Turn) {
        let is_urgent = done.is_urgent();
        self.enqueue(Input::Done(done));
        if is_urgent {
            self.schedule(turn);
        }
    }

    /// Makes the node process the queued inputs.
    pub(crate) fn schedule(&self, turn: Turn) {
        let node = self
            .wakeup
            .node
            .get()
            .filter(|_| turn == Turn::CurrentThread);
        if !node
            .and_then(Weak::upgrade)
            .is_some_and(|node| node.try_turn())
        {
            let _ = self.wake();
        }
    }

    pub(crate) fn wake(&self) -> Result<(), Stopped> {
        match self.wakeup.state.swap(NOTIFIED, Ordering::SeqCst) {
            ASLEEP => self.wakeup.waker.wake().map_err(|_| Stopped),
            _ => Ok(()),
        }
    }
}

/// Which thread runs the node's next turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The calling thread, if the node is idle, because waking a thread costs more than a turn.
    /// Never use this on the application's threads, whose stack sizes and priorities are unknown.
    CurrentThread,
    /// The node's thread.
    NodeThread,
}

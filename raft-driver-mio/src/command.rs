//! The way from other threads to a node's thread.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc::{Sender, SyncSender};
use std::sync::{Arc, OnceLock, Weak};

use mio::Waker;
use raft_core::NodeId;
use raft_replica::member::{Admin, Done, Input, Reply, Token};

use crate::address::PeerAddress;
use crate::error::{ReplaceError, Stopped};
use crate::keys::Keyring;
use crate::status::Status;

#[derive(Debug)]
pub(crate) enum Command {
    Input(Input),
    Ask(Admin, SyncSender<Reply>),
    Status(SyncSender<Status>),
    Isolate(bool),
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

/// A node whose turns other threads can take.
pub(crate) trait Turns: Send + Sync + std::panic::RefUnwindSafe {
    /// Takes a turn unless another thread is in one. False if the node's thread must take a further one.
    fn try_turn(&self) -> bool;
}

/// Wakes a node's thread, with a system call only if it sleeps.
#[derive(Debug)]
pub(crate) struct Bell {
    waker: Arc<Waker>,
    state: AtomicU8,
    pub(crate) node: OnceLock<Weak<dyn Turns>>,
}

const AWAKE: u8 = 0;
const RUNG: u8 = 1;
const ASLEEP: u8 = 2;

impl Bell {
    /// The node's thread calls this before it looks for commands.
    pub(crate) fn reset(&self) {
        self.state.swap(AWAKE, Ordering::SeqCst);
    }

    /// False if the bell has rung since the reset.
    pub(crate) fn may_sleep(&self) -> bool {
        self.state.swap(ASLEEP, Ordering::SeqCst) == AWAKE
    }
}

/// Sends commands to a node.
#[derive(Clone, Debug)]
pub(crate) struct Requests {
    commands: Sender<Command>,
    pub(crate) bell: Arc<Bell>,
}

impl Requests {
    pub(crate) fn new(commands: Sender<Command>, waker: Arc<Waker>) -> Requests {
        let bell = Arc::new(Bell {
            waker,
            state: AWAKE.into(),
            node: OnceLock::new(),
        });
        Requests { commands, bell }
    }

    pub(crate) fn send(&self, command: Command) -> Result<(), Stopped> {
        self.commands.send(command).map_err(|_| Stopped)?;
        self.wake()
    }

    /// Leaves an input for the next turn. A node that has stopped needs none, and ends all waiting.
    pub(crate) fn leave(&self, input: Input) {
        let _ = self.commands.send(Command::Input(input));
    }

    /// Gives the result of a job back.
    pub(crate) fn done(&self, done: Done, turn: Turn) {
        let is_urgent = done.is_urgent();
        self.leave(Input::Done(done));
        if is_urgent {
            self.cause(turn);
        }
    }

    /// Lets the node look at the inputs that were left.
    pub(crate) fn cause(&self, turn: Turn) {
        let node = self.bell.node.get().filter(|_| turn == Turn::Here);
        if !node
            .and_then(Weak::upgrade)
            .is_some_and(|node| node.try_turn())
        {
            let _ = self.wake();
        }
    }

    pub(crate) fn wake(&self) -> Result<(), Stopped> {
        match self.bell.state.swap(RUNG, Ordering::SeqCst) {
            ASLEEP => self.bell.waker.wake().map_err(|_| Stopped),
            _ => Ok(()),
        }
    }
}

/// Which thread takes the node's next turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Turn {
    /// The calling thread, if the node is free: waking a thread costs more than a turn. Not for the threads of an embedder,
    /// whose stacks and priorities are unknown.
    Here,
    /// The node's thread.
    There,
}

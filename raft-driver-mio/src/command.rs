//! The way from other threads to a node's thread.

use std::sync::Arc;
use std::sync::mpsc::{Sender, SyncSender};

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

/// Sends commands to a node's thread.
#[derive(Clone, Debug)]
pub(crate) struct Requests {
    commands: Sender<Command>,
    waker: Arc<Waker>,
}

impl Requests {
    pub(crate) fn new(commands: Sender<Command>, waker: Arc<Waker>) -> Requests {
        Requests { commands, waker }
    }

    pub(crate) fn send(&self, command: Command) -> Result<(), Stopped> {
        self.commands.send(command).map_err(|_| Stopped)?;
        self.wake()
    }

    /// Gives the result of a job back. A node that has stopped needs none.
    pub(crate) fn done(&self, done: Done) {
        let is_urgent = done.is_urgent();
        if self
            .commands
            .send(Command::Input(Input::Done(done)))
            .is_ok()
            && is_urgent
        {
            let _ = self.wake();
        }
    }

    pub(crate) fn wake(&self) -> Result<(), Stopped> {
        self.waker.wake().map_err(|_| Stopped)
    }
}

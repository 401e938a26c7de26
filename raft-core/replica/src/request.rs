//! The requests of sessions, as the log holds them.

use std::marker::PhantomData;

use raft_core::NodeId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::StateMachine;
use crate::encoding::encode;
use crate::error::Refusal;
use crate::outcome::SessionId;
use crate::value::{self, Written};

/// The memory of a command beside its content, about, in bytes.
const COST: usize = 200;

/// A command is in a pair, in the list of its request.
const COMMANDS_AT: usize = 3;

/// Commands of one session.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request<C> {
    pub(crate) from: Sender,
    /// All answers below this number have arrived. The members may forget them.
    pub(crate) answered: u64,
    /// If it is there, a member must understand every part of the commands, but for empty fields that this list does not name.
    /// Entries of older releases lack it, and keep their meaning: unknown fields are skipped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) strict: Option<Vec<String>>,
    /// The last field: [`Request::with_commands`] relies on that.
    pub(crate) commands: Vec<(u64, C)>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Sender {
    Session(SessionId),
    New {
        /// The owner recognizes its session by this number.
        nonce: u64,
        /// The member on which the session is, and the version that its program knows.
        member: Option<NodeId>,
        version: u32,
        /// The fingerprint of that member's founding state.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        founded: Option<u64>,
    },
}

impl Request<()> {
    /// Lets the members forget all answers of a session whose owner is gone. None of its commands runs after this.
    pub(crate) fn ending(session: SessionId) -> Vec<u8> {
        encode(&Request::<()> {
            from: Sender::Session(session),
            answered: u64::MAX,
            strict: None,
            commands: Vec::new(),
        })
    }

    /// Writes this request, which has no commands, with commands that are written already.
    pub(crate) fn with_commands(&self, commands: &[(u64, &[u8])]) -> Vec<u8> {
        let mut bytes = encode(self);
        // The empty list.
        bytes.pop();
        bytes.reserve(commands.iter().map(|(_, command)| command.len() + 16).sum());
        // Writing numbers to memory cannot fail.
        let _ = rmp::encode::write_array_len(&mut bytes, commands.len() as u32);
        for (number, command) in commands {
            bytes.push(rmp::Marker::FixArray(2).to_u8());
            let _ = rmp::encode::write_uint(&mut bytes, *number);
            bytes.extend_from_slice(command);
        }
        bytes
    }
}

impl<C: Serialize + DeserializeOwned> Request<C> {
    /// The name of a field or variant in `bytes`, the source of this request, that this program has skipped and must not.
    pub(crate) fn ignored_part(&self, bytes: &[u8]) -> Option<String> {
        value::ignored_part(bytes, self, COMMANDS_AT, self.strict.as_ref()?)
    }

    pub(crate) fn is_understood(bytes: &[u8]) -> bool {
        // Sessions of older releases do not limit the depth.
        value::depth(bytes) <= COMMANDS_AT + value::COMMAND_DEPTH
            && rmp_serde::from_slice(bytes)
                .is_ok_and(|read: Self| read.ignored_part(bytes).is_none())
    }
}

/// Whether no command of a request makes the state larger.
pub(crate) fn shrinks<S: StateMachine>(bytes: &[u8]) -> bool {
    let all = |request: Request<S::Command>| {
        request
            .commands
            .iter()
            .all(|(_, command)| S::shrinks(command))
    };
    Request::<S::Command>::is_understood(bytes) && rmp_serde::from_slice(bytes).is_ok_and(all)
}

/// A command as bytes that read back equal. Making it takes time, so a driver does that outside of its locks.
#[derive(Clone, Debug)]
pub struct Prepared<S> {
    pub(crate) written: Written,
    pub(crate) needs: u32,
    pub(crate) shrinks: bool,
    pub(crate) keeps_order: bool,
    machine: PhantomData<fn() -> S>,
}

impl<S: StateMachine> Prepared<S> {
    /// Writes a command, and reads it back.
    ///
    /// # Errors
    ///
    /// [`Refusal::NotWritable`], [`Refusal::NotReadable`], [`Refusal::TooDeep`].
    pub fn new(command: &S::Command) -> Result<Self, Refusal> {
        Ok(Prepared {
            written: value::write_command(command)?,
            needs: S::needs(command),
            shrinks: S::shrinks(command),
            keeps_order: true,
            machine: PhantomData,
        })
    }

    /// Lets later commands of a [`Caller`](crate::Caller) run before this one, so that they need not wait for its answer.
    #[must_use]
    pub fn in_any_order(mut self) -> Self {
        self.keeps_order = false;
        self
    }

    pub(crate) fn size(&self) -> usize {
        self.written.bytes.len() + COST
    }
}

//! Sends a client away from a member that cannot serve it.
//!
//! Client libraries look for another member, and retry, only after they have lost their connection.
//! They pass an error reply on to the application, and keep the connection. So a member without a
//! leader or with a wrong state closes the connection after its error. A member that is stopping
//! sends no error at all, because another one can run the command at once. In both cases, every
//! command that has run gets its reply first.

use std::io::{self, ErrorKind, Read};

use raft_replica::{CommandError, Refusal};

/// A client with this much unread input is probably still sending a long pipeline.
const LONG_PIPELINE_BYTES: usize = 16 << 10;

/// At which sweep the connection of such a client is closed. That leaves it at least one whole
/// interval.
const LINGER_SWEEPS: u32 = 2;

/// Why the client should go to another member after this error, if it should.
pub(super) fn reason(error: CommandError, is_within_pipeline: bool) -> Option<Refusal> {
    match error {
        // A library would resend the whole pipeline, and so silently repeat the writes that have
        // run.
        CommandError::Refused(Refusal::Stopped) if is_within_pipeline => None,
        CommandError::Unknown(_) => Some(Refusal::NoLeader),
        CommandError::Refused(
            reason
            @ (Refusal::NoLeader | Refusal::Stopped | Refusal::Removed | Refusal::WrongState),
        ) => Some(reason),
        CommandError::Refused(_) => None,
    }
}

/// Discards the input of a dismissed client. Closing a socket with unread input resets the
/// connection, which can lose the last replies.
#[derive(Default)]
pub(super) struct Dismissal {
    discarded: usize,
    sweeps: u32,
}

pub(super) enum Drain {
    Continue,
    Wait,
    Close,
}

impl Dismissal {
    /// Call this once the socket has taken all replies.
    pub(super) fn drain(&mut self, socket: &mut impl Read, buffer: &mut [u8]) -> io::Result<Drain> {
        match socket.read(buffer) {
            Ok(0) => return Ok(Drain::Close),
            Ok(length) => self.discarded = self.discarded.saturating_add(length),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Err(_) if self.lingers() => return Ok(Drain::Wait),
            Err(_) => return Ok(Drain::Close),
        }
        Ok(Drain::Continue)
    }

    fn lingers(&self) -> bool {
        self.discarded >= LONG_PIPELINE_BYTES
    }

    /// Call this once per sweep. Returns whether the client has had its time to read the replies.
    pub(super) fn is_over(&mut self) -> bool {
        self.sweeps += u32::from(self.lingers());
        self.sweeps >= LINGER_SWEEPS
    }
}

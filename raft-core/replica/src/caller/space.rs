//! What a caller does when a disk is full: it refuses commands before they are sent, and ends those
//! that would block later ones.

use std::time::Duration;

use super::Caller;
use crate::StateMachine;

/// For how long new commands are rejected after a report of a full disk.
const FULL_DISK_BACKOFF: Duration = Duration::from_secs(1);

/// For how long commands are rejected that are as large as one that has fitted on no disk.
const TOO_LARGE_BACKOFF: Duration = Duration::from_secs(10);

impl<S: StateMachine> Caller<S> {
    /// Reports that the disk of this member or of the leader is full. New commands are rejected for
    /// a second, or until the leader changes, unless they [shrink](StateMachine::shrinks) the
    /// state.
    pub fn disk_is_full(&mut self, now: Duration) {
        self.full_until = now + FULL_DISK_BACKOFF;
        self.release_results();
    }

    /// Ends the refusal of commands that a full disk has caused.
    pub(crate) fn accept_last_writes(&mut self) {
        self.full_until = Duration::ZERO;
        self.first_last_write = self.session.next_ticket();
    }

    /// Ends the commands that were accepted since then. They would otherwise wait for the next
    /// leader, which waits for their client to exit.
    pub(crate) fn refuse_last_writes(&mut self, now: Duration) {
        self.disk_is_full(now);
        let dropped = self
            .session
            .drop_growing_commands_from(self.first_last_write);
        self.displaced.extend(dropped);
        self.send_again();
    }

    /// The leader has no space for the request of this size, and no other member has taken over.
    /// Retrying it would hold up all later commands for ever. An earlier copy may still be
    /// committed, so the outcome of its command is unknown.
    pub(crate) fn request_is_too_large(&mut self, bytes: usize, now: Duration) {
        let Some(sent) = self.window.find(bytes) else {
            return;
        };
        if let Some((ticket, size)) = self.session.split_or_drop(sent) {
            self.displaced.push(ticket);
            self.too_large_size = size;
            self.too_large_until = now + TOO_LARGE_BACKOFF;
        }
        self.send_again();
    }
}

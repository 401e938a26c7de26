//! Notices that a peer's datagrams arrive while its streams do not, and finds out whether the MTU is the reason.
//!
//! It counts rounds instead of time, so that a process that was suspended raises no alarm.

use std::time::Duration;

use raft_replica::member::Cause;

use crate::streams::KEEP_ALIVE;

/// A round is one election timeout, or as many as last this long.
pub(crate) const ROUND: Duration = Duration::from_millis(500);
/// A suspicion must last for this many rounds. Without one, the path is probed as rarely.
const PATIENCE: u32 = 5;
/// For how many rounds an idle connection may receive nothing.
const IDLE: u32 = (KEEP_ALIVE.as_millis() / ROUND.as_millis()) as u32;
/// With this many datagrams in a round the streams work. Their load may well push long probes out of a router's queue.
const BUSY: u64 = 16;

/// The facts of a round about a peer that is heard.
pub(crate) struct Round {
    /// Whether the member waits for a connection.
    pub(crate) is_wanted: bool,
    /// The datagrams of the connection to the peer, and of the connection from it.
    pub(crate) received: [Option<u64>; 2],
    /// Whether a short and a long probe were answered.
    pub(crate) answered: [bool; 2],
}

#[derive(Debug, Default)]
pub(crate) struct Watch {
    received: [Option<u64>; 2],
    /// The rounds in which the connection received nothing. Without a connection they begin at `IDLE`.
    silent: u32,
    /// The rounds in which only short probes were answered.
    narrow: u32,
    since_probe: u32,
}

impl Watch {
    /// Takes a round. Returns the probes to send: whether each is long.
    pub(crate) fn round(&mut self, round: &Round) -> &'static [bool] {
        let before = std::mem::replace(&mut self.received, round.received);
        let total = |counts: [Option<u64>; 2]| counts.into_iter().flatten().sum::<u64>();
        let is_busy = total(round.received) >= total(before) + BUSY;
        self.silent = match round.received[0] {
            None if !round.is_wanted => return &[],
            None => self.silent.max(IDLE).saturating_add(1),
            same if same == before[0] => self.silent.saturating_add(1),
            Some(_) => 0,
        };
        match round.answered {
            [_, true] => self.narrow = 0,
            [true, false] if !is_busy => self.narrow = self.narrow.saturating_add(1),
            _ => {}
        }
        self.since_probe = (self.since_probe + 1) % PATIENCE;
        if self.narrow > 0 || self.silent > IDLE {
            // Several, so that a lossy network does not pass for a narrow one.
            &[true, true, true, false]
        } else if self.since_probe == 0 {
            &[true]
        } else if self.since_probe == 1 && !round.answered[1] {
            &[true, false]
        } else {
            &[]
        }
    }

    pub(crate) fn cause(&self) -> Option<Cause> {
        if self.narrow >= PATIENCE {
            Some(Cause::SmallMtu)
        } else {
            (self.silent > IDLE + PATIENCE).then_some(Cause::NoStream)
        }
    }
}

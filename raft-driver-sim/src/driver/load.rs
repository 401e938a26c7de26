//! The drills that overload a leader, and the limits that must hold meanwhile.

use core::time::Duration;
use std::collections::BTreeMap;

use raft_core::{LogIndex, Message, Packet};

use super::drills;
use super::run::Run;
use super::script::{Who, ms};
use super::{Driver, Request};
use crate::time::Time;

/// The limits of a run with a flood, at which the backlog is much longer than what is in flight.
pub(super) const FLOOD_PACKET_BYTES: usize = 256;
pub(super) const FLOOD_SNAPSHOT_BYTES: usize = 4_096;

/// A flood has several times as many commands of this length as the leader may accept.
const FLOOD_COMMAND_BYTES: usize = 128;
const FLOOD_COMMANDS: usize = 128;

/// The followers are suspended until after the flood, but for less than an election timeout.
const FLOOD_FREEZE: Duration = ms(300);

/// Each poll takes longer under steady input, so that it needs fewer requests.
pub(super) const STEADY_POLL_TIME: Duration = ms(1);

pub(super) const HUNG_JOB: Duration = ms(9_000);

/// A snapshot of this many chunks has had time to open its window.
const CHUNKS_FOR_WINDOW: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The leader gets many large commands at once, and no follower responds.
    Flood,
    /// The leader gets another command before each poll.
    SteadyInput,
    HangJobs,
    WriteToHung,
}

impl Stage {
    pub(super) fn length(self) -> Duration {
        match self {
            Stage::Flood | Stage::WriteToHung => ms(100),
            Stage::SteadyInput => ms(300),
            // A node that has seen slow syncs waits for up to ten election timeouts.
            Stage::HangJobs => ms(7_000),
        }
    }
}

#[derive(Default)]
pub(super) struct Traffic {
    /// The entries that each node was sent.
    entries: BTreeMap<usize, usize>,
    heartbeats: u64,
    chunks: u64,
    last_chunk_arrival: Option<Time>,
    has_overlapping_chunks: bool,
    /// The acknowledged writes, and the leader's last entry, before the stage.
    writes_before: u64,
    last_entry_before: Option<LogIndex>,
}

impl Traffic {
    pub(super) fn add(&mut self, to: usize, packet: &Packet, now: Time, arrival: Option<Time>) {
        match packet.message() {
            Some(Message::AppendEntries(request)) => {
                *self.entries.entry(to).or_default() += request.entries.count as usize;
            }
            Some(Message::Heartbeat(_)) => self.heartbeats += 1,
            None if packet.is_bulk() && packet.state().is_none() => {
                self.chunks += 1;
                self.has_overlapping_chunks |= Some(now) < self.last_chunk_arrival;
                self.last_chunk_arrival = arrival;
            }
            Some(_) | None => {}
        }
    }

    pub(super) fn check_window(&self) -> Result<(), String> {
        if self.chunks >= CHUNKS_FOR_WINDOW && !self.has_overlapping_chunks {
            let chunks = self.chunks;
            return Err(format!(
                "a snapshot of {chunks} chunks takes a round trip for each"
            ));
        }
        Ok(())
    }
}

impl<D: Driver> Run<D> {
    pub(super) fn begin_load(&mut self, stage: Stage) {
        let leader = self.drilling.leader;
        self.drilling.traffic.writes_before = self.totals.writes;
        self.drilling.traffic.last_entry_before = self.last_entry(leader);
        match stage {
            Stage::Flood => {
                for follower in self.resolve(Who::Followers) {
                    self.freeze(follower, FLOOD_FREEZE);
                }
                for _ in 0..FLOOD_COMMANDS {
                    self.submit(leader, self.large_append(FLOOD_COMMAND_BYTES));
                }
            }
            Stage::SteadyInput | Stage::HangJobs | Stage::WriteToHung => {
                self.submit(leader, Request::Append(self.history.next_id()));
            }
        }
    }

    /// Called before each poll.
    pub(super) fn add_steady_input(&mut self, node: usize) {
        let is_steady = self.drilling.stage == Some(drills::Stage::Load(Stage::SteadyInput));
        if is_steady && node == self.drilling.leader {
            self.submit(node, Request::Append(self.history.next_id()));
        }
    }

    fn last_entry(&self, node: usize) -> Option<LogIndex> {
        let process = self.machines[node].process.as_ref()?;
        Some(process.driver.state().last_log().index)
    }

    /// Called at the end of a stage.
    pub(super) fn check_load(&self, stage: Stage) -> Result<(), String> {
        let node = self.drilling.leader;
        let traffic = &self.drilling.traffic;
        let entries = self.last_entry(node).zip(traffic.last_entry_before);
        let accepted = entries.map_or(0, |(last, before)| last.0.saturating_sub(before.0));
        let is_replaced = self.leader().is_some_and(|(leader, _)| leader != node);
        let problem = match stage {
            Stage::Flood => return self.check_flood(accepted as usize),
            Stage::SteadyInput if traffic.heartbeats == 0 => {
                "sends no heartbeat under steady input"
            }
            Stage::SteadyInput if self.totals.writes == traffic.writes_before => {
                "acknowledges no write under steady input"
            }
            Stage::WriteToHung if is_replaced && accepted > 0 => {
                "accepts a command, although its disk hangs and it has been replaced"
            }
            Stage::SteadyInput | Stage::HangJobs | Stage::WriteToHung => return Ok(()),
        };
        Err(format!("node {node} {problem}"))
    }

    /// The documentation of `Limits` states both limits. A node may exceed each by one packet.
    fn check_flood(&self, accepted: usize) -> Result<(), String> {
        let node = self.drilling.leader;
        let packet = self.setup.packet_bytes;
        let in_flight = packet.saturating_mul(3).max(self.setup.snapshot_bytes / 8);
        let backlog = in_flight.max(self.setup.snapshot_bytes);
        let sent = self.drilling.traffic.entries.values().max().copied();
        for (count, limit, what) in [
            (accepted, backlog, "accepts"),
            (sent.unwrap_or(0), in_flight, "sends one follower"),
        ] {
            let bytes = count * FLOOD_COMMAND_BYTES;
            if bytes > limit.saturating_add(packet) {
                return Err(format!(
                    "node {node} {what} {bytes} bytes of commands without any response, although the limit is {limit}"
                ));
            }
        }
        Ok(())
    }
}

//! A plain-text trace with one line per observation, for reading or comparing runs.

use std::io::Write;

use raft_core::message::AppendResult;
use raft_core::{Action, Event, LogPosition, Message, NodeId};

use super::{Observation, ObservedFault, Observer};
use crate::time::Time;

/// An [`Observer`] that writes one line for each event, action, lost message and fault. A line has
/// the time in seconds, the node and the observation.
///
/// The same settings and seed produce exactly the same output on any machine.
#[derive(Debug)]
pub struct Trace<W> {
    out: W,
    error: Option<std::io::Error>,
}

impl<W: Write> Trace<W> {
    /// A trace that writes to `out`.
    pub fn new(out: W) -> Self {
        Trace { out, error: None }
    }

    /// Returns the writer.
    ///
    /// # Errors
    ///
    /// Returns the first error of the writer. Nothing was written after that error.
    pub fn finish(self) -> std::io::Result<W> {
        match self.error {
            Some(error) => Err(error),
            None => Ok(self.out),
        }
    }
}

impl<W: Write> Observer for Trace<W> {
    fn observe(&mut self, time: Time, node: NodeId, observation: Observation<'_>) {
        // These follow from the other lines.
        let derived = matches!(
            observation,
            Observation::State(_) | Observation::InFlight { .. }
        );
        if derived || self.error.is_some() {
            return;
        }
        let written = write!(self.out, "{time} {node} ")
            .and_then(|()| write_observation(&mut self.out, observation))
            .and_then(|()| writeln!(self.out));
        self.error = written.err();
    }
}

fn write_observation(out: &mut impl Write, observation: Observation<'_>) -> std::io::Result<()> {
    match observation {
        Observation::Event(Event::Receive { from, message }) => {
            write!(out, "receives from {from} ")?;
            write_message(out, message)
        }
        Observation::Event(event) => write!(out, "event {event:?}"),
        Observation::Action(Action::Send { to, message }) => {
            write!(out, "sends to {to} ")?;
            write_message(out, message)
        }
        Observation::Action(Action::Persist(hard)) => {
            write!(out, "persists term={} vote=", hard.current_term)?;
            match hard.voted_for {
                Some(vote) => write!(out, "{vote}"),
                None => write!(out, "none"),
            }
        }
        Observation::Action(Action::Report(report)) => write!(out, "reports {report:?}"),
        Observation::Action(action) => write!(out, "does {action:?}"),
        Observation::Synced => write!(out, "synced"),
        Observation::Applied { index, entry } => write!(out, "applies {index} {entry:?}"),
        Observation::Loaded { position } => write!(out, "loads a snapshot up to {position:?}"),
        Observation::State(_) | Observation::InFlight { .. } => Ok(()),
        Observation::Lost { to, message } => {
            write!(out, "loses on the way to {to} ")?;
            write_message(out, message)
        }
        Observation::Fault(ObservedFault::Cut { to }) => write!(out, "is cut off from {to}"),
        Observation::Fault(ObservedFault::Heal { to }) => write!(out, "is heard by {to} again"),
        Observation::Fault(fault) => write!(out, "suffers {fault:?}"),
    }
}

pub(crate) fn write_message(out: &mut impl Write, message: &Message) -> std::io::Result<()> {
    let log = |last: LogPosition| format!("{}.{}", last.term, last.index);
    match message {
        Message::RequestVote(m) => {
            write!(out, "RequestVote term={} log={}", m.term, log(m.last_log))?;
            write!(out, " transfer={}", m.leadership_transfer)
        }
        Message::RequestVoteResponse(m) => {
            write!(out, "RequestVoteResponse term={}", m.term)?;
            write!(out, " granted={}", m.vote_granted)
        }
        Message::Heartbeat(m) => {
            write!(out, "Heartbeat term={} round={}", m.term, m.round)?;
            write!(out, " lease={:?}", m.lease)
        }
        Message::HeartbeatResponse(m) => {
            write!(out, "HeartbeatResponse term={} round={}", m.term, m.round)?;
            write!(
                out,
                " success={} can_campaign={}",
                m.success, m.can_campaign
            )
        }
        Message::AppendEntries(m) => {
            write!(out, "AppendEntries term={} round={}", m.term, m.round)?;
            write!(out, " prev={} count={}", log(m.prev_log), m.entries.count)?;
            if m.entries.count > 0 {
                write!(out, " of={}", m.entries.term)?;
            }
            if let Some(change) = m.change {
                write!(out, " change={change:?}")?;
            }
            write!(out, " commit={}", m.leader_commit)?;
            if m.compacted {
                write!(out, " compacted")
            } else {
                Ok(())
            }
        }
        Message::AppendEntriesResponse(m) => {
            write!(
                out,
                "AppendEntriesResponse term={} round={} ",
                m.term, m.round
            )?;
            match m.result {
                AppendResult::Matched { through } => write!(out, "matched={through}"),
                AppendResult::Refused { prev, hint } => {
                    write!(out, "refused={prev} hint={}", log(hint))
                }
                AppendResult::NoBase => write!(out, "no-base"),
            }
        }
        Message::RequestPreVote(m) => {
            write!(
                out,
                "RequestPreVote prospective_term={}",
                m.prospective_term
            )?;
            write!(out, " log={} nonce={}", log(m.last_log), m.nonce)
        }
        Message::RequestPreVoteResponse(m) => {
            write!(out, "RequestPreVoteResponse term={}", m.term)?;
            write!(out, " granted={} nonce={}", m.vote_granted, m.nonce)
        }
        Message::TimeoutNow(m) => {
            write!(out, "TimeoutNow term={} stopped={}", m.term, m.stopped)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::{HardState, Term};

    #[test]
    fn each_observation_is_a_line() {
        let mut trace = Trace::new(Vec::new());
        let voted = Action::Persist(HardState {
            current_term: Term(3),
            voted_for: Some(NodeId(2)),
            ..HardState::first_boot()
        });
        trace.observe(
            Time::from_nanos(1_000_000_001),
            NodeId(1),
            Observation::Action(&voted),
        );
        trace.observe(
            Time::from_nanos(1_000_000_002),
            NodeId(1),
            Observation::Fault(ObservedFault::Crash),
        );
        let written = String::from_utf8(trace.finish().expect("memory")).expect("text");
        assert_eq!(
            written,
            "1.000000001 1 persists term=3 vote=2\n1.000000002 1 suffers Crash\n"
        );
    }
}

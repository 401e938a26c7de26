//! The configuration and the disk of a node.

use core::time::Duration;

use arbitrary::Arbitrary;
use raft_core::config::{Protocol, Turn};
use raft_core::log::StoredLog;
use raft_core::{Config, HardState, LogPosition, Membership, NodeId, Options, Term};

use super::disk::{Disk, Log, LogFiles};
use crate::message::{change, duration, position};
use crate::number::{Count, Number, Rare};

#[derive(Debug, Arbitrary)]
pub(super) struct Setup {
    voters: Voters,
    timing: Rare<Timing>,
    plain: bool,
    witness: Rare<()>,
    turn: Rare<(u8, u8)>,
    stored: Rare<Stored>,
    log: Option<Found>,
    window: Rare<Count>,
    uncommitted: Rare<Count>,
}

/// The log on the disk.
#[derive(Debug, Arbitrary)]
enum Found {
    /// The node joins a cluster.
    Nothing,
    Entries {
        base: Option<(u8, Number)>,
        runs: Vec<Entries>,
    },
}

#[derive(Clone, Copy, Debug, Arbitrary)]
struct Entries {
    term: u8,
    count: Count,
    change: Rare<(u8, u8)>,
}

#[derive(Debug, Arbitrary)]
enum Voters {
    /// Node 1 and up to eight others.
    UpTo(u8),
    Any {
        id: u8,
        voters: Vec<u8>,
    },
}

#[derive(Clone, Copy, Debug, Arbitrary)]
struct Timing {
    heartbeat: Length,
    election_timeout: Length,
    lease: Option<Length>,
}

#[derive(Clone, Copy, Debug, Arbitrary)]
enum Length {
    Milliseconds(u16),
    Any(u64, u32),
}

/// The hard state on the disk.
#[derive(Clone, Copy, Debug, Arbitrary)]
struct Stored {
    term: Number,
    voted_for: Option<u8>,
    election_timeout: Length,
}

impl Length {
    fn duration(self) -> Duration {
        match self {
            Length::Milliseconds(ms) => Duration::from_millis(ms.into()),
            Length::Any(seconds, nanos) => duration((seconds, nanos)),
        }
    }
}

impl Stored {
    fn hard_state(self) -> HardState {
        HardState {
            current_term: Term(self.term.near(u64::MAX - 2)),
            voted_for: self.voted_for.map(|id| NodeId(id.into())),
            election_timeout: self.election_timeout.duration(),
        }
    }
}

impl Setup {
    /// `None` if the configuration is refused.
    pub(super) fn config(&self) -> Option<(Config, Membership)> {
        let (id, voters) = match &self.voters {
            Voters::UpTo(count) => (1, (1..=count % 9 + 1).collect()),
            Voters::Any { id, voters } => (*id, voters.clone()),
        };
        let voters: Vec<NodeId> = voters.into_iter().map(|id| NodeId(id.into())).collect();
        let mut options = Options {
            protocol: if self.plain {
                Protocol::Plain
            } else {
                Protocol::Standard
            },
            witness: self.witness.0.is_some(),
            ..Options::default()
        };
        if let Some(window) = self.window.0 {
            options.window = window.0;
        }
        if let Some(uncommitted) = self.uncommitted.0 {
            options.uncommitted = uncommitted.0;
        }
        if let Some((index, of)) = self.turn.0 {
            options.turn = Turn { index, of };
        }
        if let Some(timing) = self.timing.0 {
            options.heartbeat_interval = timing.heartbeat.duration();
            options.election_timeout = timing.election_timeout.duration();
            options.lease = timing.lease.map(Length::duration);
        }
        let members = Membership::new(&voters)
            .map_err(|error| named(&error))
            .ok()?;
        let config = Config::new(NodeId(id.into()), options);
        let config = config.map_err(|error| named(&error)).ok()?;
        let t = config.election_timeout();
        assert!(3 * config.heartbeat_interval() <= t && t <= Config::MAX_ELECTION_TIMEOUT);
        assert!(
            config
                .lease()
                .is_none_or(|lease| !lease.is_zero() && lease < t)
        );
        Some((config, members))
    }

    pub(super) fn disk(&self, members: &Membership) -> Disk {
        let log = self.log.as_ref().map(|found| found.log(members));
        let (log, last) = log.unzip();
        let stored = self.stored.0.map(Stored::hard_state);
        let state = stored.unwrap_or(HardState {
            current_term: last.unwrap_or_default(),
            ..HardState::first_boot()
        });
        Disk {
            state,
            last_log: LogPosition::default(),
            log: log.map(LogFiles::new),
        }
    }
}

impl Found {
    /// The log, and its last term. Runs that cannot follow the others are left out.
    fn log(&self, members: &Membership) -> (Log, Term) {
        let Found::Entries { base, runs } = self else {
            return (Log::behind(LogPosition::default(), None), Term(0));
        };
        let base = base.map(|(term, index)| position(term.into(), index.near(10)));
        let base = base.unwrap_or_default();
        let mut log = Log::behind(base, Some(members.clone()));
        let mut stored = StoredLog::behind(base, members.clone());
        for run in runs {
            let term = Term(run.term.into());
            let count = run.count.0;
            let entries = raft_core::log::Entries { term, count };
            let change = run.change.0.map(|(kind, id)| change(kind, id.into()));
            match stored.append(entries, change) {
                Ok(()) if count > 0 => log.push(entries, change),
                Ok(()) => {}
                Err(error) => named(&error),
            }
        }
        (log, stored.last().term)
    }
}

/// An error must name what is wrong.
pub(super) fn named(error: &dyn core::error::Error) {
    assert!(error.to_string().contains(": "), "{error}");
}

//! One node of the explored cluster: a real Raft core, plus the bookkeeping that the checks need.
//! Its state is called a local state.

use core::convert::Infallible;
use core::time::Duration;

use raft_core::message::{RequestPreVoteResponse, Round};
use raft_core::state::Role;
use raft_core::{
    Config, Event, HardState, LogPosition, Membership, Message, NodeId, Options, Raft, Timer,
};

use super::ExploreError;
use super::bounds::Bounds;
use super::check::Disk;
use super::facts::Commits;
use super::journal::Record;
use super::key::{Key, Lease, Promise, number};
use super::log::Log;
use super::step::Input;

/// A random generator that always returns 0. It affects only timer durations, which the explorer
/// ignores, and the nonce of the first pre-vote request.
#[derive(Clone, Debug)]
pub(super) struct Zero;

impl rand_core::TryRng for Zero {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(0)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(0)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        bytes.fill(0);
        Ok(())
    }
}

/// A real node, with the leaders whose rounds it has acknowledged.
#[derive(Clone, Debug)]
pub(super) struct Local {
    pub(super) raft: Raft<Zero>,
    pub(super) promises: Vec<Promise>,
    /// The lease of a former leader.
    pub(super) lease: Option<Lease>,
    /// None if the nodes only elect leaders.
    pub(super) log: Option<Log>,
    /// None if the nodes learn no [facts](super::facts).
    pub(super) commits: Option<Commits>,
}

impl Local {
    /// The nodes of a new cluster.
    pub(super) fn all(bounds: &Bounds, exact: bool) -> Result<Vec<Local>, ExploreError> {
        let (configs, members) = bounds.configs()?;
        let nodes = configs.iter();
        let log = bounds
            .entries
            .map(|_| Log::new(members.clone(), exact, bounds));
        let nodes = nodes.map(|config| {
            let disk = Disk {
                me: config.id(),
                holds: HardState::first_boot(),
                log: log.clone(),
                journal: Vec::new(),
            };
            let commits = bounds.facts.then(Vec::new);
            restore(config, &members, &disk).map(|(local, _)| Local { commits, ..local })
        });
        nodes.collect::<Result<_, _>>().map_err(ExploreError::Start)
    }

    pub(super) fn key(&self) -> Key {
        let log = self.log.as_ref();
        let commits = self.commits.clone().unwrap_or_default();
        Key::new(&self.raft, &self.promises, self.lease, log, commits)
    }

    /// Whether the input is possible. A message that was sent may arrive at any time.
    pub(super) fn accepts(&self, input: &Input, bounds: &Bounds) -> bool {
        let state = self.raft.state();
        match *input {
            Input::Crash => bounds.crashes,
            Input::Pause => bounds.pauses && !state.paused(),
            Input::Resume => bounds.pauses && state.paused(),
            Input::CrashWithTransfer { to } => {
                let prepared = self.raft.transfer_target(Some(NodeId(to.into())));
                bounds.crashes && bounds.transfers_leadership() && prepared.is_ok()
            }
            Input::ToggleLease => bounds.crashes && bounds.hints,
            Input::Suspect => bounds.hints && state.leader().is_some(),
            Input::TimerFired { timer } => {
                // A follower probes its leader with a pre-vote request for the next term.
                let probes = timer == Timer::Repeat && state.in_part_one();
                let is_in_bounds = !probes || state.current_term().0 < bounds.terms;
                is_in_bounds && self.raft.armed(timer).is_some()
            }
            Input::Transfer { to } => {
                let leads =
                    matches!(state.role(), Role::Leader(leader) if leader.transfer.is_none());
                bounds.transfers_leadership() && leads && to != number(self.raft.config().id())
            }
            Input::Propose => {
                let commands = self.log.as_ref().map(|log| log.in_memory().commands());
                self.raft.proposal_refusal().is_none() && commands < bounds.entries
            }
            Input::Compact => {
                let compacts = |log: &Log| log.committed > log.base.index;
                bounds.snapshots && self.log.as_ref().is_some_and(compacts)
            }
            Input::Write => self.log.as_ref().is_some_and(|log| !log.waiting.is_empty()),
            Input::Change(change) => {
                let changes = self.log.as_ref().map_or(0, |log| log.in_memory().changes());
                changes < bounds.changes && self.raft.check_change(change, None).is_ok()
            }
            Input::RaiseTerm(_) | Input::LearnCommit(..) => bounds.facts,
            Input::Snapshot { .. } | Input::Receive { .. } => true,
        }
    }

    /// Converts an input to an event of the core. A crash and a completed write have no event.
    ///
    /// A real node gives each pre-vote request a nonce, counting from a random number after each
    /// restart. That would make the state space infinite, so the explorer's network carries the
    /// requested term instead. A response for the term of the current request is delivered with
    /// that request's nonce, and any other response with a different one.
    ///
    /// No real run is lost: where a real node would ignore a response that is accepted here, the
    /// search also contains the run in which that response never arrives. Some runs are added, in
    /// which a response to an earlier request for the same term is accepted. The invariants hold in
    /// those runs too, and the number of restarts needs no bound.
    pub(super) fn event(&self, input: &Input) -> Option<Event> {
        Some(match *input {
            Input::Crash | Input::CrashWithTransfer { .. } | Input::ToggleLease | Input::Write => {
                return None;
            }
            Input::Suspect => Event::Suspect {
                peer: self.raft.state().leader()?,
            },
            Input::RaiseTerm(at_least) => Event::RaiseTerm { at_least },
            Input::LearnCommit(position, term) => Event::LearnCommit { position, term },
            Input::Pause => Event::Pause,
            Input::Resume => Event::Resume,
            Input::TimerFired { timer } => Event::TimerFired {
                timer,
                number: self.raft.armed(timer)?,
            },
            Input::Transfer { to } => Event::TransferLeadership {
                to: Some(NodeId(to.into())),
                stopped: false,
            },
            Input::Propose => Event::Propose { count: 1 },
            Input::Compact => Event::Compacted {
                through: self.log.as_ref()?.committed,
            },
            Input::Change(change) => Event::ChangeMembers {
                change,
                since: None,
            },
            Input::Snapshot { position } => snapshot_received(&self.raft, position),
            Input::Receive { from, mut message } => {
                if let Message::RequestPreVoteResponse(RequestPreVoteResponse { nonce, .. }) =
                    &mut message
                {
                    let state = self.raft.state();
                    let current = state.current_term().0.checked_add(1) == Some(*nonce);
                    *nonce = state.pre_vote_nonce() + u64::from(!current);
                }
                let from = NodeId(from.into());
                Event::Receive { from, message }
            }
        })
    }

    /// The node after a restart. It still refuses votes, because part one of its election timeout
    /// starts again. Its lease is kept too, because the application may keep running under it.
    pub(super) fn restarted(&self, disk: &Disk, lease: Option<Lease>) -> Result<Restored, String> {
        self.restarted_with(self.raft.config(), disk, lease)
    }

    /// The configuration of this node, with leases turned on if they were off, and the reverse.
    pub(super) fn toggled_config(&self) -> Result<Config, String> {
        let config = self.raft.config();
        let options = Options {
            lease: config.lease().map(|_| Duration::ZERO),
            ..Options::default()
        };
        Config::new(config.id(), options).map_err(|error| error.to_string())
    }

    pub(super) fn restarted_with(
        &self,
        config: &Config,
        disk: &Disk,
        lease: Option<Lease>,
    ) -> Result<Restored, String> {
        let (local, journal) = restore(config, self.raft.state().membership(), disk)?;
        let local = Local {
            promises: self.promises.clone(),
            commits: self.commits.clone(),
            lease,
            ..local
        };
        Ok((local, journal))
    }

    /// If `message` acknowledges a leader's round, records that this node must now refuse votes.
    pub(super) fn promise(&mut self, to: NodeId, message: &Message) {
        let Message::HeartbeatResponse(response) = message else {
            return;
        };
        if !response.success || response.round == Round(0) {
            return;
        }
        let leader = number(to);
        let term = response.term.0;
        let round = response.round.0;
        let same = |promise: &&mut Promise| (promise.leader, promise.term) == (leader, term);
        match self.promises.iter_mut().find(same) {
            Some(promise) => promise.round = promise.round.max(round),
            None => {
                self.promises.push(Promise {
                    leader,
                    term,
                    round,
                });
                self.promises.sort_unstable();
            }
        }
    }
}

/// A restored node, and the journal of its disk up to the end of the restart.
type Restored = (Local, Vec<Record>);

fn restore(config: &Config, members: &Membership, disk: &Disk) -> Result<Restored, String> {
    let config = config.clone();
    let holds = disk.holds;
    let restored = match &disk.log {
        Some(log) => Raft::restore_with_log(config, holds, log.stored()?, Zero),
        None => Raft::restore(config, members.clone(), holds, LogPosition::default(), Zero),
    };
    let (raft, actions) = restored.map_err(|error| format!("Durability: {error}"))?;
    let mut disk = disk.clone();
    if let Some(log) = &mut disk.log {
        log.committed = log.base.index;
        log.waiting.clear();
        log.counted = None;
        disk.journal.push(Record::Restarted {
            disk: holds,
            base: log.base,
            last: log.last(),
        });
    }
    disk.record(|| Record::stepped(None, &actions, raft.state()));
    for action in &actions {
        disk.carry_out(action, raft.state())?;
    }
    disk.finish(raft.state())?;
    let local = Local {
        raft,
        promises: Vec::new(),
        lease: None,
        log: disk.log,
        commits: None,
    };
    Ok((local, disk.journal))
}

/// The event for a received snapshot. The membership is the current one, because snapshots are
/// never combined with membership changes.
pub(super) fn snapshot_received(raft: &Raft<Zero>, position: LogPosition) -> Event {
    let members = Box::new(raft.state().membership().clone());
    Event::SnapshotReceived { position, members }
}

//! A member's side of a restore.
//!
//! The leader learns of the condition `program_survived` only a moment after an isolated or frozen
//! node has returned. Such a node already says that it is unfit, so a restore waits for 3 s plus
//! eight election timeouts whenever a node is unfit. If the leader then still does not know why a
//! voter is unfit, the restore warns and continues, as it does for a voter that does not respond.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::{NodeId, Term};
use raft_replica::member::HANDSHAKE_TIMEOUTS;

use super::{ACCEPTS_SECONDS, key};
use crate::bytes::Bytes;
use crate::command::{Command, Expiry, Set, When, Write};
use crate::store::{LEAP, Store};

/// How long a node needs to conclude that its program has outlived the kill.
const DETECTION_TIME: Duration = Duration::from_secs(3);

/// Decides whether a member may start its program, and what it responds to a restore.
#[derive(Debug, Default)]
pub struct ProgramGate {
    mark: Option<Bytes>,
    /// No leader of a later term has written `mark`.
    written_by: Term,
    /// The term of this member's leadership in which `mark` was last known to reflect the entries
    /// of all earlier leaders.
    current_in: Option<Term>,
    /// Whether any process of the program may be alive on this member.
    runs: bool,
    stop_time: Duration,
    /// For each node that has recently reported being unfit, the time of its first and of its
    /// latest such report.
    unfit: BTreeMap<NodeId, (Duration, Duration)>,
    /// How long the conditions of an unfit node may take to arrive. Zero until there has been one.
    condition_delay: Duration,
}

impl ProgramGate {
    /// Adds to the time for which a restore must wait until an instance is dead.
    pub fn allow_for(&mut self, time: Duration) {
        self.stop_time = self.stop_time.saturating_add(time);
    }

    /// Reads the mark. `current_in` is the term of this member's leadership, once a linearizable
    /// read has completed in it. Returns whether the program may now have to start or stop.
    pub fn observe(&mut self, store: &Store, current_in: Option<Term>) -> bool {
        let before = (self.is_closed(), self.current_in);
        self.mark = store.value(&key()).cloned();
        self.written_by = store.term();
        self.current_in = current_in;
        before != (self.is_closed(), self.current_in)
    }

    /// Whether the program must not run.
    pub fn is_closed(&self) -> bool {
        self.mark.is_some()
    }

    /// Returns whether the active leader of `term` may start the program. If so, the program counts
    /// as running until it has [exited](Self::exited).
    ///
    /// A leader that `cannot_commit` never completes a read, but its program may not need the
    /// store. It may start if the term shows that there was no restore, which raises the term
    /// before it writes a key. A bootstrap raises it too, so only a cluster of 0.2.0 or an earlier
    /// release can show that.
    pub fn start(&mut self, term: Term, cannot_commit: bool) -> bool {
        let is_known = self.current_in == Some(term) || cannot_commit && term.0 < LEAP;
        self.runs = is_known && !self.is_closed();
        self.runs
    }

    /// The program and all its descendants are dead.
    pub fn exited(&mut self) {
        self.runs = false;
    }

    /// Records the nodes that have just reported being unfit, and returns whether the confirmation
    /// must wait for their conditions.
    ///
    /// A node that returns from a partition responds to a survey at once, but only its next
    /// handshake says whether it is unfit because its program has outlived the kill. The wait
    /// allows for one lost handshake.
    pub fn awaits_conditions(
        &mut self,
        unfit: impl IntoIterator<Item = NodeId>,
        now: Duration,
        election_timeout: Duration,
    ) -> bool {
        let delay = DETECTION_TIME + election_timeout * 2 * HANDSHAKE_TIMEOUTS;
        self.unfit.retain(|_, (_, latest)| now < *latest + delay);
        let mut waits = false;
        for id in unfit {
            let (first, latest) = self.unfit.entry(id).or_insert((now, now));
            *latest = now;
            self.condition_delay = delay;
            waits |= now < *first + delay;
        }
        waits
    }

    /// What a leader must respond, if a restore waits for that. `took_over` is its term, once the
    /// [work of earlier leaders has ended](raft_replica::member::Tenure::may_start). Find that out
    /// after the latest call of [`observe`](Self::observe).
    pub fn response(&self, took_over: Option<Term>) -> Option<Response> {
        // A deposed leader must not confirm what its successor has committed beside a running
        // program.
        let is_alone = took_over >= Some(self.written_by);
        let id = self.mark.as_ref()?.strip_prefix(b"requested ")?;
        Some(Response {
            id: str::from_utf8(id).ok()?.to_owned(),
            stop_time: self.stop_time.saturating_add(self.condition_delay),
            has_stopped: is_alone && !self.runs,
        })
    }
}

/// A leader's response to one request.
#[derive(Debug)]
pub struct Response {
    id: String,
    stop_time: Duration,
    has_stopped: bool,
}

impl Response {
    /// The command to propose. `doubtful` finds the voters that may run a release which ignores the
    /// mark.
    pub fn command(self, doubtful: impl FnOnce() -> Vec<NodeId>) -> Command {
        let id = self.id;
        let value = if self.has_stopped {
            let nodes = Vec::from_iter(doubtful().iter().map(NodeId::to_string));
            format!("stopped {id} {}", nodes.join(", "))
        } else if id.ends_with(ACCEPTS_SECONDS) {
            format!("stopping {id} {}", self.stop_time.as_secs())
        } else {
            format!("stopping {id}")
        };
        let set = Set {
            key: key(),
            value: value.as_str().into(),
            expiry: Expiry::Keep,
            when: When::Equal(format!("requested {id}").as_str().into()),
            get: false,
        };
        Command {
            memory: u64::MAX,
            value: u64::MAX,
            writes: vec![Write::Set(set)],
            size: value.len(),
        }
    }
}

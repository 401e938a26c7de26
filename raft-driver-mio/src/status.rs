//! The status of a running node, and its JSON representation.
//!
//! [`Handle::latest`](crate::Handle::latest) returns a [`Status`], and a [`Subscription`] waits for
//! its changes. The other items are its parts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use raft_core::message::Round;
use raft_core::{LogIndex, NodeId, Term};
use serde::{Deserialize, Serialize};

use crate::clock::Instant;
use raft_net::PeerReport;

pub use raft_core::state::RoleKind;
pub use raft_net::Carrier;
pub use raft_replica::member::{
    Cause, Condition, Elections, LogStatus, MemberStatus as Member, TIMING_BOUNDS, Timings,
};
#[cfg(feature = "replication")]
pub use raft_replica::member::{Compared, ComparedMember, Comparison};

pub use crate::health::{HealthState, ProgramHealth};
pub use crate::subscription::Subscription;

/// The schema version of [`Status`] in JSON. It increases when a field is removed or changes its
/// meaning, but not when one is added.
pub const STATUS_SCHEMA: u32 = 1;

/// The status of a running node. Times are in seconds, and counters start at zero when the node
/// starts.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// [`STATUS_SCHEMA`].
    pub schema: u32,
    /// A sequence number that increases with each change of the role, the term, the leader, the
    /// leadership, `handing_over` or [readiness](Status::is_ready).
    #[serde(default)]
    pub seq: u64,
    /// The cluster's name.
    pub cluster: String,
    /// The node's id.
    pub node_id: NodeId,
    /// The id of its process.
    pub pid: u32,
    /// The version of this crate.
    pub version: String,
    /// Whether the node is [part of a program](crate::Settings::embedded) other than the `raft`
    /// binary. A node of release 0.2.0 does not report this.
    #[serde(default)]
    pub embedded: bool,
    /// The address on which the node listens.
    pub listen: SocketAddr,
    /// Whether it also listens for [TCP](crate::Settings::tcp).
    #[serde(default)]
    pub tcp: bool,
    /// Its role.
    #[serde(with = "raft_net::role")]
    pub role: RoleKind,
    /// Its term. The term of an active node is the fencing token.
    pub term: Term,
    /// The leader of that term, if one is known and is not presumed to have failed. It may have
    /// failed nevertheless.
    pub leader: Option<NodeId>,
    /// The address of that leader.
    pub leader_address: Option<SocketAddr>,
    /// Whether this node acts as leader right now, as [`Handle::serving`](crate::Handle::serving)
    /// reports it, which is stricter than [`Handle::active`](crate::Handle::active).
    pub active: bool,
    /// The time left on the lease, or 0 without one. A leader with a lease is not yet active while
    /// the previous leader's work may still be running.
    pub lease_remaining_seconds: f64,
    /// The latest heartbeat round in this term.
    pub round: Round,
    /// The node's vote in this term.
    pub voted_for: Option<NodeId>,
    /// This node's current leadership. If its term changes, the previous leadership has ended.
    /// Omitted from JSON.
    #[serde(skip)]
    pub leadership: Option<Leadership>,
    /// How the node's most recent leadership ended.
    #[serde(default)]
    pub lost: Option<Lost>,
    /// Whether an operator paused the node: it votes but does not campaign.
    pub paused: bool,
    /// Whether the application is able to do a leader's work. If not, the node votes but does not
    /// campaign.
    #[serde(default = "default_true")]
    pub fit: bool,
    /// Whether a leadership transfer is pending. The application should stop its work, and then
    /// call [`Handle::hand_over`](crate::Handle::hand_over). This is also set while the successor
    /// catches up on the log.
    #[serde(default)]
    pub handing_over: bool,
    /// Whether the node is a witness: it votes and stores all data like any voter, but does not
    /// campaign.
    pub witness: bool,
    /// Whether the node is dropping all datagrams, after
    /// [`Handle::isolate`](crate::Handle::isolate).
    pub isolated: bool,
    /// Whether the node has stopped, which makes this its final status. Omitted from JSON.
    #[serde(skip)]
    pub stopped: bool,
    /// How long the node has been running.
    pub uptime_seconds: f64,
    /// The age of the counters, of `log` and of `peers`. In a peer's report, it is the age of the
    /// whole report, and only there does it appear in JSON.
    #[serde(skip)]
    pub age_seconds: f64,
    /// Whether the node's thread had long stopped refreshing this status when it was read.
    #[serde(skip)]
    pub(crate) is_stale: bool,
    /// Datagrams sent.
    pub datagrams_sent: u64,
    /// Datagrams received, including dropped ones.
    pub datagrams_received: u64,
    /// Bytes sent, excluding UDP, TCP and IP headers.
    pub bytes_sent: u64,
    /// Bytes received, excluding UDP, TCP and IP headers.
    pub bytes_received: u64,
    /// Dropped datagrams and messages, by reason.
    pub dropped: BTreeMap<String, u64>,
    /// The other nodes, except those that were removed.
    pub peers: Vec<PeerStatus>,
    /// The durations of writing and syncing the state file.
    pub sync_seconds: Timings,
    /// The durations of the event loop's iterations.
    #[serde(default)]
    pub loop_seconds: Timings,
    /// The number of voters, including this node if it is one.
    #[serde(default)]
    pub voters: usize,
    /// The number of voters, including this node if it is one, from which a datagram arrived within
    /// the last four election timeouts. A leader counts only those that also respond to its
    /// heartbeats. Progress requires a majority.
    #[serde(default)]
    pub voters_reachable: usize,
    /// An election timeout that would work, while the round trips between the voters are too long
    /// for the leader's lease.
    #[serde(default)]
    pub needed_election_timeout_seconds: Option<f64>,
    /// How often the node has learned of a new leader.
    #[serde(default)]
    pub leader_changes: u64,
    /// The outcomes of its campaigns.
    #[serde(default)]
    pub elections: Elections,
    /// The child process that runs while this node is leader. `None` if there is none, as with
    /// `raft node`.
    #[serde(default)]
    pub program: Option<ProgramStatus>,
    /// The results of that process's health check. `None` if it has none.
    #[serde(default)]
    pub program_health: Option<ProgramHealth>,
    /// Whether the application [reports](crate::Handle::set_restoring) that a restore of its data
    /// is running or was interrupted.
    #[serde(default)]
    pub restoring: bool,
    /// The node's lasting problems.
    #[serde(default)]
    pub conditions: BTreeSet<Condition>,
    /// The status of the log. `None` for a node that only takes part in elections.
    #[serde(default)]
    pub log: Option<LogStatus>,
}

impl Default for Status {
    /// The status of a node that has not started.
    fn default() -> Status {
        Status {
            schema: STATUS_SCHEMA,
            seq: 0,
            cluster: String::new(),
            node_id: NodeId(0),
            pid: 0,
            version: String::new(),
            embedded: false,
            listen: SocketAddr::from(([0, 0, 0, 0], 0)),
            tcp: false,
            role: RoleKind::Follower,
            term: Term::default(),
            leader: None,
            leader_address: None,
            active: false,
            lease_remaining_seconds: 0.0,
            round: Round::default(),
            voted_for: None,
            leadership: None,
            lost: None,
            paused: false,
            fit: true,
            handing_over: false,
            witness: false,
            isolated: false,
            stopped: false,
            uptime_seconds: 0.0,
            age_seconds: 0.0,
            is_stale: false,
            datagrams_sent: 0,
            datagrams_received: 0,
            bytes_sent: 0,
            bytes_received: 0,
            dropped: BTreeMap::new(),
            peers: Vec::new(),
            sync_seconds: Timings::default(),
            loop_seconds: Timings::default(),
            voters: 0,
            voters_reachable: 0,
            needed_election_timeout_seconds: None,
            leader_changes: 0,
            elections: Elections::default(),
            program: None,
            program_health: None,
            restoring: false,
            conditions: BTreeSet::new(),
            log: None,
        }
    }
}

impl Status {
    /// Whether this node's own state is reported as differing.
    #[cfg(feature = "replication")]
    pub fn differs(&self) -> bool {
        self.log
            .as_ref()
            .is_some_and(|log| log.differing.contains(&self.node_id))
    }

    /// Whether the node runs and knows a leader, and its log, if it has one, [is
    /// ready](LogStatus::is_ready). `/readyz` reports this.
    ///
    /// A status is not ready if it was [older](Status::age_seconds) than two seconds plus three
    /// election timeouts when it was read. The node's thread then hangs, or this process was forked
    /// without it.
    pub fn is_ready(&self) -> bool {
        !self.stopped
            && !self.is_stale
            && self.leader.is_some()
            && self
                .log
                .as_ref()
                .is_none_or(|log| log.is_ready(self.node_id))
    }

    /// Whether the fields that watchers care about are equal.
    pub(crate) fn is_equivalent(&self, other: &Status) -> bool {
        let watched = |status: &Status| {
            (
                (status.role, status.term, status.leader, status.active),
                (status.leader_address, status.paused, status.handing_over),
                status.lost.clone(),
            )
        };
        watched(self) == watched(other)
    }

    /// The status as a response of the control socket.
    pub(crate) fn to_line(&self) -> String {
        let mut response = serde_json::to_value(self).unwrap_or_default();
        response["ok"] = true.into();
        response.to_string()
    }
}

/// A term in which this node was elected leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leadership {
    /// The term. It is greater than that of any earlier leader, so it can serve as a fencing token.
    pub term: Term,
    /// Whether the previous leader stopped all its work before it transferred leadership.
    pub predecessor_stopped: bool,
    /// Whether a majority has acknowledged this leader, which starts its lease. The lease may have
    /// expired since, so check [`Handle::lease`](crate::Handle::lease).
    pub confirmed: bool,
    /// When this leader may start its work. Until then, the previous leader's work may still be
    /// running ([`Settings::kill_delay`](crate::Settings::kill_delay)). Usually this is the time of
    /// the election.
    pub may_start: Instant,
}

/// How a leadership ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lost {
    /// The term of the leadership.
    pub term: Term,
    /// The reason: a [`LostReason`](raft_core::report::LostReason) in snake case.
    pub reason: String,
}

/// The child process that the application runs while its node is leader, as reported with
/// [`Handle::set_program`](crate::Handle::set_program).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProgramStatus {
    /// Its process id, or `None` while it is not running.
    pub pid: Option<u32>,
    /// The time since it last started or exited.
    pub since_seconds: f64,
    /// How its last run ended.
    pub last_end: Option<ProgramEnd>,
    /// Its last exit status, if it exited by itself or was asked to stop. This is 128+N if signal N
    /// killed it.
    pub last_status: Option<u8>,
    /// How often it has exited by itself or been unhealthy, and been scheduled for a restart.
    pub restarts: u64,
}

/// How a run of the child process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramEnd {
    /// It exited by itself, or was stopped because it was
    /// [unhealthy](crate::status::HealthState::Unhealthy).
    Exited,
    /// It was asked to stop, because its node transferred leadership or shut down, or must run no
    /// program.
    Stopped,
    /// It was killed, because the lease expired.
    LeaseLost,
    /// It could not be started.
    NotStarted,
}

// Fields added after the first release have defaults, so that the status of an older node can be
// parsed.
fn default_true() -> bool {
    true
}

/// A node's view of one peer.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The peer's id.
    pub id: NodeId,
    /// Its address as configured, which may contain a host name.
    pub name: String,
    /// Its address. `None` until the host name is resolved.
    pub address: Option<SocketAddr>,
    /// The protocol by which this node sends to it.
    #[serde(default)]
    pub carrier: Carrier,
    /// The time since its last authenticated datagram that was not a replay.
    pub last_received_seconds: Option<f64>,
    /// The time since it last acknowledged a heartbeat from this node.
    #[serde(default)]
    pub last_ack_seconds: Option<f64>,
    /// The round-trip times of this node's heartbeats.
    #[serde(default)]
    pub rtt_seconds: Timings,
    /// The peer's own status, from its latest response to
    /// [`Request::AskPeers`](crate::control::Request::AskPeers). Only some fields fit into a
    /// datagram; the others have their default values.
    #[serde(default, with = "reported")]
    pub reported: Option<Status>,
}

impl From<&Status> for PeerReport {
    fn from(status: &Status) -> PeerReport {
        // A node that has just resumed responds before it has noticed that it cannot kill its
        // program, and a restore must not trust it.
        let has_overdue_program = !status.active
            && status
                .program
                .as_ref()
                .is_some_and(|program| program.pid.is_some());
        PeerReport {
            role: status.role,
            term: status.term,
            leader: status.leader,
            active: status.active,
            lease_remaining_seconds: if status.active {
                status.lease_remaining_seconds
            } else {
                0.0
            },
            paused: status.paused,
            fit: status.fit && !has_overdue_program,
            witness: status.witness,
            uptime_seconds: status.uptime_seconds,
            voters_reachable: u8::try_from(status.voters_reachable).unwrap_or(u8::MAX),
            commit: status.log.as_ref().map_or(LogIndex(0), |log| log.commit),
            version: status.version.clone(),
        }
    }
}

impl From<PeerReport> for Status {
    fn from(report: PeerReport) -> Status {
        let mut log = LogStatus::default();
        log.commit = report.commit;
        Status {
            role: report.role,
            term: report.term,
            leader: report.leader,
            active: report.active,
            lease_remaining_seconds: report.lease_remaining_seconds,
            paused: report.paused,
            fit: report.fit,
            witness: report.witness,
            uptime_seconds: report.uptime_seconds,
            voters_reachable: report.voters_reachable.into(),
            log: Some(log),
            version: report.version,
            ..Status::default()
        }
    }
}

/// Serializes a peer's status as just the fields of its report, plus the report's age.
mod reported {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{PeerReport, Status};

    #[derive(Serialize, Deserialize)]
    struct Reported {
        age_seconds: f64,
        #[serde(flatten)]
        report: PeerReport,
    }

    pub(super) fn serialize<S: Serializer>(
        status: &Option<Status>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let reported = status.as_ref().map(|status| Reported {
            age_seconds: status.age_seconds,
            report: status.into(),
        });
        reported.serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Status>, D::Error> {
        let reported = Option::<Reported>::deserialize(from)?;
        Ok(reported.map(|reported| Status {
            age_seconds: reported.age_seconds,
            ..reported.report.into()
        }))
    }
}

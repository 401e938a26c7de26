//! The status of a running node, as JSON has it.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use raft_core::{LogIndex, NodeId, RoleKind, Round, Term};
use serde::{Deserialize, Serialize};

use crate::clock::Instant;
use raft_net::PeerReport;
use raft_replica::member::{Elections, LogStatus, Timings};

/// The version of [`Status`] in JSON. It grows when a field changes its meaning or goes away, not when a field is
/// added.
pub const STATUS_SCHEMA: u32 = 1;

/// The status of a running node. Times are in seconds. Counters count since the node started.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Status {
    /// [`STATUS_SCHEMA`].
    pub schema: u32,
    /// Grows with each change of the role, the term, the leader, the leadership or `handing_over`, and never falls.
    #[serde(default)]
    pub seq: u64,
    /// The cluster's name.
    pub cluster: String,
    /// The node.
    pub node_id: NodeId,
    /// Its process.
    pub pid: u32,
    /// The version of this crate.
    pub version: String,
    /// The address on which the node listens.
    pub listen: SocketAddr,
    /// Its role.
    #[serde(with = "raft_net::role")]
    pub role: RoleKind,
    /// Its term. The term of an active node is the fencing token.
    pub term: Term,
    /// The leader of that term, if it is known and not presumed lost. It may be lost all the same.
    pub leader: Option<NodeId>,
    /// The address of that leader.
    pub leader_address: Option<SocketAddr>,
    /// Whether this node does a leader's work now: [`Handle::serving`](crate::Handle::serving).
    pub active: bool,
    /// How long its lease lasts unless it is extended; 0 without a lease. A leader with a lease is not active while the
    /// work of an earlier leader may still run.
    pub lease_remaining_seconds: f64,
    /// The newest round of heartbeats in this term.
    pub round: Round,
    /// The node's vote in this term.
    pub voted_for: Option<NodeId>,
    /// This node's leadership. A leadership of a new term means that the previous one has ended. Not in JSON.
    #[serde(skip)]
    pub leadership: Option<Leadership>,
    /// The end of the node's latest leadership.
    #[serde(default)]
    pub lost: Option<Lost>,
    /// Whether an operator paused the node: it votes but does not campaign.
    pub paused: bool,
    /// Whether the host can do the work of a leader. If not, the node votes but does not campaign.
    #[serde(default = "yes")]
    pub fit: bool,
    /// Whether the node was asked to hand its leadership over and waits for its host to end its work: end it, then call
    /// [`Handle::hand_over`](crate::Handle::hand_over). Also while its successor receives the rest of the log.
    #[serde(default)]
    pub handing_over: bool,
    /// Whether the node is a witness: it votes but never campaigns.
    pub witness: bool,
    /// Whether the node drops every datagram in and out.
    pub isolated: bool,
    /// Whether the node has stopped. This is then its last status. Not in JSON.
    #[serde(skip)]
    pub stopped: bool,
    /// How long the node has been running.
    pub uptime_seconds: f64,
    /// The age of the counters and of `peers`, or of the whole report of a peer. In JSON, only a report has it.
    #[serde(skip)]
    pub age_seconds: f64,
    /// Datagrams sent.
    pub datagrams_sent: u64,
    /// Datagrams received, including dropped ones.
    pub datagrams_received: u64,
    /// Bytes of datagrams sent, without the headers of UDP and IP.
    pub bytes_sent: u64,
    /// Bytes of datagrams received, without the headers of UDP and IP.
    pub bytes_received: u64,
    /// Dropped datagrams and messages, by reason.
    pub dropped: BTreeMap<String, u64>,
    /// The other nodes.
    pub peers: Vec<PeerStatus>,
    /// How long the writes of the node's state took.
    pub sync_seconds: Timings,
    /// How long the turns of the node's loop took.
    #[serde(default)]
    pub loop_seconds: Timings,
    /// The number of voters, including this node.
    #[serde(default)]
    pub voters: usize,
    /// How many voters were heard within the last four election timeouts, including this node. The node needs a
    /// majority.
    #[serde(default)]
    pub voters_reachable: usize,
    /// How often the node learnt of a new leader.
    #[serde(default)]
    pub leader_changes: u64,
    /// The outcomes of its campaigns.
    #[serde(default)]
    pub elections: Elections,
    /// The program that the host runs while this node leads. `None` if it runs none, as with `raft node`.
    #[serde(default)]
    pub program: Option<ProgramStatus>,
    /// The node's log. `None` if it only elects.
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
            listen: SocketAddr::from(([0, 0, 0, 0], 0)),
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
            leader_changes: 0,
            elections: Elections::default(),
            program: None,
            log: None,
        }
    }
}

impl Status {
    /// The verdict of `/readyz`: the node knows a leader, and its log [is ready](LogStatus::is_ready) if it has one.
    pub fn is_ready(&self) -> bool {
        self.leader.is_some()
            && self
                .log
                .as_ref()
                .is_none_or(|log| log.is_ready(self.node_id))
    }

    /// Whether a watcher learns nothing new from `other`.
    pub(crate) fn is_like(&self, other: &Status) -> bool {
        let watched = |status: &Status| {
            (
                (status.role, status.term, status.leader, status.active),
                (status.leader_address, status.paused, status.handing_over),
                status.lost.clone(),
            )
        };
        watched(self) == watched(other)
    }

    /// The status as an answer of the control socket.
    pub(crate) fn to_line(&self) -> String {
        let mut answer = serde_json::to_value(self).unwrap_or_default();
        answer["ok"] = true.into();
        answer.to_string()
    }
}

/// An election that a node won.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leadership {
    /// The term: a fencing token, greater than that of any earlier leader.
    pub term: Term,
    /// Whether the previous leader handed over after all its work had ended.
    pub predecessor_stopped: bool,
    /// Whether a majority has confirmed this leader, which began its lease. The lease may be over by now: ask
    /// [`Handle::lease`](crate::Handle::lease).
    pub confirmed: bool,
    /// When work may start. Before this, work of an earlier leader may still run
    /// ([`Settings::kill_delay`](crate::Settings::kill_delay)). Usually this is the time of the election.
    pub may_start: Instant,
}

/// The end of a leadership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lost {
    /// The term of the leadership.
    pub term: Term,
    /// The reason: a [`LostReason`](raft_core::LostReason) in snake case.
    pub reason: String,
}

/// A program that the host runs while its node leads, as [`Handle::set_program`](crate::Handle::set_program) reported
/// it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProgramStatus {
    /// Its process, or `None` while it does not run.
    pub pid: Option<u32>,
    /// How long it has been running, or has not been running.
    pub since_seconds: f64,
    /// How its last run ended.
    pub last_end: Option<ProgramEnd>,
    /// The exit status of its last run if that ended by itself or was stopped; 128+N if signal N ended it.
    pub last_status: Option<u8>,
    /// How often it ended by itself, to be started again.
    pub restarts: u64,
}

/// How a run of a program ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProgramEnd {
    /// It ended by itself.
    Exited,
    /// It was asked to end: its node hands over or stops.
    Stopped,
    /// It was killed, because the lease ended.
    LeaseLost,
    /// It could not be started.
    NotStarted,
}

// Fields that were added to the first version have defaults, so that the status of an older node can be read.
fn yes() -> bool {
    true
}

/// A peer, as a node sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The peer.
    pub id: NodeId,
    /// Its configured address, or host name and port.
    pub name: String,
    /// Its address. `None` until the host name is resolved.
    pub address: Option<SocketAddr>,
    /// The time since its last authentic and fresh datagram.
    pub last_received_seconds: Option<f64>,
    /// The time since it last answered a heartbeat of this node.
    #[serde(default)]
    pub last_ack_seconds: Option<f64>,
    /// How long its answers to heartbeats of this node took.
    #[serde(default)]
    pub rtt_seconds: Timings,
    /// Its own status, from its latest answer to [`Request::AskPeers`](crate::control::Request::AskPeers). A datagram
    /// has room for some fields only; the others have their defaults.
    #[serde(default, with = "reported")]
    pub reported: Option<Status>,
}

impl From<&Status> for PeerReport {
    fn from(status: &Status) -> PeerReport {
        PeerReport {
            role: status.role,
            term: status.term,
            leader: status.leader,
            active: status.active,
            lease_remaining_seconds: match status.active {
                true => status.lease_remaining_seconds,
                false => 0.0,
            },
            paused: status.paused,
            fit: status.fit,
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

/// The JSON of a peer's status: its report, and the age of it.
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

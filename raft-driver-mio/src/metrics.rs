//! The metrics, in the Prometheus text format.

use std::fmt::{Display, Write};
use std::sync::atomic::Ordering::Relaxed;

use serde_json::{Value, json};

use crate::shared::MAX_STATUS_AGE;
use crate::status::{Condition, HealthState, TIMING_BOUNDS};
use crate::{Handle, Status};

/// Metrics that are copied from the status, as (name, label, field, help). The label determines how
/// the field is read:
/// - `peer` or `member`: from each peer or member;
/// - `dir`: from the two fields that end in `_received` and `_sent`;
/// - any other: the field is an object, whose keys become the label's values.
#[rustfmt::skip]
const FROM_STATUS: [(&str, &str, &str, &str); 14] = [
    ("paused", "", "paused", "Whether the node votes without campaigning."),
    ("uptime_seconds", "", "uptime_seconds", "How long the node has been running."),
    ("quorum_voters", "", "voters", "Number of voters, this node included."),
    ("quorum_reachable_voters", "", "voters_reachable", "Number of voters that were recently reachable."),
    ("leader_changes_total", "", "leader_changes", "How often the leader changed."),
    ("elections_total", "result", "elections", "Campaigns of the node, by result."),
    ("state_fsync_seconds", "", "sync_seconds", "Time to make the state durable."),
    ("loop_stall_seconds", "", "loop_seconds", "Duration of each iteration of the event loop."),
    ("datagrams_total", "dir", "datagrams", "Datagrams, dropped ones included."),
    ("datagram_bytes_total", "dir", "bytes", "Bytes of datagrams without IP headers."),
    ("datagrams_dropped_total", "reason", "dropped", "Dropped datagrams and messages."),
    ("peer_last_received_seconds", "peer", "last_received_seconds", "Age of the last datagram."),
    ("peer_last_ack_seconds", "peer", "last_ack_seconds", "Time since the last heartbeat response."),
    ("peer_rtt_seconds", "peer", "rtt_seconds", "Round-trip time of heartbeats."),
];

/// Likewise, for the fields of the log's status.
#[rustfmt::skip]
const FROM_LOG: [(&str, &str, &str, &str); 12] = [
    ("log_last_index", "", "last", "Last entry of the log."),
    ("log_commit_index", "", "commit", "Last committed entry that the node has stored."),
    ("log_applied_index", "", "applied", "Last entry that the state machine has applied."),
    ("log_snapshot_index", "", "snapshot", "Last entry in the newest snapshot."),
    ("log_bytes", "", "bytes", "Size of the log's files."),
    ("log_has_room", "", "has_room", "Whether the disk has free space for more entries."),
    ("log_fsync_seconds", "", "sync_seconds", "Time to make entries durable."),
    ("log_refused_total", "", "refused", "Requests that the leader rejected for lack of space."),
    ("log_lacks", "member", "lacks", "Entries by which a member lags."),
    ("log_caught_up", "member", "caught_up", "Whether a member has applied the recent commits."),
    ("active_version", "", "active_version", "Active version of the state machine."),
    ("supported_version", "", "supported_version", "Highest version of the state machine that this binary supports."),
];

/// Metrics that count the nodes in a field of the log's status, as (name, field, help).
#[rustfmt::skip]
const COUNTED_IN_LOG: [(&str, &str, &str); 3] = [
    ("missing_voters", "missing", "Number of permanent voters that have lost their vote with their disk."),
    ("unreachable_voters", "unreachable", "Number of voters that this follower does not hear, while the leader hears more."),
    ("differing_members", "differing", "Number of members whose states were found to differ."),
];

impl Handle {
    /// Returns the node's metrics in the Prometheus text format, for the content type
    /// `text/plain; version=0.0.4`. All names begin with `raft_`, so you can append your own
    /// metrics.
    ///
    /// This never blocks, because it uses the [latest](Handle::latest) status. If the node has
    /// stopped, or its event loop has hung for two seconds, `raft_loop_responsive` is 0 and most
    /// other metrics are missing.
    #[must_use]
    #[doc(alias = "prometheus")]
    pub fn metrics(&self) -> String {
        let status = self.latest();
        let max_age = MAX_STATUS_AGE + self.config().heartbeat_interval();
        let responds = !status.stopped && status.age_seconds < max_age.as_secs_f64();
        render(self, responds.then_some(&status))
    }

    /// Like [`metrics`](Handle::metrics), from a status that you have
    /// [requested](Handle::request_status). Pass `None` if the node has not responded in time.
    #[must_use]
    pub fn metrics_from(&self, status: Option<&Status>) -> String {
        render(self, status)
    }
}

/// `status` is `None` if the node's event loop does not respond.
fn render(node: &Handle, status: Option<&Status>) -> String {
    let latest = node.latest();
    let program = node.program();
    let mut text = MetricsWriter::new(node);
    let active = node.serving().is_some();
    text.value("is_leader", "Whether the node is active.", u8::from(active));
    let lease = node.lease().map_or(0.0, |(_, left)| left.as_secs_f64());
    text.value("lease_remaining_seconds", "Time left on the lease.", lease);
    let has_leader = u8::from(latest.leader.is_some());
    text.value("has_leader", "Whether the node knows a leader.", has_leader);
    text.value("term", "Term of the node.", latest.term.0);
    let restarts = program.as_ref().map_or(0, |program| program.restarts);
    let help = "How often the child process exited by itself or was unhealthy, and was scheduled for a restart.";
    text.value("child_restarts_total", help, restarts);
    if let Some(program) = program {
        let running = u8::from(program.pid.is_some());
        text.value(
            "program_running",
            "Whether the child process is running.",
            running,
        );
        let help = "Time since the child last started or exited.";
        text.value("program_since_seconds", help, program.since_seconds);
        if let Some(status) = program.last_status {
            let help = "Last exit status of the child.";
            text.value("program_last_exit_status", help, status);
        }
    }
    if let Some(health) = latest.program_health {
        let help = "Whether the child process is running and healthy.";
        text.value(
            "program_healthy",
            help,
            health.state == HealthState::Healthy,
        );
        let help = "How often a health check failed outside the start period.";
        text.value("health_check_failures_total", help, health.failures);
    }
    let calls = &node.requests().calls;
    let help = "Calls that wait for the result of a command.";
    text.value("calls_waiting", help, calls.waiting.load(Relaxed));
    let help = "Calls that timed out or were dropped before the result of their command.";
    text.value("calls_abandoned_total", help, calls.abandoned.load(Relaxed));
    let status = status.and_then(|status| serde_json::to_value(status).ok());
    let help = "Whether the node's event loop responds. If it does not, many metrics are missing.";
    text.value("loop_responsive", help, u8::from(status.is_some()));
    if let Some(status) = status {
        let version = format!(",version={}", status["version"]);
        text.family(
            "build_info",
            "Version of the node.",
            &[(version, &json!(1))],
        );
        for (name, label, field, help) in FROM_STATUS {
            text.family(name, help, &samples(&status, label, field));
        }
        render_log(&mut text, &status["log"]);
        render_conditions(&mut text, &status["conditions"]);
    }
    text.out
}

fn render_conditions(text: &mut MetricsWriter, present: &Value) {
    let values = [json!(0), json!(1)];
    let sample = |condition| {
        let name = json!(condition);
        let holds = present
            .as_array()
            .is_some_and(|names| names.contains(&name));
        (format!(",condition={name}"), &values[usize::from(holds)])
    };
    let samples = Vec::from_iter(Condition::ALL.iter().map(sample));
    text.family(
        "condition",
        "Whether the node has this lasting problem.",
        &samples,
    );
}

fn render_log(text: &mut MetricsWriter, log: &Value) {
    let is_stuck = !log["cannot_commit"].is_null();
    let help = "Whether commands sent to this node cannot be committed.";
    text.value("log_cannot_commit", help, is_stuck);
    let cannot_export = !log["cannot_export"].is_null();
    let help = "Whether this node could not export its database for another member.";
    text.value("log_cannot_export", help, cannot_export);
    let votes = samples(log, "member", "votes");
    let learners = votes.iter().filter(|(_, votes)| **votes == false).count();
    let help = "Number of members without a vote: read replicas, and nodes that are joining.";
    text.value("learners", help, learners);
    for (name, field, help) in COUNTED_IN_LOG {
        let count = log[field].as_array().map_or(0, Vec::len);
        text.value(name, help, count);
    }
    let help = "Whether this node or a peer hears a second cluster of the same name.";
    text.value("other_cluster", help, !log["other_cluster"].is_null());
    let holders = log["version_held_by"].as_array();
    let one = json!(1);
    let holders = holders.into_iter().flatten();
    let holders: Vec<_> = holders
        .map(|id| (format!(",member=\"{id}\""), &one))
        .collect();
    let help =
        "1 for each member that keeps a higher version of the state machine from becoming active.";
    text.family("version_held_by", help, &holders);
    for (name, label, field, help) in FROM_LOG {
        text.family(name, help, &samples(log, label, field));
    }
}

/// The values of a metric, each with its labels.
fn samples<'a>(status: &'a Value, label: &str, field: &str) -> Vec<(String, &'a Value)> {
    match label {
        "" => vec![(String::new(), &status[field])],
        "dir" => vec![
            (
                ",dir=\"in\"".to_owned(),
                &status[format!("{field}_received")],
            ),
            (",dir=\"out\"".to_owned(), &status[format!("{field}_sent")]),
        ],
        "peer" | "member" => {
            let nodes = status[format!("{label}s")].as_array().into_iter().flatten();
            let sample = |node: &'a Value| (format!(",{label}=\"{}\"", node["id"]), &node[field]);
            nodes.map(sample).collect()
        }
        _ => {
            let fields = status[field].as_object().into_iter().flatten();
            fields
                .map(|(key, value)| (format!(",{label}=\"{key}\""), value))
                .collect()
        }
    }
}

/// Writes an application's metrics in the format of [`Handle::metrics`], and with the same labels.
/// Append the result to those.
#[derive(Clone, Debug)]
pub struct MetricsWriter {
    out: String,
    /// The labels of every sample.
    common: String,
}

impl MetricsWriter {
    /// An empty text, whose samples name this node and its cluster.
    pub fn new(node: &Handle) -> MetricsWriter {
        let cluster = node.latest().cluster;
        let id = node.id();
        let common = format!("cluster=\"{cluster}\",node=\"{id}\"");
        let out = String::new();
        MetricsWriter { out, common }
    }

    /// Adds the metric `raft_NAME`. It is a counter if the name ends in `_total`, and otherwise a
    /// gauge. `None` leaves out its sample.
    pub fn add(&mut self, name: &str, help: &str, value: Option<u64>) {
        self.value(name, help, value);
    }

    /// The lines of all metrics that were added.
    #[must_use]
    pub fn finish(self) -> String {
        self.out
    }

    fn value(&mut self, name: &str, help: &str, value: impl Into<Value>) {
        self.family(name, help, &[(String::new(), &value.into())]);
    }

    fn family(&mut self, name: &str, help: &str, samples: &[(String, &Value)]) {
        let kind = match samples.first() {
            Some((_, Value::Object(_))) => "histogram",
            _ if name.ends_with("_total") => "counter",
            _ => "gauge",
        };
        self.write(format_args!(
            "# HELP raft_{name} {help}\n# TYPE raft_{name} {kind}\n"
        ));
        for (labels, value) in samples {
            match value {
                Value::Null => {}
                Value::Bool(value) => self.sample(name, labels, u8::from(*value)),
                Value::Object(_) => self.histogram(name, labels, value),
                value => self.sample(name, labels, value),
            }
        }
    }

    fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        // No label needs escaping: cluster names, reasons and versions have no quotes.
        let common = self.common.clone();
        self.write(format_args!("raft_{name}{{{common}{labels}}} {value}\n"));
    }

    /// Timings of the status as a histogram.
    fn histogram(&mut self, name: &str, labels: &str, timings: &Value) {
        let bucket = format!("{name}_bucket");
        for (index, bound) in TIMING_BOUNDS.iter().enumerate() {
            let labels = format!("{labels},le=\"{bound}\"");
            self.sample(&bucket, &labels, &timings["buckets"][index]);
        }
        let sum = &timings["sum"];
        let count = &timings["count"];
        self.sample(&bucket, &format!("{labels},le=\"+Inf\""), count);
        self.sample(&format!("{name}_sum"), labels, sum);
        self.sample(&format!("{name}_count"), labels, count);
    }

    fn write(&mut self, text: std::fmt::Arguments) {
        // Writing to a string cannot fail.
        let _ = self.out.write_fmt(text);
    }
}

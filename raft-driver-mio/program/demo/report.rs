//! Records the elections of a demo, for `--json`. Times are in seconds.

use std::collections::BTreeMap;

use raft_driver_mio::{Status, Timings};
use serde_json::{Value, json};

use super::args::Args;
use super::member::Result;

/// Identifies a process by its node id, and by how often that node was started before.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Process {
    pub(super) node: usize,
    pub(super) start: u32,
}

struct Leader {
    process: Process,
    elected: f64,
    confirmed: Option<f64>,
}

pub(super) struct Kill {
    pub(super) node: usize,
    pub(super) term: u64,
    pub(super) at: f64,
    pub(super) without_majority: f64,
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) began: f64,
    pub(super) kills: Vec<Kill>,
    /// The status of the latest leader, which has measured round trips and syncs.
    pub(super) status: Status,
    leaders: BTreeMap<u64, Leader>,
}

impl Report {
    /// Records a leadership. Fails if another process was leader in the same term.
    pub(super) fn leads(
        &mut self,
        process: Process,
        term: u64,
        confirmed: bool,
        at: f64,
    ) -> Result<()> {
        let leader = self.leaders.entry(term).or_insert(Leader {
            process,
            elected: at,
            confirmed: None,
        });
        if leader.process != process {
            return Err(format!("two processes were leader in term {term}").into());
        }
        leader.confirmed = leader.confirmed.or(confirmed.then_some(at));
        Ok(())
    }

    pub(super) fn is_confirmed(&self, term: u64) -> bool {
        self.leaders
            .get(&term)
            .is_some_and(|leader| leader.confirmed.is_some())
    }

    /// The first confirmed leader after `term`, with its term and the time of its confirmation.
    fn successor(&self, term: u64) -> Option<(u64, &Leader, f64)> {
        self.leaders
            .range(term + 1..)
            .find_map(|(term, leader)| Some((*term, leader, leader.confirmed?)))
    }

    pub(super) fn json(&self, args: &Args, problem: Option<String>) -> Value {
        let (mut failovers, mut gained, mut active, mut net) = (vec![], vec![], vec![], vec![]);
        for kill in &self.kills {
            let Some((term, leader, confirmed)) = self.successor(kill.term) else {
                continue;
            };
            let [to_gained, to_active] =
                [leader.elected, confirmed].map(|at| (at - kill.at).max(0.0));
            gained.push(to_gained);
            active.push(to_active);
            net.push(to_active - kill.without_majority);
            failovers.push(json!({
                "cause": "killed",
                "old_leader": kill.node,
                "old_term": kill.term,
                "new_leader": leader.process.node,
                "new_term": term,
                "to_gained_seconds": to_gained,
                "to_active_seconds": to_active,
                "without_majority_seconds": kill.without_majority,
            }));
        }
        let summary = |mut times: Vec<f64>| {
            let median = median(&mut times)?;
            Some(json!({ "median_seconds": median, "worst_seconds": times.last() }))
        };
        let leaders = self.leaders.iter().map(|(term, leader)| {
            let Process { node, start } = leader.process;
            json!({ "term": term, "node": node, "start": start, "active": leader.confirmed.is_some() })
        });
        let (seconds, implied) = self.implied(args);
        json!({
            "schema": 1,
            "ok": problem.is_none(),
            "problems": problem.as_slice(),
            "nodes": args.nodes,
            "heartbeat_seconds": args.heartbeat.as_secs_f64(),
            "election_timeout_seconds": args.election_timeout.as_secs_f64(),
            "first_leader_seconds": self.successor(0).map(|(.., at)| at - self.began),
            "failovers": failovers,
            "to_gained": summary(gained),
            "to_active": summary(active),
            "implied": implied,
            "ratio": median(&mut net).map(|median| median / seconds),
            "leaders": leaders.collect::<Value>(),
        })
    }

    /// The average failover time that the timeouts, the network and the disk predict, and its components.
    fn implied(&self, args: &Args) -> (f64, Value) {
        let (t, heartbeat) = (
            args.election_timeout.as_secs_f64(),
            args.heartbeat.as_secs_f64(),
        );
        let mean = |timings: &Timings| timings.sum / timings.count.max(1) as f64;
        let round_trip = self
            .status
            .peers
            .first()
            .map_or(0.0, |peer| mean(&peer.rtt_seconds));
        let sync = mean(&self.status.sync_seconds);
        // Each of k candidates waits for T plus a random fraction of T, and the smallest fraction averages T / (k + 1). The survivors'
        // timers started at the last heartbeat. With one or two members, the killed one is restarted and is a candidate too.
        let (timers, steps) = match args.nodes {
            1 => (t + t / 2.0, 1.0),
            2 => (t + t / 3.0 - heartbeat / 4.0, 2.0),
            nodes => (t + t / f64::from(nodes) - heartbeat / 2.0, 2.0),
        };
        let seconds = timers + steps * (round_trip + sync);
        let parts = json!({
            "seconds": seconds,
            "timers_seconds": timers,
            "round_trip_seconds": round_trip,
            "sync_seconds": sync,
        });
        (seconds, parts)
    }
}

/// Sorts the times, and returns their median.
fn median(times: &mut [f64]) -> Option<f64> {
    times.sort_by(f64::total_cmp);
    let lower = times.len().checked_sub(1)? / 2;
    Some((times[lower] + times[times.len() / 2]) / 2.0)
}

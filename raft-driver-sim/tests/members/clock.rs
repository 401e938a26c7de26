//! The cluster's time survives leader changes and restarts, never runs ahead, and costs few
//! entries.

use std::time::Duration;

use raft_core::NodeId;
use raft_core::state::State;
use raft_driver_sim::cluster::{Cluster, Crash, Setup};
use raft_replica::member::Admin;
use raft_replica::{At, StateMachine};
use serde::{Deserialize, Serialize};

use super::helpers::{T, TIMEOUT, VOTERS, others};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Default, Serialize, Deserialize)]
struct Timer(Option<Duration>);

impl StateMachine for Timer {
    /// Sets the timer to ring after this time.
    type Command = Option<Duration>;
    /// The cluster's time.
    type Answer = Duration;

    fn apply(&mut self, delay: Option<Duration>, at: &At) -> Duration {
        let running = self.0.filter(|due| *due > at.time);
        self.0 = delay.map(|delay| at.time + delay).or(running);
        at.time
    }

    fn alarm(&self) -> Option<(Duration, Option<Duration>)> {
        Some((self.0?, None))
    }
}

struct Clocked {
    cluster: Cluster<'static, Timer>,
    /// The simulated time and the cluster's time of the latest command.
    latest: (Duration, Duration),
}

impl Clocked {
    fn new(setup: &Setup, alarm: Option<Duration>) -> Clocked {
        let cluster = Cluster::new(setup, 1, |_| Timer::default(), None).unwrap();
        let mut clocked = Clocked {
            cluster,
            latest: Default::default(),
        };
        clocked.run(10 * setup.options.election_timeout);
        clocked.lost_after(alarm);
        clocked
    }

    fn run(&mut self, time: Duration) {
        self.cluster.run_for(time).unwrap();
    }

    fn leader(&mut self) -> NodeId {
        self.cluster.elect(MINUTE).unwrap()
    }

    /// By how much the cluster's time has fallen behind since the previous command.
    #[track_caller]
    fn lost_after(&mut self, command: Option<Duration>) -> Duration {
        let leader = self.leader();
        let time = self
            .cluster
            .call(leader, &command, TIMEOUT)
            .unwrap()
            .unwrap();
        let now = self.cluster.now().since(Default::default());
        let before = std::mem::replace(&mut self.latest, (now, time));
        // The previous result has taken a moment to arrive.
        assert!(
            time - before.1 <= now - before.0 + T / 10,
            "the time has run ahead"
        );
        (now - before.0).saturating_sub(time - before.1)
    }

    /// The same, without the time that it takes from now until a leader has committed a command.
    #[track_caller]
    fn lost_beside_the_outage(&mut self) -> Duration {
        let began = self.cluster.now();
        self.lost_after(None)
            .saturating_sub(self.cluster.now().since(began))
    }

    fn restart(&mut self, node: NodeId) {
        self.cluster.crash(node, Crash::PowerCut);
        self.cluster.start(node);
    }

    fn entries_in(&mut self, time: Duration) -> u64 {
        let last = |test: &Clocked| {
            test.cluster
                .member(VOTERS[0])
                .unwrap()
                .member()
                .state()
                .last_log()
                .index
                .0
        };
        // The members first release their results.
        self.run(10 * T);
        let before = last(self);
        self.run(time);
        last(self) - before
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_transfer_loses_at_most_half_a_second_even_if_heartbeats_are_rare_in_ci() {
    for heartbeat in [T / 5, 3 * SECOND] {
        let mut setup = Setup::default();
        setup.options.heartbeat_interval = heartbeat;
        setup.options.election_timeout = 5 * heartbeat;
        let mut clocked = Clocked::new(&setup, None);
        for idle in [10_000, 11_300, 14_900].map(Duration::from_millis) {
            clocked.run(idle);
            let leader = clocked.leader();
            clocked.cluster.admin(leader, Admin::Transfer(None));
            // The old leader resigns at once, and its work then gets time to stop.
            let resigned = clocked.cluster.now();
            clocked.run(heartbeat / 2);
            assert_ne!(clocked.leader(), leader);
            let outage = clocked.cluster.now().since(resigned);
            let lost = clocked.lost_after(None).saturating_sub(outage);
            assert!(
                lost <= SECOND / 2,
                "{lost:?} with {heartbeat:?} after {idle:?}"
            );
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_follower_that_was_cut_off_learns_the_time_from_its_voters_in_ci() {
    let mut clocked = Clocked::new(&Setup::default(), None);
    clocked.run(10 * T);
    let leader = clocked.leader();
    let [stale, informed] = others(leader);
    clocked.cluster.partition(&[stale]);
    clocked.cluster.admin(informed, Admin::SetPaused(true));
    clocked.run(MINUTE);
    clocked.cluster.crash(leader, Crash::Kill);
    clocked.cluster.partition(&[]);
    assert!(clocked.lost_beside_the_outage() <= SECOND / 2);
    assert_eq!(clocked.leader(), stale);
}

#[test]
fn the_time_stops_without_a_leader() {
    let mut clocked = Clocked::new(&Setup::default(), None);
    let leader = clocked.leader();
    clocked.cluster.crash(leader, Crash::Kill);
    clocked.cluster.partition(&[others(leader)[0]]);
    clocked.run(MINUTE);
    clocked.cluster.partition(&[]);
    assert!(clocked.lost_after(None) >= MINUTE);
}

/// The other two nodes forget a minute, and then commit a command. Continuing from the third one's
/// time would end its timer early.
#[test]
fn a_time_from_before_the_last_command_is_ignored_although_it_is_later() {
    let mut clocked = Clocked::new(&Setup::default(), None);
    clocked.run(MINUTE);
    let leader = clocked.leader();
    let [informed, other] = others(leader);
    clocked.cluster.partition(&[informed]);
    [leader, other]
        .into_iter()
        .for_each(|node| clocked.restart(node));
    assert!(clocked.lost_after(None) > MINUTE / 2);
    clocked.run(T);
    clocked.cluster.crash(leader, Crash::Kill);
    clocked.restart(other);
    clocked.cluster.partition(&[]);
    clocked.lost_after(None);
}

fn state<'a>(cluster: &'a Cluster<'_, Timer>, node: NodeId) -> &'a State {
    cluster.member(node).unwrap().member().state()
}

#[track_caller]
fn until(cluster: &mut Cluster<'_, Timer>, holds: impl Fn(&Cluster<'_, Timer>) -> bool) {
    assert!(cluster.run_until(MINUTE, |cluster| holds(cluster)).unwrap());
}

/// A leader that has forgotten a minute stores a request alone. The next one remembers it, and
/// crashes before its first commit. If the first one returned and continued from that time, a lock
/// in its request would expire at once.
#[test]
fn a_leader_without_a_commit_does_not_spread_its_time() {
    let leads = |cluster: &Cluster<'_, Timer>, node| cluster.view(node).unwrap().tenure.is_some();
    let mut clocked = Clocked::new(&Setup::default(), None);
    clocked.run(MINUTE);
    let forgetful = clocked.leader();
    let [voter, informed] = others(forgetful);
    clocked.cluster.partition(&[informed]);
    clocked.restart(forgetful);
    clocked.restart(voter);
    let cluster = &mut clocked.cluster;
    cluster.admin(voter, Admin::SetPaused(true));
    let shared = state(cluster, voter).last_log();

    until(cluster, |cluster| {
        state(cluster, voter).current_term() > shared.term
    });
    cluster.set_cut(forgetful, voter, true);
    until(cluster, |cluster| leads(cluster, forgetful));
    cluster.run_for(2 * T).unwrap();
    let stored = state(cluster, forgetful).last_log().index.0 - shared.index.0;
    assert!(stored > 1, "its request for a session is not in its log");

    // Only a heartbeat of the second leader reaches the voter, which must not stand in for it.
    clocked.restart(voter);
    let cluster = &mut clocked.cluster;
    cluster.admin(voter, Admin::SetPaused(true));
    cluster.partition(&[forgetful]);
    until(cluster, |cluster| leads(cluster, informed));
    cluster.disconnect(voter, informed);
    until(cluster, |cluster| {
        state(cluster, voter).leader() == Some(informed)
    });
    cluster.crash(informed, Crash::Kill);
    cluster.partition(&[informed]);
    assert_eq!(state(cluster, voter).last_log(), shared);

    until(cluster, |cluster| leads(cluster, forgetful));
    let time = cluster.call(forgetful, &None, TIMEOUT).unwrap().unwrap();
    assert!(time < MINUTE, "the time has jumped to {time:?}");
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_restart_of_all_nodes_delays_an_alarm_by_little_in_ci() {
    for (alarm, idle) in [(10, 6), (200, 37), (3_600, 170), (2_600_000, 175)] {
        let alarm = alarm * SECOND;
        let idle = idle * SECOND;
        let mut clocked = Clocked::new(&Setup::default(), Some(alarm));
        clocked.run(idle);
        VOTERS.into_iter().for_each(|node| clocked.restart(node));
        let lost = clocked.lost_beside_the_outage();
        let limit = (alarm - idle) / 16;
        assert!(
            lost <= limit.clamp(SECOND / 2, 2 * MINUTE),
            "{lost:?} of {alarm:?}"
        );
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn an_idle_cluster_writes_only_for_an_alarm_and_rarely_in_ci() {
    let entries = |alarm| Clocked::new(&Setup::default(), alarm).entries_in(4 * MINUTE);
    assert_eq!(entries(None), 0);
    assert!((2..=4).contains(&entries(Some(60 * MINUTE))));
}

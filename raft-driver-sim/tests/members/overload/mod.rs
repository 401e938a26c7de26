//! An overload ends when its cause does, and clients that time out cause no extra work.
//!
//! The swarm has only three pending commands on each member. So this test has clients that arrive
//! at half the capacity, however slow the results are. It combines a failover, a slow command, slow
//! disks, a slow link and a tenfold burst with clients on the leader, on a follower and on all
//! members, and with equal and mixed timeouts. The log must stay below twice the submitted bytes.
//! With three attempts, no call may time out later than 15 s after the trigger has ended. Further
//! rows have a link that stays saturated, syncs of 300 ms, and timeouts from 0.1 to 3.3 s. Each row
//! also runs with commands that keep their order. At least 0.9 as many clients must be served as
//! with those.

mod clients;

use std::time::Duration;

use raft_replica::files::Dir;
use raft_replica::member::Admin;

use super::helpers::{Nodes, T, VOTERS, bootstrap_with, leader, others, write};
use clients::{CAPACITY, COMMAND_BYTES, Clients, LONGEST_TIMEOUT, SECOND};

/// The log grows by at most this multiple of the bytes that clients have submitted.
const MAX_LOG_GROWTH: u64 = 2;
/// The service has returned once no call fails for this many seconds. That is longer than any
/// impatient client waits.
const QUIET_SECONDS: u32 = 4;
const USUAL_RATE: u32 = CAPACITY / 2;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Trigger {
    Failover,
    SlowCommand,
    SlowDisks,
    SlowLink,
    Burst,
    /// The disks become as slow as for [`Calls::Slow`], and stay so.
    LastingSlowDisks,
    /// The leader's link carries only a part of the load, and stays so.
    SaturatedLink,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Calls {
    /// The state machine is the bottleneck.
    Quick,
    /// It is nearly idle, but each sync takes [`SLOW_SYNC`].
    Slow,
}

/// In bytes per second. It carries a third of the usual rate to both followers.
const SATURATED_LINK: u64 = 35_000;
const SLOW_SYNC: Duration = Duration::from_millis(300);
/// Rows with and without the protection are compared over their trigger and this many further
/// seconds.
const COMPARED_SECONDS: u32 = 20;

#[derive(Clone, Copy, Debug)]
enum Place {
    Leader,
    Follower,
    AllMembers,
}

#[derive(Clone, Copy, Debug)]
struct Policy {
    newest_first: bool,
    retries: u32,
    /// For how many seconds after the end of the trigger calls may still fail.
    recovery: Option<u32>,
}

/// The clients of a burst keep retrying for up to 9 s.
const NEWEST_FIRST: Policy = Policy {
    newest_first: true,
    retries: 2,
    recovery: Some(15),
};
const NO_RETRIES: Policy = Policy {
    newest_first: false,
    retries: 0,
    recovery: Some(30),
};
const UNPROTECTED: Policy = Policy {
    newest_first: false,
    retries: 2,
    recovery: None,
};

const TRIGGERS: [Trigger; 5] = [
    Trigger::Failover,
    Trigger::SlowCommand,
    Trigger::SlowDisks,
    Trigger::SlowLink,
    Trigger::Burst,
];
const PLACES: [Place; 3] = [Place::Leader, Place::Follower, Place::AllMembers];
const EQUAL: &[Duration] = &[SECOND];
const MIXED: &[Duration] = &[
    Duration::from_millis(300),
    SECOND,
    SECOND,
    Duration::from_secs(3),
];
/// What is left of a deadline: from 0.1 to 3.3 s, in no order.
const SPREAD: &[Duration] = &{
    let mut all = [Duration::ZERO; 17];
    let mut at = 0;
    while at < all.len() {
        all[at] = Duration::from_millis(100 + 200 * (at * 7 % all.len()) as u64);
        at += 1;
    }
    all
};

struct Service {
    cluster: Nodes,
    clients: Clients,
    calls: Calls,
}

impl Service {
    fn new(place: Place, timeouts: &'static [Duration], policy: Policy) -> Service {
        Service::with_calls(Calls::Quick, place, timeouts, policy)
    }

    fn with_calls(
        calls: Calls,
        place: Place,
        timeouts: &'static [Duration],
        policy: Policy,
    ) -> Service {
        let mut cluster = bootstrap_with(|_| ());
        let nodes = match (place, leader(&mut cluster).0) {
            (Place::Leader, leader) => vec![leader],
            (Place::Follower, leader) => vec![others(leader)[0]],
            (Place::AllMembers, _) => VOTERS.to_vec(),
        };
        let mut clients = Clients::new(nodes, timeouts, policy.retries);
        clients.keep_order = !policy.newest_first;
        let mut service = Service {
            cluster,
            clients,
            calls,
        };
        service.set_calls(calls);
        for node in VOTERS {
            write(&mut service.cluster, node);
        }
        service
    }

    fn set_calls(&mut self, calls: Calls) {
        self.calls = calls;
        let (capacity, sync_time) = match calls {
            Calls::Quick => (CAPACITY, Duration::ZERO),
            Calls::Slow => (100 * CAPACITY, SLOW_SYNC),
        };
        self.set_capacity(capacity);
        self.set_sync_time(sync_time);
    }

    fn set_capacity(&mut self, commands_per_second: u32) {
        for node in VOTERS {
            let per_byte = SECOND / commands_per_second / COMMAND_BYTES as u32;
            self.cluster.set_apply_time(node, per_byte);
        }
    }

    fn offer(&mut self, rate: u32, seconds: u32) -> u32 {
        self.clients.offer(&mut self.cluster, rate, seconds)
    }

    fn set_sync_time(&mut self, time: Duration) {
        for node in VOTERS {
            self.cluster.set_sync_time(node, time..=time);
        }
    }

    /// Cuts the clients' member off, and then returns the longest timeout that still expires after
    /// another 10 s.
    fn failures_after_outage(&mut self, rate: u32, seconds: u32) -> Option<Duration> {
        self.cluster.partition(&self.clients.nodes);
        self.offer(rate, seconds);
        self.cluster.partition(&[]);
        self.offer(rate, 10);
        self.clients.failures.clear();
        self.offer(rate, 10);
        self.clients.failures.iter().copied().max()
    }

    /// Returns when the trigger has ended.
    fn suffer(&mut self, trigger: Trigger) {
        let leader = self.cluster.leader().unwrap();
        let three_seconds_of_work = 3 * CAPACITY as usize * COMMAND_BYTES;
        match trigger {
            Trigger::Failover => {
                // The election is delayed, so that it outlasts the timeouts.
                let [a, b] = others(leader);
                self.cluster.partition(&[leader]);
                for is_cut in [true, false] {
                    self.cluster.set_cut(a, b, is_cut);
                    self.offer(USUAL_RATE, 2);
                }
                self.cluster.partition(&[]);
            }
            Trigger::SlowCommand => {
                self.set_capacity(CAPACITY);
                self.clients
                    .call_patiently(&mut self.cluster, three_seconds_of_work);
                self.offer(USUAL_RATE, 3);
            }
            Trigger::SlowDisks => {
                self.set_sync_time(3 * T / 2);
                self.offer(USUAL_RATE, 10);
            }
            Trigger::SlowLink => {
                self.cluster.set_bandwidth(leader, 40_000);
                self.clients
                    .call_patiently(&mut self.cluster, three_seconds_of_work / 3);
                self.offer(USUAL_RATE, 10);
                self.cluster.set_bandwidth(leader, 125_000_000);
            }
            Trigger::Burst => _ = self.offer(10 * CAPACITY, 10),
            Trigger::LastingSlowDisks => self.calls = Calls::Slow,
            Trigger::SaturatedLink => self.cluster.set_bandwidth(leader, SATURATED_LINK),
        }
        self.set_calls(self.calls);
    }

    /// After how many seconds the last call has failed. `None` if that takes longer than `limit`.
    fn recovery(&mut self, rate: u32, limit: u32) -> Option<u32> {
        let mut last_failure = 0;
        for second in 1..=limit + QUIET_SECONDS {
            self.clients.failures.clear();
            self.offer(rate, 1);
            if !self.clients.failures.is_empty() {
                last_failure = second;
            } else if second == last_failure + QUIET_SECONDS {
                return Some(last_failure);
            }
        }
        None
    }

    /// No run is long enough for a compaction. The files end with zeros that are written in
    /// advance.
    fn log_bytes(&self) -> u64 {
        let disk = self.cluster.disk(self.cluster.leader().unwrap());
        let used = |(name, length): (String, u64)| {
            let mut bytes = vec![0; length as usize];
            disk.open(&name).unwrap().read_at(0, &mut bytes).unwrap();
            bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) as u64
        };
        disk.files("log/").into_iter().map(used).sum()
    }
}

type Row = (Trigger, Place, &'static [Duration], Calls);

/// Returns how many clients were served.
fn check(row: Row, policy: Policy) -> u32 {
    let (trigger, place, timeouts, calls) = row;
    let mut service = Service::with_calls(calls, place, timeouts, policy);
    service.offer(USUAL_RATE, 1);
    // The shortest of the spread timeouts expire without an overload too.
    let must_recover = policy
        .recovery
        .filter(|_| timeouts != SPREAD && trigger != Trigger::SaturatedLink);
    assert!(service.clients.failures.is_empty() || timeouts == SPREAD);
    service.suffer(trigger);
    service.clients.failures.clear();
    let mut last_failure = 0;
    let mut second = 0;
    let mut served = 0;
    while second < COMPARED_SECONDS
        || must_recover.is_some() && second < last_failure + QUIET_SECONDS
    {
        second += 1;
        service.offer(USUAL_RATE, 1);
        if !std::mem::take(&mut service.clients.failures).is_empty() {
            last_failure = second;
        }
        let is_late = must_recover.is_some_and(|limit| last_failure > limit);
        assert!(!is_late, "{row:?}, {policy:?}: no recovery");
        if second == COMPARED_SECONDS {
            served = service.clients.served;
        }
    }
    let logged = service.log_bytes();
    let submitted = service.clients.submitted_bytes;
    let text = format!("{row:?}, {policy:?}: {logged} of {submitted} bytes");
    assert!(logged <= MAX_LOG_GROWTH * submitted, "{text}");
    served
}

/// Runs a row with the protection and without, and describes it if the protection has done harm.
fn harm(row: Row, with: Policy, without: Policy) -> Option<String> {
    let [with, without] = [with, without].map(|policy| check(row, policy));
    let text = format!("{row:?}: {with} clients are served with the protection, {without} without");
    println!("{text}");
    (10 * with < 9 * without).then_some(text)
}

fn assert_no_harm(triggers: &[Trigger], timeouts: &'static [Duration], calls: Calls) {
    let without_retries = Policy {
        newest_first: true,
        ..NO_RETRIES
    };
    let mut harmed = Vec::new();
    for (trigger, place) in triggers.iter().flat_map(|a| PLACES.map(|b| (*a, b))) {
        let row = (trigger, place, timeouts, calls);
        harmed.extend(harm(row, NEWEST_FIRST, UNPROTECTED));
        harmed.extend(harm(row, without_retries, NO_RETRIES));
    }
    assert_eq!(harmed, [""; 0]);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn every_overload_ends_with_its_trigger_and_the_log_stays_in_proportion_in_ci() {
    assert_no_harm(&TRIGGERS, EQUAL, Calls::Quick);
    assert_no_harm(&TRIGGERS, MIXED, Calls::Quick);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn newest_first_does_no_harm_with_slow_calls_and_spread_timeouts_in_ci() {
    assert_no_harm(&TRIGGERS, SPREAD, Calls::Slow);
    assert_no_harm(&[Trigger::LastingSlowDisks], SPREAD, Calls::Quick);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn newest_first_does_no_harm_on_a_saturated_link_in_ci() {
    for timeouts in [EQUAL, MIXED, SPREAD] {
        assert_no_harm(&[Trigger::SaturatedLink], timeouts, Calls::Quick);
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn newest_first_does_not_throttle_an_idle_cluster_after_a_slow_command_in_ci() {
    let row = (Trigger::SlowCommand, Place::Follower, SPREAD, Calls::Slow);
    assert_eq!(harm(row, NEWEST_FIRST, UNPROTECTED), None);
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn retries_sustain_an_overload_unless_the_newest_commands_go_first_in_ci() {
    for policy in [NEWEST_FIRST, UNPROTECTED] {
        let mut service = Service::new(Place::Follower, EQUAL, policy);
        service.suffer(Trigger::SlowCommand);
        let recovery = service.recovery(USUAL_RATE, 10);
        assert_eq!(recovery.is_some(), policy.newest_first);
    }
}

/// Offers `load` times the capacity.
fn assert_capacity_is_used(load: u32, retries: u32, place: Place, timeouts: &'static [Duration]) {
    let policy = Policy {
        retries,
        ..NEWEST_FIRST
    };
    let mut service = Service::new(place, timeouts, policy);
    service.offer(load * CAPACITY, 10);
    let served = service.offer(load * CAPACITY, 25);
    let row = format!("{load} times the capacity, {place:?}, {timeouts:?}: {served} per second");
    println!("{row}");
    let percent = if timeouts == EQUAL { 75 } else { 50 };
    assert!(served >= CAPACITY * percent / 100, "{row}");
    assert!(
        !service.clients.failures.contains(&LONGEST_TIMEOUT),
        "{row}"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn most_of_the_capacity_serves_clients_that_still_wait_and_all_patient_ones_in_ci() {
    for (load, retries) in [(2, 2), (10, 0)] {
        for (place, timeouts) in PLACES
            .into_iter()
            .flat_map(|place| [(place, EQUAL), (place, MIXED)])
        {
            assert_capacity_is_used(load, retries, place, timeouts);
        }
    }
}

/// Without a precaution, the log would hold the work of many timeouts before the first one expires.
#[test]
fn a_sudden_burst_on_all_members_is_served_from_its_first_seconds() {
    const TIMEOUTS: &[Duration] = &[Duration::from_millis(1_500)];
    for changes_leader in [false, true] {
        let mut service = Service::new(Place::AllMembers, TIMEOUTS, NEWEST_FIRST);
        let capacity = 5 * CAPACITY / 2;
        service.set_capacity(capacity);
        service.offer(5 * capacity, 1);
        if changes_leader {
            let leader = service.cluster.leader().unwrap();
            service.cluster.admin(leader, Admin::Transfer(None));
        }
        service.offer(5 * capacity, 3);
        let served = service.offer(5 * capacity, 4);
        assert!(served >= capacity / 2, "{changes_leader}: {served}");
    }
}

/// A member that took this queue for a slow network would keep its window open, and most results
/// would come too late.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_queue_of_other_members_commands_does_not_count_as_a_round_trip_in_ci() {
    assert_capacity_is_used(2, 2, Place::AllMembers, EQUAL);
}

/// Here a request takes a third of the timeout however small it is, and the load needs hundreds of
/// commands in flight.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_window_opens_again_on_disks_that_stay_slow_in_ci() {
    let mut service = Service::new(Place::Follower, EQUAL, NEWEST_FIRST);
    for node in VOTERS {
        service.cluster.set_apply_time(node, Duration::ZERO);
    }
    service.set_sync_time(3 * T / 2);
    service.offer(5 * CAPACITY, 5);
    service.set_sync_time(SECOND * 3 / 20);
    assert!(service.recovery(5 * CAPACITY, 10).is_some());
    let leader = service.cluster.leader().unwrap();
    service.cluster.admin(leader, Admin::Transfer(None));
    assert!(service.recovery(5 * CAPACITY, 10).is_some());
    assert_ne!(service.cluster.leader(), Some(leader));
}

#[test]
fn patient_clients_that_have_timed_out_in_an_outage_are_served_in_the_overload_after_it() {
    const TIMEOUTS: &[Duration] = &[SECOND, SECOND, SECOND, Duration::from_secs(5)];
    let mut service = Service::new(
        Place::Follower,
        TIMEOUTS,
        Policy {
            retries: 0,
            ..NEWEST_FIRST
        },
    );
    assert_eq!(service.failures_after_outage(2 * CAPACITY, 7), Some(SECOND));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn clients_that_leave_before_any_result_can_arrive_make_no_others_fail_in_ci() {
    const HOPELESS: Duration = Duration::from_millis(100);
    let mut service = Service::new(Place::Follower, &[HOPELESS, SECOND, SECOND], NEWEST_FIRST);
    for node in VOTERS {
        service.cluster.set_apply_time(node, Duration::ZERO);
    }
    service.set_sync_time(HOPELESS);
    service.offer(CAPACITY, 10);
    assert_eq!(service.clients.failures.iter().max(), Some(&HOPELESS));
    assert_eq!(service.failures_after_outage(CAPACITY, 3), Some(HOPELESS));
}

/// In both cases a request is slow because it queues, so the window must still shrink.
#[test]
#[ignore = "slow: .ci/run runs it"]
fn clients_are_served_if_each_command_is_costly_or_a_link_is_saturated_in_ci() {
    const LOWER_CAPACITY: u32 = USUAL_RATE / 2;
    for (place, is_link) in PLACES
        .into_iter()
        .flat_map(|place| [(place, false), (place, true)])
    {
        let mut service = Service::new(place, EQUAL, NEWEST_FIRST);
        let leader = service.cluster.leader().unwrap();
        if is_link {
            service.cluster.set_bandwidth(leader, SATURATED_LINK);
        } else {
            service.set_capacity(LOWER_CAPACITY);
        }
        service.offer(USUAL_RATE, 10);
        let served = service.offer(USUAL_RATE, 10);
        // The commit time includes the link's queue, so the window shrinks later. Without the
        // protection, nobody is served.
        let least = LOWER_CAPACITY / if is_link { 4 } else { 2 };
        assert!(served >= least, "{place:?}, {is_link}: {served}");
    }
}

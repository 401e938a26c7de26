//! Sets up the cluster for a test, runs its steps and collects the outcome.

use super::harness::Harness;
use super::recorder::Recorder;
use super::{
    Lab, Network, Outcome, Part, TEST_TIME_LIMIT, Test, agreement, elections, persistence, service,
    snapshots,
};
use crate::time::Time;
use crate::world::{Observer, World};

pub(super) fn run<O: Observer>(lab: &Lab, test: Test, seed: u64, mut observer: O) -> (Outcome, O) {
    let (outcome, observer) = match test.part() {
        Part::Service => (service::run(lab, test, seed, Some(&mut observer)), observer),
        _ => run_cores(lab, test, seed, observer),
    };
    (in_time(outcome), observer)
}

/// Runs a test without an observer. This is faster in Lab 4, where members then produce no trace.
pub(super) fn run_unobserved(lab: &Lab, test: Test, seed: u64) -> Outcome {
    match test.part() {
        Part::Service => in_time(service::run(lab, test, seed, None)),
        _ => run(lab, test, seed, ()).0,
    }
}

fn in_time(mut outcome: Outcome) -> Outcome {
    if outcome.time > TEST_TIME_LIMIT {
        outcome
            .failure
            .get_or_insert(format!("the test took longer than {TEST_TIME_LIMIT:?}"));
    }
    outcome
}

fn run_cores<O: Observer>(lab: &Lab, test: Test, seed: u64, observer: O) -> (Outcome, O) {
    let settings = lab.settings(test, seed);
    let world = World::observed(&settings, seed, (Recorder::default(), observer))
        .expect("the lab's setting is valid");
    let mut harness = Harness::new(world, lab.network_of(test));
    let ended = steps(test, &mut harness);
    let time = harness.world.now().since(Time::default());
    let terms = harness.world.highest_term().0;
    let outcome = Outcome {
        test,
        seed,
        rpcs: harness.rpcs(),
        bytes: harness.bytes(),
        commits: harness.applied().len() as u64,
        failure: ended.err().or(harness.failure),
        time,
        peers: test.peers(),
        terms,
        leaders_lost: harness.leaders_lost,
        excess_terms: terms.saturating_sub(1 + harness.leaders_lost),
        to_leader: harness.to_leader,
    };
    (outcome, harness.world.into_observer().1)
}

fn steps<O: Observer>(test: Test, lab: &mut Harness<O>) -> Result<(), String> {
    match test {
        Test::Initial => elections::initial_election(lab),
        Test::Reelection => elections::reelection(lab),
        Test::Many => elections::many_elections(lab),
        Test::BasicAgree => agreement::basic_agree(lab),
        Test::RpcBytes => agreement::rpc_bytes(lab),
        Test::FollowerFailure => agreement::follower_failure(lab),
        Test::LeaderFailure => agreement::leader_failure(lab),
        Test::FailAgree => agreement::fail_agree(lab),
        Test::FailNoAgree => agreement::fail_no_agree(lab),
        Test::ConcurrentStarts => agreement::concurrent_starts(lab),
        Test::Rejoin => agreement::rejoin(lab),
        Test::Backup => agreement::backup(lab),
        Test::Count => agreement::count(lab),
        Test::Persist1 => persistence::persist1(lab),
        Test::Persist2 => persistence::persist2(lab),
        Test::Persist3 => persistence::persist3(lab),
        Test::Figure8 => persistence::figure8(lab, Network::Reliable),
        Test::UnreliableAgree => persistence::unreliable_agree(lab),
        Test::Figure8Unreliable => persistence::figure8(lab, Network::Unreliable),
        Test::ReliableChurn | Test::UnreliableChurn => persistence::churn(lab),
        Test::SnapshotBasic => snapshots::snapshots(lab, None),
        Test::SnapshotInstall | Test::SnapshotInstallUnreliable => {
            snapshots::snapshots(lab, Some(Harness::disconnect))
        }
        Test::SnapshotInstallCrash | Test::SnapshotInstallUnCrash => {
            snapshots::snapshots(lab, Some(Harness::crash))
        }
        Test::SnapshotAllCrash => snapshots::all_crash(lab),
        Test::SnapshotInit => snapshots::init(lab),
        _ => Err("a test of Lab 4".to_owned()),
    }
}

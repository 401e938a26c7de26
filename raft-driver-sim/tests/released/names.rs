//! Tests that deprecated Rust names and scenario keywords keep working.
#![expect(deprecated, reason = "these names are under test")]

use std::time::Duration;

use raft_core::{LogIndex, LogPosition, MessageKind, NodeId, Protocol, Term};
use raft_driver_sim::explore::{self, BoundsError, Progress, ReplayError};
use raft_driver_sim::lab3a::{Comparison, Failure, Lab, Test, Variant};
use raft_driver_sim::pathologies::{self, Best, Outcome, Pathology, Table, UnknownRow};
use raft_driver_sim::scenario::{Deed, Scenario, Who};
use raft_driver_sim::swarm::{self, Calm, Swarm};
use raft_driver_sim::timeline::{Recorder, Recording, Reign, Timeline, What, header_of};
use raft_driver_sim::{Fault, Happening, Observer, Postponing, Settings, Time, World, is_request};

fn recorded(script: &str) -> Recording {
    let text = format!("title = 'x'\nduration = '3s'\nscript = [{script}]");
    Scenario::parse(&text).expect("a scenario").record(1, "")
}

#[test]
fn a_script_has_its_former_words() {
    assert_eq!(
        recorded("'0s keep all', '1s let 2'"),
        recorded("'0s forbid-campaigns all', '1s allow-campaigns 2'")
    );
    // The cluster is in term 1 by then, which is the term that `log 1 7` would use.
    let end = LogPosition {
        term: Term(0),
        index: LogIndex(7),
    };
    let records = recorded("'2.5s log 1 0.7'").records;
    let set = records
        .iter()
        .find(|record| record.what == What::Fault(Fault::LogTail(end)));
    assert_eq!(set.map(|record| record.node), Some(NodeId(1)));
}

#[test]
fn a_world_has_its_former_names() {
    let settings = Settings {
        postponing: Postponing::On,
        ..Settings::default()
    };
    let mut world = World::new(&settings, 1).expect("a world");
    world
        .node_ids()
        .for_each(|node| world.keep_from_campaigning(node));
    world.let_campaign(NodeId(2));
    world.run_for(Duration::from_secs(2)).expect("no violation");
    assert_eq!(world.agreed_leader(), Some(NodeId(2)));
    assert!((1..=world.stats().requests()).contains(&world.stats().responses_delivered()));
    let crash: Deed = "crash leader".parse().expect("a fault");
    crash.perform(&mut world);
    assert!(world.state(NodeId(2)).is_none());
    world.calm(&settings);
    assert!(world.state(NodeId(2)).is_some());
    assert_eq!("2".parse(), Ok(Who::Node(NodeId(2))));
    assert!(is_request(MessageKind::RequestVote));
}

#[test]
fn a_recording_has_its_former_names() {
    let mut recorder = Recorder::default();
    let start = Time::default();
    recorder.observe(start, NodeId(0), Happening::Fault(Fault::Crash));
    recorder.note(start, "a note".to_owned());
    let recording = recorder.finish(header_of(&Settings::default(), 1), start);
    assert_eq!(recording.header.notes, [(0, "a note".to_owned())]);
    let _: &[Reign] = &Timeline::new(&recording).lanes[0].roles;
    let mut file = Vec::new();
    recording.write(&mut file).expect("writing to memory");
    assert_eq!(Recording::read(&*file), Ok(recording));
    let line = |file: &[u8]| Recording::read(file).expect_err("not one trace").line();
    assert_eq!((line(&file.repeat(2)), line(b"text")), (None, Some(1)));
}

#[test]
fn the_lab_and_the_bad_networks_have_their_former_names() {
    let failure: Option<Failure> = Lab::default().run(Test::Initial, 1).failure;
    assert_eq!(failure, None);
    let comparison = Comparison::run(&[Test::Initial], [1]);
    let terms = |variant| comparison.row(Test::Initial, variant).expect("a row").terms;
    assert_eq!(
        [Variant::Standard, Variant::DocumentWithout].map(terms),
        [1.0, 22.0]
    );
    let found: Result<Pathology, UnknownRow> = Pathology::find("S4");
    let chain = found.expect("a row");
    assert!(pathologies::ALL.contains(&chain));
    let timeout = chain.world(Protocol::Plain).options.election_timeout;
    assert_eq!(timeout, pathologies::ELECTION_TIMEOUT);
    let outcome = Outcome::of(&chain, Protocol::Standard, 1).expect("no violation");
    assert!(outcome.is_as_good_as(Best::UNDISTURBED));
    assert_eq!(
        Table::play(0).expect("a table").rows.len(),
        pathologies::ALL.len()
    );
}

#[test]
fn the_explorer_and_the_swarm_have_their_former_names() {
    let bounds = explore::Bounds {
        nodes: 0,
        ..Default::default()
    };
    let options = explore::Options {
        network: Some(explore::Network::Chain),
        ..Default::default()
    };
    let Err(ReplayError::Bounds(error)) = explore::explore(bounds, options, &|_: &Progress| {})
    else {
        panic!("a box needs nodes");
    };
    assert!(BoundsError::to_string(&error).contains("nodes"));
    let mut run = Swarm::with_nodes(1, 1);
    run.steps = vec![swarm::Step {
        at: Duration::ZERO,
        fault: swarm::Deed::HealAll,
    }];
    let passed: Calm = run.run().expect("no failure");
    assert!(passed.simulated >= run.duration);
}

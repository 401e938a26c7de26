//! Tests of timelines and of the pictures in the documentation.

use std::assert_matches;
use std::path::Path;
use std::time::Duration;

use raft_core::message::MessageKind;
use raft_core::state::RoleKind;
use raft_core::{LogIndex, NodeId, Options};
use raft_driver_sim::campaign::scenario::Scenario;
use raft_driver_sim::timeline::{Lane, Recorder, Recording, RoleSpan, Timeline, header_of};
use raft_driver_sim::{LogOptions, Observation, Observer, Settings, World};

/// Set this variable to draw the pictures again.
const UPDATE_VARIABLE: &str = "RAFT_SIM_UPDATE_PICTURES";

/// The scenarios with pictures in the documentation.
const DRAWN_SCENARIOS: [&str; 9] = [
    "election",
    "leader-crash",
    "heartbeats-too-slow",
    "heartbeats-postpone",
    "heartbeats-do-not-postpone",
    "lab3a-postponed",
    "lab3a-not-postponed",
    "replicated-entry",
    "repaired-log",
];

fn timeline(name: &str) -> (Timeline, Scenario) {
    let scenario = Scenario::named(name).unwrap_or_else(|error| panic!("{error}"));
    let command = format!("raft-sim run --scenario {name} --seed {}", scenario.seed);
    (
        Timeline::new(&scenario.record(scenario.seed, &command)),
        scenario,
    )
}

fn leaders(timeline: &Timeline) -> Vec<(u64, u64)> {
    let leaderships = |lane: &Lane| {
        let node = lane.node.0;
        let led = lane
            .roles
            .iter()
            .filter(|role_span| role_span.role == RoleKind::Leader);
        led.map(move |role_span| (role_span.term, node))
            .collect::<Vec<_>>()
    };
    let mut leaders: Vec<(u64, u64)> = timeline.lanes.iter().flat_map(leaderships).collect();
    leaders.sort_unstable();
    leaders
}

#[test]
fn the_pictures_are_up_to_date() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/pictures");
    for name in DRAWN_SCENARIOS {
        let (timeline, scenario) = timeline(name);
        let drawn = timeline.svg(scenario.picture.clone());
        let file = directory.join(format!("{name}.svg"));
        if std::env::var_os(UPDATE_VARIABLE).is_some() {
            std::fs::write(&file, &drawn).expect("the directory is there");
        }
        let kept = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(
            kept == drawn,
            "{} is out of date: draw it again with {UPDATE_VARIABLE}=1 cargo test -p raft-driver-sim-tests --test all pictures::",
            file.display()
        );
    }
}

#[test]
fn a_timeline_shows_whether_heartbeats_postpone_elections() {
    let count = |name| leaders(&timeline(name).0).len();
    assert_eq!(count("heartbeats-postpone"), 1);
    assert_eq!(count("lab3a-postponed"), 1);
    assert!(count("heartbeats-too-slow") >= 4);
    assert!(count("heartbeats-do-not-postpone") >= 4);
    assert!(count("lab3a-not-postponed") >= 8);
}

#[test]
fn a_crash_ends_the_role_the_timers_and_the_lease() {
    let (timeline, _) = timeline("leader-crash");
    let leaders = leaders(&timeline);
    let (first, old) = leaders[0];
    let (second, new) = leaders[1];
    assert!(first < second && old != new, "{leaders:?}");
    let crash = 1_000_000_000;
    let back = 1_900_000_000;
    let lane = timeline
        .lanes
        .iter()
        .find(|lane| lane.node.0 == old)
        .expect("a lane");
    assert!(
        lane.roles
            .iter()
            .any(|role_span| role_span.span.to == crash && role_span.role == RoleKind::Leader)
    );
    assert!(
        lane.roles
            .iter()
            .all(|role_span| role_span.span.to <= crash || role_span.span.from >= back)
    );
    assert!(
        lane.timers
            .iter()
            .all(|bar| bar.span.to <= crash || bar.span.from >= back)
    );
    assert_eq!(lane.leases.last().map(|span| span.to), Some(crash));
    let missed = timeline.messages.iter().filter(|message| {
        let arrived = message
            .ends
            .is_some_and(|ends| (crash..back).contains(&ends));
        message.to.0 == old && arrived
    });
    assert!(missed.clone().count() > 4 && missed.clone().all(|message| message.lost));
    let why: Vec<&str> = timeline
        .moments
        .iter()
        .filter_map(|moment| Some(moment.change.as_ref()?.reason.as_str()))
        .collect();
    assert!(
        why.iter().any(|reason| reason.contains("presumed lost")),
        "{why:?}"
    );
    assert_eq!(timeline.header.notes.len(), 2);
}

#[test]
fn every_received_message_was_sent_before() {
    for name in ["lossy", "bridge", "slow-disk", "lab3a-not-postponed"] {
        let (timeline, _) = timeline(name);
        let mut taken = 0;
        for message in &timeline.messages {
            let Some(moment) = message.taken else {
                continue;
            };
            let moment = &timeline.moments[moment as usize];
            assert_eq!(
                (moment.node, moment.kind),
                (message.to, Some(message.kind)),
                "{name}"
            );
            assert!(
                message
                    .ends
                    .is_some_and(|ends| message.sent <= ends && ends <= moment.t),
                "{name}"
            );
            assert!(!message.lost, "{name}");
            taken += 1;
        }
        let received = timeline
            .moments
            .iter()
            .filter(|moment| moment.kind.is_some());
        assert_eq!(taken, received.count(), "{name}");
    }
}

#[test]
fn messages_on_a_cut_link_are_lost() {
    let (timeline, _) = timeline("one-way-cut");
    assert_eq!(timeline.cuts.len(), 2);
    let responses = timeline.messages.iter().filter(|message| {
        let deaf = timeline
            .cuts
            .iter()
            .any(|cut| (cut.sender, cut.receiver) == (message.from, message.to));
        message.kind == MessageKind::HeartbeatResponse && deaf && message.sent > 1_000_000_000
    });
    let early: Vec<bool> = responses.take(4).map(|message| message.lost).collect();
    assert_eq!(early, [true; 4]);
}

#[test]
fn the_page_has_its_command_and_needs_no_network() {
    let (timeline, _) = timeline("leader-crash");
    let page = timeline.page();
    assert!(page.contains("raft-sim run --scenario leader-crash --seed 7"));
    assert!(!page.contains("{{"), "a placeholder is left");
    for external in [
        "src=",
        "href=\"http",
        "@import",
        "url(http",
        "fetch(",
        "XMLHttpRequest",
    ] {
        assert!(!page.contains(external), "{external}");
    }
    let data = page
        .split("id=\"data\">")
        .nth(1)
        .and_then(|rest| rest.split("</script>").next());
    let data: serde_json::Value = serde_json::from_str(data.expect("data")).expect("JSON");
    assert_eq!(data["header"]["seed"], 7);
    assert_eq!(
        data["moments"].as_array().map(Vec::len),
        Some(timeline.moments.len())
    );
}

/// The leader of the highest term at a time in nanoseconds.
fn leads_at(timeline: &Timeline, t: u64) -> Option<u64> {
    let leaderships = |lane: &Lane| {
        let node = lane.node.0;
        let now = |role_span: &&RoleSpan| {
            role_span.role == RoleKind::Leader
                && (role_span.span.from..role_span.span.to).contains(&t)
        };
        let led = lane.roles.iter().filter(now);
        led.map(move |role_span| (role_span.term, node))
            .collect::<Vec<_>>()
    };
    let leaders = timeline.lanes.iter().flat_map(leaderships);
    leaders.max().map(|(_, node)| node)
}

#[test]
fn the_scenarios_of_bad_networks_behave_as_described() {
    const S: u64 = 1_000_000_000;
    let led = |name, t| leads_at(&timeline(name).0, t);
    assert_eq!(led("bridge", 6 * S - 1), Some(2));
    assert_matches!(led("chain", 6 * S - 1), Some(1..=3));
    for (name, before, after) in [
        ("mute-leader", 2 * S, 4 * S),
        ("one-way-cut", S, 4 * S),
        ("minority-leader", 2 * S, 5 * S),
        ("slow-disk", 5 * S / 2, 6 * S),
        ("hand-over", S, 2 * S),
    ] {
        let first = led(name, before - 1);
        let second = led(name, after - 1);
        assert!(first.is_some() && second.is_some(), "{name}");
        assert_ne!(first, second, "{name}");
    }
    let returning = |name| leaders(&timeline(name).0).len();
    assert_eq!(returning("returning-node"), 1);
    assert!(returning("returning-node-plain") > 1);
}

/// Nodes that crash, load snapshots and lead in turn.
fn replicating(seed: u64) -> World<Recorder> {
    let log = LogOptions {
        snapshot_every: Some(30),
        keep: 5,
        ..LogOptions::default()
    };
    let settings = Settings {
        log: Some(log),
        check: false,
        options: Options {
            heartbeat_interval: Duration::from_millis(20),
            election_timeout: Duration::from_millis(100),
            ..Options::default()
        },
        ..Settings::default()
    };
    let mut world = World::observed(&settings, seed, Recorder::default()).unwrap();
    for command in 0..600 {
        world.run_for(Duration::from_millis(10)).unwrap();
        for node in world.node_ids() {
            // Only a leader accepts the command.
            let _ = world.propose(node, &[command]);
        }
        let node = NodeId(command / 100 % 3);
        match command % 100 {
            20 => world.isolate(node),
            70 => world.heal_all(),
            80 => world.crash(node),
            95 => world.restart(node),
            _ => {}
        }
    }
    world.run_for(Duration::from_secs(1)).unwrap();
    world
}

#[test]
fn a_raised_term_is_read_from_a_trace_also_in_the_form_of_0_1_8() {
    let settings = Settings::default();
    let node = NodeId(0);
    let world = World::new(&settings, 1).unwrap();
    let mut recorder = Recorder::default();
    let at_least = raft_core::Term(7);
    let event = raft_core::Event::RaiseTerm { at_least };
    recorder.observe(world.now(), node, Observation::Event(&event));
    recorder.observe(
        world.now(),
        node,
        Observation::State(world.state(node).unwrap()),
    );
    let mut file = Vec::new();
    let recording = recorder.finish(header_of(&settings, 1), world.now());
    recording.write(&mut file).unwrap();
    let first_moment = |text: &str| {
        let read = Recording::read_all(text.as_bytes()).unwrap();
        Timeline::new(&read[0]).moments[0].what.clone()
    };
    let text = String::from_utf8(file).unwrap();
    assert_eq!(first_moment(&text), "is asked to raise its term to 7");
    let earlier = text.replace(
        r#""event":{"RaiseTerm":{"at_least":7}}"#,
        r#""learned":true,"dropped":{"count":0}"#,
    );
    assert_eq!(
        first_moment(&earlier),
        "is told of a term or a commit, and is then in term 0 with commit index 0"
    );
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_timeline_has_the_log_of_each_node_in_ci() {
    let mut cuts = 0;
    let mut marks = 0;
    for seed in 0..4 {
        let mut world = replicating(seed);
        let records = world.observer_mut().take();
        let mut header = header_of(&Settings::default(), seed);
        header.end = Some(world.now().as_nanos());
        let timeline = Timeline::new(&Recording { header, records });
        for lane in &timeline.lanes {
            let log = world
                .state(lane.node)
                .and_then(|state| state.log())
                .unwrap();
            let positions = lane.log.positions.last().unwrap();
            let indexes = [log.base(), log.last()].map(|position| position.index.0);
            assert_eq!([positions.base, positions.last], indexes);
            assert_eq!(positions.committed, log.commit().0);
            let held = lane
                .log
                .entries
                .iter()
                .filter(|batch| batch.span.to == timeline.end);
            let mut held: Vec<(u64, u64)> = held
                .flat_map(|batch| (batch.first..=batch.last).map(|at| (at, batch.term)))
                .collect();
            held.sort_unstable();
            let term = |index| log.term_at(LogIndex(index)).unwrap().0;
            let expected: Vec<(u64, u64)> = (indexes[0] + 1..=indexes[1])
                .map(|index| (index, term(index)))
                .collect();
            assert_eq!(held, expected, "seed {seed}, node {}", lane.node);
            cuts += lane.log.entries.iter().filter(|batch| batch.cut).count();
            marks += lane.log.marks.len();
        }
    }
    assert!(cuts > 0 && marks > 0, "{cuts} {marks}");
}

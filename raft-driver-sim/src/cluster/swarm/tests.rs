use super::*;

#[test]
#[ignore = "slow: .ci/run runs it"]
fn the_recorded_steps_of_a_seed_replay_exactly_from_their_file_in_ci() {
    for seed in 1..=3 {
        let swarm = Swarm::new(seed).brief();
        let (run, result) = swarm.play(None);
        let script = Script {
            steps: run.steps.clone(),
            ..swarm.script
        };
        let parsed = Script::parse(&script.print()).unwrap();
        assert_eq!(parsed, script);
        let (again, second_result) = parsed.replay(None);
        assert_eq!(
            (again.totals(), again.notes, second_result),
            (run.totals(), run.notes, result)
        );
    }
}

#[test]
fn every_pair_of_features_is_drawn() {
    let features = |seed| {
        let plan = Swarm::new(seed).script.plan;
        plan.validate().unwrap();
        [
            plan.heals(),
            plan.disks != plan::Disks::Ample,
            plan.spares > 0,
            plan.prefers_node_0,
            plan.unequal_settings,
            plan.upgrades,
            plan.large_write() > 0,
            plan.state != plan::State::InMemory,
        ]
    };
    let drawn: Vec<_> = (1..=500).map(features).collect();
    for a in 0..8 {
        for b in 0..a {
            assert!(drawn.iter().any(|draw| draw[a] && draw[b]), "{a} and {b}");
        }
    }
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_search_without_budget_returns_the_shortest_run_so_far_in_ci() {
    let script = Script::parse(include_str!(
        "../../../tests/members/scripts/slow-clock.toml"
    ))
    .unwrap();
    let failure = script.replay(None).1.unwrap_err();
    let text = shrink::shrink(script.clone(), failure.clone(), 1);
    assert!(text.contains("has reached its limit"), "{text}");
    let best = Script::parse(&text).unwrap();
    assert!(best.steps.len() >= script.steps.len() / 2);
    assert_eq!(best.replay(None).1.unwrap_err().promise, failure.promise);
}

/// Waits on three healthy members for a condition that depends only on the size of a disk.
fn stall(is_full: bool, ends_with_space: bool) -> (u64, Result<(), Failure>) {
    let script = Script::parse("seed = 1\nsteps = []").unwrap();
    let (run, result) = Run::new(&script, None).play(|run| {
        let nodes = run.operator.members();
        nodes.iter().for_each(|node| run.start(*node));
        run.set_load(step::Load::Light(1));
        run.pass(run.plan.timeout() * 10)?;
        for node in nodes.iter().filter(|_| is_full) {
            let disk = run.cluster.disk(*node);
            disk.set_capacity(disk.used());
        }
        run.wait(crate::cluster::Promise::Answers, 10, &mut |run| {
            let has_space = run.cluster.disk(nodes[0]).is_unlimited();
            (!(is_full && ends_with_space && has_space)).then(|| "stalled".to_owned())
        })
    });
    (run.totals().stalls, result)
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn a_stall_is_only_counted_if_it_reports_a_full_disk_and_ends_with_more_space_in_ci() {
    assert_eq!(stall(true, true), (1, Ok(())));
    for is_full in [false, true] {
        let (count, result) = stall(is_full, false);
        let text = result.unwrap_err().explanation;
        assert!(count == 0 && text.starts_with("stalled"), "{text}");
        assert_eq!(text.ends_with("the disks were enlarged"), is_full, "{text}");
    }
}

#[test]
fn a_wait_ends_inside_its_window() {
    let steps =
        r#"["expect responses", "leader kill", "wait-for new-leader plus-turns 0 at-most 60s"]"#;
    let script = Script::parse(&format!("seed = 1\nsteps = {steps}")).unwrap();
    let (run, result) = script.replay(None);
    result.unwrap();
    let target = run.aim.target.unwrap();
    let state = run.cluster.member(target).unwrap().member().state();
    assert_eq!(state.leader(), Some(target));
    assert!(state.log().unwrap().term_at(state.commit()) < Some(state.current_term()));
}

#[test]
#[ignore = "slow: .ci/run runs it"]
fn aimed_faults_hit_every_window_and_replay_exactly_in_ci() {
    let mut script =
        Script::parse("seed = 1\nsteps = []\ncluster = { spares = 4, healing = 'from-bootstrap' }")
            .unwrap();
    let windows = [
        "RareMarker",
        "VoteCast",
        "BeforeFirstCommit",
        "BeforeFirstEntry",
        "Uncommitted",
        "Unapplied",
        "ChangingMembers",
        "Transferring",
    ];
    let mut missed = Vec::from(windows);
    for seed in 1..=100 {
        let (run, result) = Run::new(&script, None)
            .play(|run| Draw::new(run, Dice::new(seed, None), Style::Aimed).episodes(3));
        result.unwrap();
        missed.retain(|name| !run.faults.contains_key(*name));
        if missed.is_empty() {
            script.steps.clone_from(&run.steps);
            let (again, _) = Script::parse(&script.print()).unwrap().replay(None);
            return assert_eq!((again.totals(), again.notes), (run.totals(), run.notes));
        }
    }
    panic!("no fault has hit {missed:?}");
}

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
            plan.large_write() > 0,
            plan.state != plan::State::InMemory,
        ]
    };
    let drawn: Vec<_> = (1..=500).map(features).collect();
    for a in 0..7 {
        for b in 0..a {
            assert!(drawn.iter().any(|it| it[a] && it[b]), "{a} and {b}");
        }
    }
}

#[test]
fn a_search_without_budget_returns_the_shortest_run_so_far() {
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

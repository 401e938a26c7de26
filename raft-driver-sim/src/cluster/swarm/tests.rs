use super::*;

#[test]
fn the_recorded_steps_of_a_seed_replay_exactly_from_their_file() {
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
            plan.large_write() > 0,
            plan.state != plan::State::InMemory,
        ]
    };
    let drawn: Vec<_> = (1..=500).map(features).collect();
    for a in 0..6 {
        for b in 0..a {
            assert!(drawn.iter().any(|it| it[a] && it[b]), "{a} and {b}");
        }
    }
}

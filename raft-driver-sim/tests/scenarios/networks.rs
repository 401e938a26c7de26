//! Elections with flapping links and even partitions. The test in `table.rs` covers the other
//! network failures.

use super::{MS, S, SEEDS, Scene};

#[test]
fn a_flapping_link_causes_no_election() {
    for (seed, period) in SEEDS.zip([50, 200, 500]) {
        let mut scene = Scene::new(3, seed);
        let leader = scene.node(0);
        let other = scene.node(2);
        while scene.world.now() < scene.began + 30 * S {
            scene.world.cut(leader, other);
            scene.run(period * MS);
            scene.world.heal(leader, other);
            scene.run(period * MS);
        }
        assert_eq!(
            (scene.changes(), scene.term_growth()),
            (0, 0),
            "{period} ms"
        );
    }
}

#[test]
fn two_of_four_elect_no_leader_and_three_of_four_do() {
    for seed in SEEDS {
        let mut scene = Scene::new(4, seed);
        let names = scene.names.clone();
        scene.world.partition(&[&names[..2], &names[2..]]);
        let (changes, _) = scene.second_half();
        assert_eq!((changes, scene.term_growth()), (0, 0), "seed {seed}");
        assert_eq!(scene.world.leader(), None);
        scene.world.partition(&[&names[..1], &names[1..]]);
        scene.run(3 * S / 2);
        let leader = scene.world.leader().map(|(leader, _)| leader);
        assert!(
            leader.is_some_and(|leader| leader != names[0]),
            "seed {seed}"
        );
        assert!(scene.term_growth() <= 3, "seed {seed}");
    }
}

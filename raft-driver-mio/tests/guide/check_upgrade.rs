use raft_driver_sim::{Random, check_upgrade};

#[test]
fn version_2_can_run_beside_version_1() {
    let page = |random: &mut Random| ["home", "Home", "news"][random.below(3) as usize].to_owned();
    let old = |random: &mut Random| v1::Command::Visit { page: page(random) };
    let new = |random: &mut Random| match random.below(5) {
        0 => v2::Command::Reset { page: page(random) },
        _ => v2::Command::Visit { page: page(random) },
    };
    let (first, second) = (v1::Visits::default(), v2::Visits::default());
    check_upgrade(first, old, second, new, 0..20).unwrap();
}

#[test]
fn visits_agree() {
    let page = |random: &mut raft_driver_sim::Random| format!("page {}", random.below(5));
    raft_driver_sim::check(Visits::default(), page, 0..20).unwrap();
}

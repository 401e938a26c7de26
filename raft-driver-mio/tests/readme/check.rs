#[test]
fn visits_agree() {
    let visit = |random: &mut raft_driver_sim::Random| Command::Visit {
        page: format!("page {}", random.below(5)),
    };
    raft_driver_sim::check(Visits::default(), visit, 0..20).unwrap();
}

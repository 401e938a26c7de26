#[test]
fn the_fix_changes_nothing_else() {
    let people = |random: &mut Random| random.below(5);
    let old = Check::new(BrokenBill::default(), |random, _| people(random))
        .stops_at(|_state, people, _at| *people == 0);
    let new = Check::new(FixedBill::default(), |random, _| people(random));
    new.run_upgrade_from(&old).unwrap();
}

#[test]
fn a_hold_cannot_be_confirmed_at_its_deadline() {
    let mut hall = Hall::default();
    let start = At::new(1, Duration::ZERO);
    let deadline = At::new(2, HOLD_TIME);
    let token = hall.apply(hold(7), &start).unwrap();
    assert_eq!(hall.apply(Command::Confirm { token }, &deadline), None);
}

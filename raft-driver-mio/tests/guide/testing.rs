//! Runs the code of "Test your application", and the test of a fix in "Upgrade your application".

include!("seats.rs");
include!("seats_apply.rs");
include!("seats_check.rs");
include!("seats_timer.rs");
include!("hotfix.rs");

#[derive(Clone, Default, Serialize, Deserialize)]
struct Bill<const FEWEST_PEOPLE: u64>(u64);

type BrokenBill = Bill<0>;
type FixedBill = Bill<1>;

impl<const FEWEST_PEOPLE: u64> StateMachine for Bill<FEWEST_PEOPLE> {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, people: u64, _: &At) {
        self.0 += 100 / people.max(FEWEST_PEOPLE);
    }
}

#[test]
fn the_guides_show_the_tested_code() {
    let code = [
        include_str!("seats.rs"),
        include_str!("seats_apply.rs"),
        include_str!("seats_check.rs"),
        include_str!("seats_timer.rs"),
        include_str!("cluster.rs"),
    ];
    super::assert_shows(include_str!("../../docs/manual/testing.md"), &code);
    let failures = include_str!("../../docs/manual/failures.md");
    super::assert_shows(failures, &[include_str!("hotfix.rs")]);
}

//! Runs the code of "Test your application", and the test of a fix in "Upgrade your application".

include!("seats.rs");
include!("seats_apply.rs");
include!("seats_check.rs");
include!("seats_timer.rs");
include!("seats_fuzz.rs");
include!("hotfix.rs");

/// Runs a fuzz target on quickcheck's inputs, so that these tests need no C++ compiler.
mod libfuzzer_sys {
    macro_rules! fuzz_target {
        (|$input:ident: $type:ty| $body:block) => {
            testkit::seeded::properties! {
                fn the_fuzz_target_finds_nothing($input: $type) -> () $body
            }
        };
    }
    pub(super) use fuzz_target;
}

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
    let fuzzing = include_str!("../../docs/manual/verification.md");
    assert!(fuzzing.contains(include_str!("seats_fuzz.rs")));
    let replay = include_str!("../../docs/reference/replay.md");
    super::assert_shows(replay, &[include_str!("hotfix.rs")]);
}
